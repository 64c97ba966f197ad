#include "proc/mailbox.h"

#include "base/assert.h"

void mailbox_init(struct mailbox *m)
{
    m->head = m->tail = m->ruled_out = NULL;
}

void mailbox_take(struct mailbox *m, struct msg *prev, struct msg *msg)
{
    struct msg *next = msg_next(msg);
    if (prev) {
        ASSERT(msg_next(prev) == msg);
        msg_set_next(prev, next);
    } else {
        ASSERT(m->head == msg);
        m->head = next;
    }

    if (m->tail == msg)
        m->tail = prev;
    if (m->ruled_out == msg)
        m->ruled_out = prev;
    msg_set_next(msg, NULL);
}
