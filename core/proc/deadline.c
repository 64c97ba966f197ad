#include "proc/deadline.h"

#include "base/alloc.h"
#include "base/err.h"
#include "proc/send.h"

#define LONGEST_MS      (1u << 30) /* keeps differences of 32-bit times unambiguous */
#define REPORT_EVERY_MS 5000u

static int32_t ms_until(uint32_t time_ms, uint64_t now_ms)
{
    return (int32_t)(time_ms - (uint32_t)now_ms);
}

struct deadline deadline_of_timeout(uint64_t timeout_ms, uint64_t remaining_ms)
{
    if (timeout_ms > LONGEST_MS || remaining_ms > LONGEST_MS)
        return (struct deadline){0};
    return (struct deadline){remaining_ms ? (uint32_t)remaining_ms : 1, (uint32_t)(timeout_ms / 2), 0};
}

void deadline_set(struct msg *call, uint64_t now_ms, struct deadline deadline)
{
    call->queued_ms = (uint32_t)now_ms - deadline.age_ms;
    if (!deadline.remaining_ms)
        return;

    uint32_t expires_ms = (uint32_t)now_ms + deadline.remaining_ms;
    /* The value 0 means that the call has no deadline. */
    call->expires_ms = expires_ms ? expires_ms : 1;
    call->sheds_ms = (uint32_t)now_ms + deadline.patience_ms;
}

struct deadline deadline_get(const struct msg *call, uint64_t now_ms)
{
    uint32_t age_ms = deadline_age_ms(call, now_ms);
    if (!call->expires_ms)
        return (struct deadline){.age_ms = age_ms};

    int32_t remaining_ms = ms_until(call->expires_ms, now_ms);
    int32_t patience_ms = ms_until(call->sheds_ms, now_ms);
    return (struct deadline){remaining_ms > 0 ? (uint32_t)remaining_ms : 1,
                             patience_ms > 0 ? (uint32_t)patience_ms : 0, age_ms};
}

static bool has_waiting_call(const struct proc *p)
{
    const struct msg *m = mailbox_peek(&p->mail);
    while (m && m->kind != MSG_CALL)
        m = msg_next(m);
    return m != NULL;
}

static void report_overload(struct thread *t, const struct proc *p, uint64_t now_ms)
{
    const struct ports *ports = &t->rt->ports;
    if (now_ms < t->overload_due_ms || !ports->overloaded)
        return;
    t->overload_due_ms = now_ms + REPORT_EVERY_MS;
    ports->overloaded(ports->ctx, t, p);
}

bool deadline_shed_if_late(struct thread *t, struct proc *p, struct msg *call)
{
    uint64_t now_ms = env_now_ms(t->rt->env);
    bool has_caller = !nodes_is_self(&t->rt->nodes, call->from.node) || table_find(&t->rt->table, call->from);
    if (has_caller && ms_until(call->expires_ms, now_ms) >= 0) {
        if (ms_until(call->sheds_ms, now_ms) >= 0 || !has_waiting_call(p))
            return false;
        report_overload(t, p, now_ms);
    }

    /* A caller whose timer is late may still be waiting, so even an expired call gets a reply. */
    proc_send_error(
        t, p->pid, call->from, call->ref, ERR_OVERLOADED,
        "the child is overloaded: the call waited for more than half its timeout, and was not handled");
    msg_free(call);
    return true;
}

void deadline_excuse(struct proc *p)
{
    for (struct msg *m = mailbox_peek(&p->mail); m; m = msg_next(m))
        deadline_excuse_one(m);
}

/* --- abandoned calls --- */

struct abandoned {
    struct calls signals;
    uint32_t sweep_at; /* the number of signals at which those without a queued call are applied */
};

/* Moves the signals of the calls in this queue to `kept`. Returns the length of the queue. */
static uint32_t keep_queued(struct calls *signals, struct calls *kept, const struct msg *m)
{
    uint32_t length = 0;
    for (; m; m = msg_next(m), length++) {
        struct msg *signal = m->kind == MSG_CALL ? calls_remove(signals, m->from, m->ref) : NULL;
        if (signal)
            calls_add(kept, signal);
    }
    return length;
}

/* Frees the signals whose calls are no longer queued, and removes those calls from the pending ones. Most such
 * signals match no pending call, because it has been answered or refused. A sweep reads the whole mailbox, so
 * the next one is due only after as many new signals as there are messages now. */
static void sweep(struct proc *p, const struct msg *aside)
{
    struct abandoned *a = p->abandoned;
    struct calls kept = {.last = NULL};
    uint32_t queued = keep_queued(&a->signals, &kept, mailbox_peek(&p->mail));
    queued += keep_queued(&a->signals, &kept, aside);

    for (struct msg *signal = calls_take_all(&a->signals), *next; signal; signal = next) {
        next = msg_next(signal);
        const struct msg *call = calls_find(&p->calls, signal->from, signal->ref);
        if (call && call->kind == MSG_CALL)
            msg_free(calls_remove(&p->calls, signal->from, signal->ref));
        msg_free(signal);
    }

    a->signals = kept;
    a->sweep_at = kept.count + queued + CALLS_LISTED;
}

void deadline_note_abandoned(struct proc *p, struct msg *signal, const struct msg *aside)
{
    bool may_be_queued = mailbox_peek(&p->mail) || aside;
    if (may_be_queued && !p->abandoned)
        p->abandoned = mem_zalloc(1, sizeof *p->abandoned);
    if (!may_be_queued || !p->abandoned) {
        msg_free(signal);
        return;
    }

    /* A running process may be reading one of the calls that a sweep frees. */
    calls_add(&p->abandoned->signals, signal);
    if (p->abandoned->signals.count >= p->abandoned->sweep_at && p->state != PROC_RUNNING)
        sweep(p, aside);
}

bool deadline_is_abandoned(const struct proc *p, const struct msg *call)
{
    return p->abandoned && call->kind == MSG_CALL &&
           calls_find(&p->abandoned->signals, call->from, call->ref);
}

void deadline_settle_abandoned(struct proc *p, const struct msg *aside)
{
    if (!p->abandoned || mailbox_peek(&p->mail) || aside)
        return;

    sweep(p, aside);
    mem_free(p->abandoned);
    p->abandoned = NULL;
}
