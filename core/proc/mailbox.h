/* mailbox.h - messages waiting for one process, in the order of their arrival.
 * Owns:    every message in the mailbox.
 * Threads: the process's own thread only; other threads push to that thread's inbox.
 * Fails:   never, because the sender has already reserved room in the process's slot (table.h). */
#ifndef PROC_MAILBOX_H
#define PROC_MAILBOX_H

#include "base/assert.h"
#include "proc/message.h"

struct mailbox {
    struct msg *head;
    struct msg *tail;
    /* Points to the last message that a selective receive has ruled out: neither that message nor any earlier
     * message can match. The pointer is NULL if no message is ruled out. Only a selective receive moves the
     * pointer forwards. If the message that it points to is removed, the pointer moves to the previous
     * message. If a message is put at the front of the mailbox, the pointer is reset to NULL. */
    struct msg *ruled_out;
};

void mailbox_init(struct mailbox *m);
static inline struct msg *mailbox_peek(const struct mailbox *m)
{
    return m->head;
}
/* Returns the message that follows `prev`, or the oldest one if `prev` is NULL. */
static inline struct msg *mailbox_after(const struct mailbox *m, const struct msg *prev)
{
    return prev ? msg_next(prev) : m->head;
}
static inline void mailbox_push(struct mailbox *m, struct msg *msg)
{
    msg_set_next(msg, NULL);
    if (m->tail)
        msg_set_next(m->tail, msg);
    else
        m->head = msg;
    m->tail = msg;
}
static inline void mailbox_push_front(struct mailbox *m, struct msg *msg)
{
    msg_set_next(msg, m->head);
    m->head = msg;
    m->ruled_out = NULL;
    if (!m->tail)
        m->tail = msg;
}
/* Removes and returns the oldest message, or NULL if the mailbox is empty. */
static inline struct msg *mailbox_pop(struct mailbox *m)
{
    struct msg *msg = m->head;
    if (!msg)
        return NULL;
    m->head = msg_next(msg);
    if (!m->head)
        m->tail = NULL;
    if (m->ruled_out == msg)
        m->ruled_out = NULL;
    msg_set_next(msg, NULL);
    return msg;
}
/* Removes `msg` from any position, for selective receive. `prev` is its predecessor, or NULL if `msg` is
 * the head. */
void mailbox_take(struct mailbox *m, struct msg *prev, struct msg *msg);

#endif
