#include "proc/inbox.h"

#include "base/assert.h"
#include "base/err.h"
#include "proc/loss.h"
#include "proc/process.h"

static void deliver_to_thread(struct thread *t, struct msg *m)
{
    if (m->kind == MSG_NODE_LOST) {
        loss_of_links(t, (uint32_t)m->ref, m->given_up != 0);
        loss_of_calls(t, (uint32_t)m->ref);
        loss_of_callers(t, (uint32_t)m->ref);
        msg_free(m);
    } else if (m->kind == MSG_TASK) {
        thread_run_task(t, m);
    } else {
        t->rt->ports.thread_message(t->rt->ports.ctx, t, m);
    }
}

/* True if the message cancels a start when it reaches a reserved slot before the SPAWN does. */
static bool ends_a_start(const struct msg *m)
{
    return m->kind == MSG_KILL || m->kind == MSG_CALL_ENDED || m->kind == MSG_STOP ||
           m->kind == MSG_PARENT_EXIT;
}

void inbox_arrive(struct thread *t, struct slot *slot, struct msg *m, int err)
{
    if (!slot) {
        process_bounce_with(t, m, err);
    } else if (slot->proc) {
        process_deliver(t, slot->proc, m);
    } else if (m->kind == MSG_SPAWN) {
        t->rt->ports.spawn(t->rt->ports.ctx, t, slot, m);
    } else {
        slot_give_back(slot, m);
        /* The slot is reserved, but its SPAWN has not arrived. A message that cancels the start frees the
         * slot. The pid is looked up again first, because the slot may have been reused since the sender
         * found it. */
        if (ends_a_start(m) && table_find(&t->rt->table, m->to))
            names_end(&t->rt->names, &t->rt->table, slot);
        process_bounce(t, m);
    }
}

void inbox_deliver(struct thread *t, struct msg *m)
{
    if (m->to.slot == 0) {
        deliver_to_thread(t, m);
        return;
    }

    struct slot *slot = table_find(&t->rt->table, m->to);
    ASSERT(!slot || atomic_load_explicit(&slot->thread, memory_order_relaxed) == t->index);
    inbox_arrive(t, slot, m, ERR_NOPROC);
}
