#include "proc/loss.h"

#include "base/err.h"
#include "proc/handover.h"
#include "proc/links.h"
#include "proc/process.h"
#include "proc/send.h"

/* Breaks a link or monitor to a lost node. `p` receives the signal that the other side would have sent. */
static void break_link(struct thread *t, struct proc *p, struct proc_link *l, bool given_up)
{
    struct blob *reason = t->rt->reasons[REASON_NOCONNECTION];
    if (l->kind == LINK_PARENT) {
        p->parent = PID_NONE; /* the lost parent gets no exit report */
        process_end_orphan(t, p, given_up ? t->rt->reasons[REASON_SUPERSEDED] : reason, l->allowed_ms);
    }
    if (l->kind == LINK_PARENT || l->kind == LINK_MONITORED) {
        links_drop(p, l);
        return;
    }

    struct msg *m = l->notice;
    l->notice = NULL;
    m->kind = l->kind == LINK_MUTUAL ? MSG_EXIT : MSG_DOWN;
    m->from = l->other;
    m->to = p->pid;
    m->ref = l->ref;
    m->down_cause = DOWN_NODE_LOST;
    msg_set_blob(m, reason);
    process_deliver(t, p, m); /* also drops the record */
}

void loss_of_links(struct thread *t, uint32_t node, bool given_up)
{
    struct list lost, *first;
    list_init(&lost);
    list_each_safe(&t->remote, it)
    {
        if (nodes_resolve(&t->rt->nodes, list_entry(it, struct proc_link, remote)->other.node) != node)
            continue;
        list_remove(it);
        list_push_back(&lost, it);
    }

    /* The loop takes one record at a time. Breaking a link may complete the exit of a process that was
     * waiting for its dependents, and that frees the process's other records in this list. */
    while ((first = list_pop_front(&lost)) != NULL) {
        struct proc_link *l = list_entry(first, struct proc_link, remote);
        break_link(t, l->proc, l, given_up);
    }
}

/* Posts the CALL_ENDED that a caller on the lost node cannot send. The signal passes through the inbox, because
 * its delivery changes the lists that are being searched. */
static void end_if_from(struct thread *t, const struct proc *p, const struct msg *call, uint32_t node)
{
    if (call->kind != MSG_CALL || nodes_resolve(&t->rt->nodes, call->from.node) != node)
        return;

    struct msg *m = msg_new_must(MSG_CALL_ENDED, NULL, 0);
    m->from = call->from;
    m->to = p->pid;
    m->ref = call->ref;
    t->rt->ports.post(t->rt->ports.ctx, t, t->index, m);
}

static void end_calls_from(void *lost_node, struct thread *t, struct proc *p)
{
    uint32_t node = *(const uint32_t *)lost_node;
    const struct msg *aside = p->role & ROLE_LEAVING ? mailbox_peek(handover_aside(p)) : NULL;

    for (const struct msg *m = calls_next(&p->calls, NULL); m; m = calls_next(&p->calls, m))
        end_if_from(t, p, m, node);
    for (const struct msg *m = aside; m; m = msg_next(m))
        end_if_from(t, p, m, node);
    for (const struct msg *m = mailbox_peek(&p->mail); m; m = msg_next(m))
        end_if_from(t, p, m, node);
}

void loss_of_callers(struct thread *t, uint32_t node)
{
    process_each(t, end_calls_from, &node);
}

static void fail_calls(struct thread *t, uint32_t node, bool only_addressed)
{
    list_each_safe(&t->remote_waits, it)
    {
        struct wait *w = list_entry(it, struct wait, remote);
        if (w->replied || (only_addressed && !w->addressed) ||
            nodes_resolve(&t->rt->nodes, w->target.node) != node)
            continue;

        struct msg *m = proc_send_make_error(w->target, w->proc->pid, w->ref, ERR_NOCONNECTION, NULL);
        process_on_reply(t, w->proc, m);
    }
}

void loss_of_calls(struct thread *t, uint32_t node)
{
    fail_calls(t, node, false);
}

void loss_of_addressed_calls(struct thread *t, uint32_t node)
{
    fail_calls(t, node, true);
}
