#include "proc/wait.h"

#include <string.h>
#include "base/alloc.h"
#include "proc/lease.h"
#include "proc/send.h"

struct named_callee {
    size_t node_len, name_len;
    char text[]; /* the node's id, and then the name */
};

static void wait_timed_out(struct thread *t, struct timer *timer)
{
    struct wait *w = container_of(timer, struct wait, timer);
    if (w->woken) /* the wait ended in time, but the process has not run since */
        return;
    if (lease_extend_wait(t, w))
        return;

    w->timed_out = true;
    process_wake(t, w->proc);
}

void process_time_wait(struct thread *t, struct wait *w, uint64_t timeout_ns)
{
    ASSERT(!w->timed);
    w->timed = true;
    w->is_held = false;
    w->lapsed_ns = lease_lapsed_ns(t->rt);
    timer_init(&w->timer, wait_timed_out);
    timer_start_lazy(t, &w->timer, timeout_ns);
}

void process_name_callee(struct wait *w, const char *node, size_t node_len, const char *name, size_t name_len)
{
    ASSERT(w->kind == WAIT_REPLY && !w->named);
    struct named_callee *callee = w->named = mem_alloc(sizeof *callee + node_len + name_len);
    if (!callee)
        return;

    callee->node_len = node_len;
    callee->name_len = name_len;
    memcpy(callee->text, node, node_len);
    memcpy(callee->text + node_len, name, name_len);
}

/* True if the reply to a call to a name on another node has not come from the callee. A signal after every
 * reply would be simpler, but would make each such call almost half as expensive again. */
static bool is_delegated(const struct nodes *nodes, const struct wait *w, const struct msg *reply)
{
    return (reply->flags & MSG_DELEGATED) ||
           nodes_resolve(nodes, reply->from.node) != nodes_resolve(nodes, w->target.node);
}

/* Sends a CALL_ENDED to the name that the process has called. If the node is lost, it ends the call itself. */
static __attribute__((noinline)) void end_named_call(struct thread *t, const struct wait *w)
{
    const struct ports *ports = &t->rt->ports;
    const struct named_callee *callee = w->named;
    struct msg *m = msg_new_must(MSG_CALL_ENDED, w->timed_out ? t->rt->reasons[REASON_TIMEOUT] : NULL, 0);
    m->from = w->proc->pid;
    m->ref = w->ref;

    (void)ports->wire_named(ports->remote, t, callee->text, callee->node_len, callee->text + callee->node_len,
                            callee->name_len, &m);
    msg_free(m);
}

void process_unwait(struct thread *t, struct proc *p)
{
    struct wait *w = p->wait;
    ASSERT(w);
    p->wait = NULL;

    if (w->timed)
        timer_stop(t, &w->timer);
    if (w->listed)
        list_remove(&w->remote);

    if (w->named) {
        if (!w->replied)
            end_named_call(t, w);
        mem_free(w->named);
        w->named = NULL;
    } else if (w->kind == WAIT_REPLY && !w->replied) {
        process_abandon_call(t, p->pid, w->target, w->ref, w->timed_out);
    }

    if (w->reply)
        msg_free(w->reply);
    w->reply = NULL;
}

void process_abandon_call(struct thread *t, struct pid caller, struct pid callee, uint64_t ref,
                          bool timed_out)
{
    proc_send_signal(t, MSG_CALL_ENDED, caller, callee, ref,
                     timed_out ? t->rt->reasons[REASON_TIMEOUT] : NULL);
}

void process_end_call(struct thread *t, struct pid caller, struct pid callee, uint64_t ref, struct pid by)
{
    if (!pid_same(&t->rt->nodes, callee, by))
        process_abandon_call(t, caller, callee, ref, false);
}

/* Returns the new process that the reply to a local SPAWN announces, or PID_NONE. */
static struct pid announced_pid(struct thread *t, const struct msg *reply)
{
    if (reply->flags & (MSG_FAILED | MSG_WIRE))
        return PID_NONE;
    if (reply->reply_type == REPLY_STARTED)
        return reply->from;
    return reply->reply_type == REPLY_CHILD ? msg_read_pid(&t->rt->nodes, reply) : PID_NONE;
}

void process_drop_late(struct thread *t, struct msg *reply)
{
    struct pid started = announced_pid(t, reply);
    if (!pid_is_none(started))
        proc_send_stop(t, PID_NONE, started, t->rt->reasons[REASON_SHUTDOWN], ORPHAN_LIMIT_MS);
    msg_free(reply);
}

void process_on_reply(struct thread *t, struct proc *p, struct msg *m)
{
    struct wait *w = p->wait;
    if (!w || w->kind != WAIT_REPLY || w->ref != m->ref || w->replied || w->timed_out) {
        process_drop_late(t, m);
        return;
    }

    w->replied = true;
    if (!w->named)
        process_end_call(t, p->pid, w->target, w->ref, m->from);
    else if (is_delegated(&t->rt->nodes, w, m))
        end_named_call(t, w);

    w->reply = m;
    process_wake(t, p);
}
