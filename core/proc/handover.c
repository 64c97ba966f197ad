/* handover.c - between two turns of a process, handover_sift decides which message the process handles next,
 * and sets the messages before that one aside. The decision depends on the state of the handover:
 *
 *   state      entered                                        messages to the address, after the backlog
 *   OPEN       at first; by "open"; by a STOP with is_final   handled
 *   SERVING    by "serve"                                     handled while the process owes a reply
 *   HOLDING    by "hold"; from READY when a turn must run     set aside
 *   READY      when no turn must run and no reply is owed     set aside
 *   STOPPING   by a queued STOP, unless the state is OPEN     set aside
 *
 * The modes "serve" and "hold" do not change the state READY. Neither they nor "open" change STOPPING, but
 * "cancel" ends the handover in any state. must_handle has the exceptions to the last column, such as calls
 * from the group. handover.h defines the terms. */
#include "proc/handover.h"

#include "base/alloc.h"
#include "base/err.h"
#include "base/log.h"
#include "proc/deadline.h"
#include "proc/lease.h"
#include "proc/delay.h"
#include "proc/request.h"
#include "proc/send.h"
#include "term/build.h"
#include "term/read.h"
#include "term/term.h"

enum handover_state { HANDOVER_OPEN, HANDOVER_SERVING, HANDOVER_HOLDING, HANDOVER_READY, HANDOVER_STOPPING };

struct handover {
    enum handover_state state;
    struct mailbox aside;     /* in order of arrival; all are older than the messages in the mailbox */
    const struct msg *marker; /* queued after the messages that arrived before the handover; or NULL */
    /* Until this time, the messages to the address that precede the marker are handled too. */
    uint64_t backlog_end_ms;
    struct pid requester; /* the process that waits for the reply, or PID_NONE */
    uint64_t ref;
    struct ref save_request; /* the pending request of the mode "save", which may overlap with any other */
    struct pid *group;
    uint32_t group_count;
    struct ref urgent;  /* the urgent call that is handled next; the ref is 0 if there is none */
    uint32_t gone_node; /* the disconnected node from which needs_earlier_messages last saw a cast */
    bool is_final;      /* the process gets no successor */
    /* While the process owes a reply, it handles the calls to its names instead of setting them aside. The
     * current request may last so long that those calls would time out. */
    bool serves_names;
    /* The messages of the process's own timers are set aside. They could begin work that needs children which
     * have stopped for good. */
    bool holds_timers;
    bool was_busy; /* the process owed a reply after its previous turn */

    uint64_t before_move_ref;  /* the ref of the latest `before_move` call, or 0 */
    uint32_t before_move_turn; /* the value of proc.handled right after that call is dequeued */
    /* From this time on, the process skips its remaining messages and runs its last turn. 0 until a STOP with
     * a timeout arrives. */
    uint64_t last_turn_ms;
    bool is_saved;      /* the latest finished turn was `before_move` */
    bool was_rejected;  /* the latest `before_move` replied with an error */
    uint32_t call_turn; /* the value of proc.handled right after the latest ordinary call is dequeued */
    /* The latest `before_move` was queued only to save the changes of an ordinary call (see note_turn_ended).
     * It cannot defer its reply. */
    bool follows_call;
    bool has_last_turn; /* the latest `before_move` is the last turn before the STOP */
};

/* Replies `true` to a handover request. If the process is exiting, the reply is deferred until the exit is
 * complete, so that the supervisor is notified of the exit before the requester continues. */
static void reply_true(struct thread *t, struct proc *p, struct pid to, uint64_t ref)
{
    static const uint8_t yes[] = {0xc3};
    if (!(p->flags & PROC_EXITING) || pid_is_none(to)) {
        proc_send_small_reply(t, p->pid, to, ref, yes, sizeof yes);
        return;
    }

    struct msg *reply = msg_new_must(MSG_REPLY, NULL, sizeof yes);
    reply->bytes[0] = yes[0];
    reply->from = p->pid;
    reply->to = to;
    reply->ref = ref;
    calls_add(&p->calls, reply); /* process_finish sends it */
}

static void reply_to_requester(struct thread *t, struct proc *p)
{
    struct handover *h = p->handover;
    struct pid requester = h->requester;
    h->requester = PID_NONE;
    reply_true(t, p, requester, h->ref);
}

static void reply_to_save_request(struct thread *t, struct proc *p)
{
    struct ref save_request = p->handover->save_request;
    p->handover->save_request.num = 0;
    if (save_request.num != 0)
        reply_true(t, p, save_request.owner, save_request.num);
}

/* Moves the messages that were set aside back to the front of the mailbox. */
static void restore_aside(struct proc *p)
{
    struct mailbox *aside = &p->handover->aside;
    if (!aside->head)
        return;

    msg_set_next(aside->tail, p->mail.head);
    if (!p->mail.head)
        p->mail.tail = aside->tail;
    p->mail.head = aside->head;
    p->mail.ruled_out = NULL;
    mailbox_init(aside);
}

static void warn(struct thread *t, const struct proc *p, const char *text)
{
    char pid[PID_TEXT_MAX];
    pid_format(&t->rt->nodes, p->pid, pid);
    log_warn(t->rt->log, text, "process", pid, NULL);
}

/* --- before_move --- */

static bool has_before_move(const struct proc *p)
{
    return p->kind->has_before_move && p->kind->has_before_move(p);
}

bool handover_has_live_state(const struct proc *p)
{
    bool is_child = !pid_is_none(p->parent) && (p->flags & PROC_STARTED);
    return is_child && p->kind->has_live_state && p->kind->has_live_state(p);
}

static bool is_before_move(const struct msg *m)
{
    return m->kind == MSG_CALL && m->activation == ACTIVATION_BEFORE_MOVE;
}

/* Makes `before_move` the next turn. */
static void queue_before_move(struct thread *t, struct proc *p, bool is_last)
{
    struct handover *h = p->handover;
    struct msg *m = msg_new_must(MSG_CALL, NULL, 1);
    m->bytes[0] = is_last ? 0xc3 : 0xc2; /* true or false */
    m->activation = ACTIVATION_BEFORE_MOVE;
    m->from = m->to = p->pid;
    m->ref = h->before_move_ref = rt_next_ref(t->rt);
    mailbox_push_front(&p->mail, m);

    h->before_move_turn = p->handled + 1;
    h->has_last_turn = is_last;
    h->follows_call = h->was_rejected = false;
}

/* True if the process has a `before_move` callback that has not replied yet. The call to it may not be queued
 * yet, may be in the mailbox, or may have been dequeued without a reply so far. */
static bool awaits_before_move(const struct proc *p)
{
    const struct handover *h = p->handover;
    if (h->before_move_ref == 0)
        return has_before_move(p);
    bool is_queued = p->handled + 1 == h->before_move_turn;
    return is_queued || calls_find(&p->calls, p->pid, h->before_move_ref) != NULL;
}

/* True if `before_move` must run again before the STOP, because the process has taken another message since
 * the previous `before_move`. */
static bool needs_last_turn(const struct proc *p)
{
    const struct handover *h = p->handover;
    return h->before_move_ref != 0 && !h->has_last_turn && p->handled != h->before_move_turn;
}

/* Records whether the turn that just ended was `before_move`. On a stopping node, also queues `before_move`
 * after every ordinary call to a child with live state. The save cannot be left until the stop, because the
 * next handler may wait for a child that is already gone, and never finish. */
static void note_turn_ended(struct thread *t, struct proc *p)
{
    struct handover *h = p->handover;
    h->is_saved = h->before_move_ref != 0 && p->handled == h->before_move_turn;
    if (h->is_saved && h->follows_call)
        msg_free(calls_remove(&p->calls, p->pid, h->before_move_ref));

    bool was_call = h->call_turn != 0 && p->handled == h->call_turn;
    if (!was_call || h->has_last_turn || !rt_expects_stop(t->rt))
        return;
    if (handover_has_live_state(p) && !awaits_before_move(p)) {
        queue_before_move(t, p, false);
        h->follows_call = true;
    }
}

static bool is_last_turn_due(const struct rt *rt, const struct handover *h)
{
    return h->last_turn_ms != 0 && env_now_ms(rt->env) >= h->last_turn_ms;
}

/* --- which messages the process handles --- */

/* True for a cast to the address that cannot be returned, because its sender's node is gone. */
static bool is_unreturnable(const struct rt *rt, const struct msg *m)
{
    return msg_is_addressed(m) && m->kind != MSG_CALL && !nodes_is_connected(&rt->nodes, m->from.node);
}

static bool is_sent_by(const struct msg *m, struct pid pid)
{
    return m->from.node == pid.node && table_key(m->from) == table_key(pid);
}

static bool is_from_group(const struct rt *rt, const struct handover *h, const struct msg *m)
{
    for (uint32_t i = 0; i < h->group_count; i++) {
        struct pid member = h->group[i];
        bool are_here = nodes_is_self(&rt->nodes, m->from.node) && nodes_is_self(&rt->nodes, member.node);
        if (is_sent_by(m, member) || (are_here && table_is_below(&rt->table, m->from, table_key(member))))
            return true;
    }
    return false;
}

/* True if messages to the process's local names will wait for a successor on this node (vacancy.h). */
static bool names_wait(const struct rt *rt, const struct handover *h)
{
    return !h->is_final && !rt_is_stopping(rt);
}

/* True if the message can be left for the process's successor. That applies to any message to the address,
 * and to a call to a local name. A cast to a name is not left, because it would be lost if the successor ran
 * on another node. */
static bool can_wait_for_successor(const struct rt *rt, const struct handover *h, const struct msg *m)
{
    return msg_is_addressed(m) || (m->kind == MSG_CALL && msg_is_by_name(m) && names_wait(rt, h));
}

/* True for an *urgent* call, which the process must handle instead of setting it aside. A call from a process
 * that stops together with this one (the group) is urgent. A call that cannot be left for the successor, such
 * as a call to the pid, becomes urgent only after the handover's requester has got its reply. Otherwise a
 * steady stream of such calls would keep the process from ever getting ready. */
static bool is_urgent(const struct rt *rt, const struct handover *h, const struct msg *m)
{
    if (m->kind != MSG_CALL || h->state == HANDOVER_OPEN)
        return false;
    return (!can_wait_for_successor(rt, h, m) && pid_is_none(h->requester)) || is_from_group(rt, h, m);
}

/* True if the process has a pending call that would fail if it exited now. */
static bool owes_reply(struct proc *p)
{
    for (const struct msg *m = calls_next(&p->calls, NULL), *next; m; m = next) {
        next = calls_next(&p->calls, m);
        if (deadline_is_abandoned(p, m)) /* removed, so that the next turn does not pass it again */
            msg_free(calls_remove(&p->calls, m->from, m->ref));
        else if (m->kind != MSG_CALL || m->activation != ACTIVATION_REPEATABLE)
            return true;
    }
    return false;
}

/* True if the process must handle `m` now; false if `m` is to be set aside. `is_busy` means that the process
 * owes a reply, which may depend on `m`. */
static bool must_handle(const struct rt *rt, const struct proc *p, const struct msg *m, bool is_busy)
{
    const struct handover *h = p->handover;
    bool is_own_timer = m->kind == MSG_SEND && m->ref == SEND_BY_OWN_TIMER;
    if (is_own_timer && h->holds_timers)
        return is_busy;
    if (h->state == HANDOVER_OPEN || is_unreturnable(rt, m) || is_urgent(rt, h, m))
        return true;

    /* An urgent call is further back in the mailbox, and must not overtake the casts and sends that its
     * caller made earlier. A cast to the address does not identify its sender, so every such cast is
     * handled. */
    if (h->urgent.num && m->kind != MSG_CALL && (msg_is_addressed(m) || is_sent_by(m, h->urgent.owner)))
        return true;

    if (can_wait_for_successor(rt, h, m)) {
        bool is_backlog = h->marker && env_now_ms(rt->env) < h->backlog_end_ms;
        bool is_served = h->state == HANDOVER_SERVING || (h->serves_names && msg_is_by_name(m));
        return is_backlog || (is_served && is_busy);
    }

    /* The successor cannot take this message, so it is normally handled now. It may be set aside in two
     * cases: the requester is still waiting for the process to get ready, or the message comes from the
     * process's own timer. Even then it is handled if it arrived before the handover began, or if the process
     * owes a reply. */
    if (!is_own_timer && (h->state == HANDOVER_STOPPING || pid_is_none(h->requester)))
        return true;
    return h->marker || is_busy;
}

/* Detects a message that would overtake earlier messages from its sender. Returns true if two conditions
 * hold: `m` must be handled, and earlier messages from its sender may have been set aside. The caller then
 * moves the set-aside messages back and scans the mailbox again.
 *
 * There are two cases. `m` may be the first cast seen from a node that is gone, whose earlier casts were set
 * aside while the node was connected. Or `m` may be a new urgent call. That call is recorded in h->urgent, so
 * that must_handle accepts the earlier messages. When the scan reaches the call for the second time,
 * h->urgent is cleared and the result is false. */
static bool needs_earlier_messages(const struct rt *rt, struct handover *h, const struct msg *m)
{
    if (is_unreturnable(rt, m) && m->from.node != h->gone_node) {
        h->gone_node = m->from.node;
        return true;
    }

    if (!is_urgent(rt, h, m))
        return false;
    bool is_new = m->ref != h->urgent.num;
    h->urgent = (struct ref){m->from, is_new ? m->ref : 0};
    return is_new;
}

/* Sets aside the messages at the front of the mailbox, up to the first one that the process must handle.
 * Returns true if there is such a message. Queues `before_move` on reaching the end of the backlog, and
 * before a STOP if a last turn is needed. */
static bool find_next_turn(struct thread *t, struct proc *p, bool is_busy)
{
    struct handover *h = p->handover;
    bool is_hurried = is_last_turn_due(t->rt, h);
    struct msg *m;
    while ((m = mailbox_peek(&p->mail)) != NULL) {
        if (m == h->marker) {
            h->marker = NULL;
            msg_free(mailbox_pop(&p->mail));
            if (has_before_move(p))
                queue_before_move(t, p, is_hurried);
        } else if (m->kind == MSG_STOP && needs_last_turn(p)) {
            queue_before_move(t, p, true);
        } else if (m->kind == MSG_STOP || is_before_move(m)) {
            return true;
        } else if (!is_hurried && needs_earlier_messages(t->rt, h, m)) {
            restore_aside(p);
        } else if (!is_hurried && must_handle(t->rt, p, m, is_busy)) {
            h->call_turn = m->kind == MSG_CALL ? p->handled + 1 : 0;
            return true;
        } else {
            deadline_excuse_one(m);
            mailbox_push(&h->aside, mailbox_pop(&p->mail)); /* the message keeps its reserved room */
        }
    }

    h->urgent.num = 0;
    return false;
}

void handover_sift(struct thread *t, struct proc *p)
{
    struct handover *h = p->handover;
    note_turn_ended(t, p);
    if (!awaits_before_move(p))
        reply_to_save_request(t, p);

    /* A process without a successor handles all set-aside messages before it stops. */
    if ((p->flags & PROC_STOP_MAILED) && h->is_final) {
        h->state = HANDOVER_OPEN;
        restore_aside(p);
    }

    if (h->state == HANDOVER_OPEN) {
        bool needs_timers = h->holds_timers && owes_reply(p);
        if (needs_timers)
            restore_aside(p);
        find_next_turn(t, p, needs_timers);
        if (!awaits_before_move(p))
            reply_to_requester(t, p);
        return;
    }

    if (p->flags & PROC_STOP_MAILED && h->state != HANDOVER_STOPPING) {
        h->state = HANDOVER_STOPPING;
        restore_aside(p);
    }

    /* A deferred reply may depend on a message that was set aside. */
    bool is_busy = h->state != HANDOVER_READY && owes_reply(p);
    if (is_busy && (h->state == HANDOVER_SERVING || !h->was_busy))
        restore_aside(p);
    h->was_busy = is_busy;

    if (find_next_turn(t, p, is_busy)) {
        if (h->state == HANDOVER_READY) /* the turn may defer a reply */
            h->state = HANDOVER_HOLDING;
    } else if (!is_busy) {
        bool was_awaited = !pid_is_none(h->requester);
        h->state = HANDOVER_READY;
        reply_to_requester(t, p);
        if (was_awaited) { /* the requester has its reply, so the messages to the pid must now be handled */
            restore_aside(p);
            handover_sift(t, p);
        }
    }
}

/* Call after an event outside a turn. For a busy process, handover_sift runs after the current turn anyway.
 * An idle process has no turn coming, so handover_sift is called here. The process is scheduled if a message
 * is left. */
static void sift_if_idle(struct thread *t, struct proc *p)
{
    if (p->handover && p->state == PROC_IDLE)
        handover_sift(t, p);
    if (mailbox_peek(&p->mail))
        process_ready(t, p);
}

void handover_note_call_ended(struct thread *t, struct proc *p, uint64_t ref, bool has_failed)
{
    if (ref == p->handover->before_move_ref) {
        p->handover->was_rejected = has_failed;

        /* If another process sent the reply, the `before_move` call is still listed as pending. */
        msg_free(calls_remove(&p->calls, p->pid, ref));
    }
    sift_if_idle(t, p);
}

/* --- missed saves --- */

static bool exits_with(const struct proc *p, const char *reason)
{
    return reason_is(p->exit->data, p->exit->len, reason);
}

/* True if the process was killed after it had been sent a STOP, which means that the shutdown timeout
 * expired. A kill without a STOP is deliberate (`dozor kill` or `brutal_kill`), and does not count as a
 * missed save. */
static bool is_killed_by_timeout(const struct proc *p)
{
    return table_is_stopped(p->slot);
}

/* True if a planned stop of p has been requested, even if p has not received the request yet. */
static bool is_leaving(const struct rt *rt, const struct proc *p)
{
    return table_is_asked(p->slot) || table_is_in_stopped_tree(&rt->table, p->pid);
}

bool handover_is_cut_short(const struct rt *rt, const struct proc *p)
{
    if (!handover_has_live_state(p))
        return false;
    if (exits_with(p, "killed"))
        return is_killed_by_timeout(p);
    return (p->flags & PROC_NO_TERMINATE) && is_leaving(rt, p);
}

/* True if the exit that is beginning loses live state that the handover was meant to save. */
static bool misses_last_save(const struct proc *p)
{
    if ((p->handover->is_saved && !p->handover->was_rejected) || !handover_has_live_state(p))
        return false;

    if (exits_with(p, "killed"))
        return is_killed_by_timeout(p);

    bool has_finished = exits_with(p, "normal") || exits_with(p, "shutdown") || exits_with(p, "idle");
    return p->was_told_to_exit || !has_finished;
}

void handover_report_missed_save(struct thread *t, const struct proc *p)
{
    /* A missed save is reported only if the exit belongs to a planned stop. Any other exit is a crash or the
     * loss of a lease, which is reported elsewhere. */
    bool is_stopped = p->was_told_to_exit && (exits_with(p, "shutdown") || exits_with(p, "killed"));
    if (!p->was_leaving && !is_stopped && !is_leaving(t->rt, p))
        return;

    char reason[256];
    const char *child = p->path ? p->path : "";
    term_error_text(p->exit->data, p->exit->len, reason, sizeof reason);
    log_error(t->rt->log, "a child has missed its last save, and has lost its unsaved state", "child", child,
              "reason", reason, NULL);
    if (pid_is_none(t->rt->events))
        return;

    struct build b = BUILD_EMPTY;
    build_map(&b, 3);
    build_kstring(&b, "type", EVENT_SAVE_MISSED);
    build_kstring(&b, "child", child);
    build_kstring(&b, "reason", reason);
    proc_send_event(t, &b, EVENT_KEEP);
}

/* --- requests --- */

/* True if a set-aside cast or send will be lost silently, because it can neither return to its sender nor
 * wait for the successor. */
static bool drops_messages(const struct rt *rt, const struct handover *h)
{
    for (const struct msg *m = h->aside.head; m != NULL; m = msg_next(m)) {
        bool is_one_way = m->kind == MSG_CAST || (m->kind == MSG_SEND && m->ref != SEND_BY_OWN_TIMER);
        bool is_passed_on =
            msg_is_by_name(m) ? names_wait(rt, h) : msg_is_addressed(m) && !is_unreturnable(rt, m);
        if (is_one_way && !is_passed_on)
            return true;
    }
    return false;
}

void handover_end(struct thread *t, struct proc *p)
{
    struct handover *h = p->handover;
    if (is_last_turn_due(t->rt, h) && drops_messages(t->rt, h))
        warn(t, p,
             "dropped the messages that a stopping child had no time for; raise its shutdown_timeout_ms");

    restore_aside(p);
    deadline_excuse(p);

    reply_to_requester(t, p);
    reply_to_save_request(t, p);
    if (h->before_move_ref != 0)
        msg_free(calls_remove(&p->calls, p->pid, h->before_move_ref));

    if ((p->flags & PROC_EXITING) && names_wait(t->rt, h))
        p->flags |= PROC_NAMES_WAIT;
    if (p->flags & PROC_EXITING)
        p->misses_save = misses_last_save(p);

    mem_free(h->group);
    mem_free(h);
    p->handover = NULL;
    p->was_leaving = true;
    p->role &= (uint8_t)~ROLE_LEAVING;
}

void handover_expire(struct thread *t, struct proc *p, uint64_t ref)
{
    if (!p->handover || p->handover->ref != ref || (p->flags & (PROC_STOP_MAILED | PROC_EXITING)))
        return;
    handover_end(t, p);
    sift_if_idle(t, p);
}

bool handover_is_request_ended(const struct proc *p, const struct msg *ended)
{
    const struct handover *h = p->handover;
    return h && ended->ref == h->ref && is_sent_by(ended, h->requester);
}

struct mailbox *handover_aside(const struct proc *p)
{
    return &p->handover->aside;
}

/* Begins a handover in the state HANDOVER_OPEN, and queues the marker that ends the backlog. `request`
 * supplies `backlog_ms`, and may be NULL. */
static int begin_handover(struct thread *t, struct proc *p, const struct msg *request)
{
    struct handover *h = mem_zalloc(1, sizeof *h);
    struct msg *marker = h ? msg_new(MSG_NOTICE, 0) : NULL;
    if (!marker) {
        mem_free(h);
        return ERR_NOMEM;
    }

    int64_t backlog_ms;
    if (request && read_find_int(request->data, request->len, "backlog_ms", &backlog_ms) && backlog_ms > 0)
        h->backlog_end_ms = env_now_ms(t->rt->env) + (uint64_t)backlog_ms;

    marker->operation = REQ_HAND_OVER;
    mailbox_push(&p->mail, marker);
    mailbox_init(&h->aside);
    h->marker = marker;
    p->handover = h;
    p->role |= ROLE_LEAVING;
    return OK;
}

/* Creates a handover for a process that is being stopped after its earlier handover ended, or after a request
 * with the mode "last". The new handover is OPEN, and exists only to run the last turn. */
static void reopen_for_last_turn(struct thread *t, struct proc *p)
{
    struct handover *h = p->handover = zalloc_must(1, sizeof *h);
    h->state = HANDOVER_OPEN;
    /* Pretend that `before_move` has replied, and that another turn has run since. That makes needs_last_turn
     * true. */
    h->before_move_ref = rt_next_ref(t->rt);
    h->before_move_turn = p->handled - 1;
    mailbox_init(&h->aside);
    p->role |= ROLE_LEAVING;
}

uint64_t handover_note_stop(struct thread *t, struct proc *p, uint64_t patience_ms)
{
    if (!has_before_move(p))
        return patience_ms;
    if (!p->handover)
        reopen_for_last_turn(t, p);
    if (patience_ms == TIME_FOREVER)
        return patience_ms;

    /* The last turn becomes due after `patience_ms`. The process is interrupted only after 1.5 times
     * `patience_ms`. That leaves time to finish the current handler and then run the last turn. */
    if (p->handover->last_turn_ms == 0)
        p->handover->last_turn_ms = env_now_ms(t->rt->env) + patience_ms;
    return patience_ms + patience_ms / 2;
}

void handover_note_interrupt(struct thread *t, struct proc *p)
{
    /* A process without `before_move` needs no warning. It has no last turn to lose, and the handover's
     * requester has already reported the process as busy. */
    if (!has_before_move(p))
        return;
    warn(t, p,
         "interrupted a busy child, which loses its last turn and the messages to its pid; raise its "
         "shutdown_timeout_ms");
}

/* Replaces the handover's group with the pids that the request lists. Entries that cannot be parsed are
 * skipped. If memory runs out, the group is empty. */
static void read_group(const struct rt *rt, struct handover *h, const struct msg *m)
{
    struct read r;
    uint32_t count = 0;
    if (read_find(m->data, m->len, "group", &r))
        read_array(&r, &count);

    mem_free(h->group);
    h->group = count > 0 ? mem_zalloc(count, sizeof *h->group) : NULL;
    h->group_count = 0;
    while (h->group && count-- > 0) {
        struct read item = r;
        h->group_count += read_pid_of(&item, &rt->nodes, &h->group[h->group_count]) == OK;
        read_skip(&r, NULL, NULL);
    }
}

static void open_mailbox(struct thread *t, struct proc *p)
{
    p->handover->state = HANDOVER_OPEN;
    restore_aside(p);
    deadline_excuse(p);
    if (!awaits_before_move(p))
        reply_to_requester(t, p);
}

/* Handles the mode "save". It has no time limit, because the node is stopping. */
static int take_save_request(struct thread *t, struct proc *p, const struct msg *m)
{
    if (!handover_has_live_state(p) || (p->flags & PROC_EXITING)) {
        reply_true(t, p, m->from, m->ref);
        return OK;
    }
    if (!p->handover && begin_handover(t, p, m))
        return ERR_NOMEM;

    struct handover *h = p->handover;
    h->holds_timers |= read_field_is_true(m->data, m->len, "holds_timers");
    h->save_request = (struct ref){m->from, m->ref};
    return OK;
}

void handover_note_late_start(struct thread *t, struct proc *p)
{
    if (!handover_has_live_state(p) || p->handover || (p->flags & PROC_EXITING))
        return;
    if (begin_handover(t, p, NULL))
        warn(t, p, "out of memory: a child on a stopping node will not save its state after each call");
}

static int take_request(struct thread *t, struct proc *p, const struct msg *m)
{
    if (read_field_is(m->data, m->len, "mode", "save"))
        return take_save_request(t, p, m);

    bool is_last = read_field_is(m->data, m->len, "mode", "last");
    if (is_last || read_field_is(m->data, m->len, "mode", "final")) {
        if (is_last && !(p->flags & (PROC_PLAIN | PROC_EXITING)))
            p->was_leaving = true;
        if (!is_last && p->handover)
            p->handover->is_final = true;
        reply_true(t, p, m->from, m->ref);
        return OK;
    }

    bool holds = read_field_is(m->data, m->len, "mode", "hold");
    bool opens = read_field_is(m->data, m->len, "mode", "open");
    bool cancels = read_field_is(m->data, m->len, "mode", "cancel");
    if (!holds && !opens && !cancels && !read_field_is(m->data, m->len, "mode", "serve"))
        return ERR_ARGUMENT;

    if (cancels || (p->flags & (PROC_PLAIN | PROC_EXITING))) {
        if (p->handover)
            handover_end(t, p);
        reply_true(t, p, m->from, m->ref);
        return OK;
    }

    if (!p->handover && begin_handover(t, p, m))
        return ERR_NOMEM;

    struct handover *h = p->handover;
    h->requester = m->from;
    h->ref = m->ref;
    h->is_final |= read_field_is_true(m->data, m->len, "is_final");
    h->serves_names = read_field_is_true(m->data, m->len, "serves_names");
    read_group(t->rt, h, m);

    int64_t limit_ms;
    if (read_find_int(m->data, m->len, "limit_ms", &limit_ms) && limit_ms >= 0)
        delay_notice(t, p->pid, REQ_END_HANDOVER, m->ref, (uint64_t)limit_ms);

    if (h->state == HANDOVER_STOPPING)
        return OK;
    if (opens)
        open_mailbox(t, p);
    else if (h->state != HANDOVER_READY)
        h->state = holds ? HANDOVER_HOLDING : HANDOVER_SERVING;

    /* A process that is waiting for an unavailable store may never get ready. If the process gets no
     * successor, as in a shutdown, it is reported as ready at once. The exception is a process with
     * `before_move`, which may have state to save. */
    bool awaits_store = lease_is_awaited(p) || (p->state == PROC_WAITING && (p->flags & PROC_INTERRUPTIBLE));
    if (h->is_final && awaits_store && !has_before_move(p))
        reply_to_requester(t, p);
    return OK;
}

void handover_request(struct thread *t, struct proc *p, struct msg *m)
{
    /* The sender set the slot's `asked` flag to show that this request was on its way. Now that the request
     * has arrived, p->handover shows that the process is leaving, so the flag is cleared. The mode "final"
     * begins no handover, and so leaves the flag set. */
    table_set_asked(p->slot, read_field_is(m->data, m->len, "mode", "final"));

    int err = take_request(t, p, m);
    if (err)
        proc_send_error(t, p->pid, m->from, m->ref, err, NULL);
    msg_free(m);
    sift_if_idle(t, p);
}
