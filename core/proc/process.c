#include "proc/process.h"

#include <stdio.h>
#include <string.h>
#include "base/assert.h"
#include "base/err.h"
#include "proc/handover.h"
#include "proc/lease.h"
#include "proc/links.h"
#include "proc/delay.h"
#include "proc/dependent.h"
#include "proc/relay.h"
#include "proc/request.h"
#include "proc/send.h"

void process_init(struct thread *t, struct proc *p, const struct proc_kind *kind, struct slot *slot,
                  struct pid pid, struct msg *spawn)
{
    ASSERT(atomic_load_explicit(&slot->gen, memory_order_relaxed) == pid.gen && !slot->proc);
    p->kind = kind;
    p->slot = slot;
    p->pid = pid;
    p->started_ms = rt_wall_ms(t->rt);
    mailbox_init(&p->mail);
    list_init(&p->run);
    slot->proc = p;
    if (spawn)
        calls_add(&p->calls, spawn);
    p->state = PROC_IDLE;
    if (!(p->flags & PROC_SYSTEM))
        process_ready(t, p);
}

/* Replies to a SPAWN with the new pid, and takes ownership of the SPAWN. A local SPAWN is reused as the reply
 * if the pid fits, which saves an allocation. */
static void reply_started(struct thread *t, struct pid pid, struct msg *m)
{
    struct buf room = {.data = m->bytes, .cap = m->len, .limit = m->len};
    struct build b;
    build_init(&b, &room);
    if (m->flags & MSG_HOST)
        build_pid_of(&b, &t->rt->nodes, pid);
    if (!(m->flags & MSG_HOST) || build_done(&b)) {
        proc_send_pid_reply(t, pid, m->from, m->ref, pid);
        msg_free(m);
        return;
    }
    m->kind = MSG_REPLY;
    m->reply_type = REPLY_STARTED;
    m->flags = 0;
    m->len = (uint32_t)room.len;
    m->to = m->from;
    m->from = pid;
    proc_send_must(t, m);
}

void process_started(struct thread *t, struct proc *p)
{
    struct msg *spawn = calls_remove_kind(&p->calls, MSG_SPAWN);
    ASSERT(!(p->flags & PROC_STARTED));
    p->flags |= PROC_STARTED;
    if (!spawn)
        return;
    if (spawn->ref)
        reply_started(t, p->pid, spawn);
    else
        msg_free(spawn);
}

/* --- turns --- */

void process_refuse_call(struct thread *t, struct proc *p, struct msg *m)
{
    if (t->rt->ports.overflow)
        t->rt->ports.overflow(t->rt->ports.ctx, t, p->pid);
    proc_send_error(t, p->pid, m->from, m->ref, ERR_OVERLOADED,
                    "too many calls are waiting for a reply from this process");
    msg_free(m);
}

void process_refuse_request_id(struct thread *t, struct proc *p, struct msg *m)
{
    proc_send_error(t, p->pid, m->from, m->ref, ERR_ARGUMENT,
                    "options.id requires a durable process; this process cannot remember request ids");
    msg_free(m);
}

/* Calls fail immediately during `terminate`, because `terminate` may be waiting for the caller. A call to an
 * address is kept until the process has exited, because only then can a successor handle it. */
static bool fails_in_terminate(const struct msg *m)
{
    return m->kind == MSG_CALL && !(m->flags & MSG_ADDRESSED);
}

/* Not inlined, because process_end_turn would then have to save more registers on every turn. */
static __attribute__((noinline)) void fail_queued_calls(struct thread *t, struct proc *p)
{
    for (struct msg *m = mailbox_peek(&p->mail), *prev = NULL, *next; m; m = next) {
        next = msg_next(m);
        if (!fails_in_terminate(m)) {
            prev = m;
            continue;
        }
        mailbox_take(&p->mail, prev, m);
        slot_give_back(p->slot, m);
        process_fail_undelivered(t, p, m);
        msg_free(m);
    }
}

void process_end_turn(struct thread *t, struct proc *p)
{
    ASSERT(p->state == PROC_RUNNING);
    bool ending = p->flags & PROC_EXITING;
    bool terminating = p->flags & PROC_TERMINATING;
    if (ending && (!terminating || (p->flags & PROC_NO_TERMINATE)))
        process_enqueue(t, p);
    else if (p->wait && !p->wait->woken)
        p->state = PROC_WAITING;
    else if (p->wait || (!terminating && mailbox_peek(&p->mail)))
        process_enqueue(t, p);
    else
        p->state = PROC_IDLE;
    if (terminating)
        fail_queued_calls(t, p);
}

/* --- arrival --- */

#define LARGE_REPLY_BYTES 1024u

/* The recipient of a large reply runs next. Otherwise the handlers of a thousand connections could fill
 * memory with replies before the first connection could apply its limits. */
static void mail_reply(struct thread *t, struct proc *p, struct msg *m)
{
    bool is_large = m->len > LARGE_REPLY_BYTES;
    process_mail(t, p, m);
    if (is_large)
        process_run_next(t, p);
}

static void exit_by(struct thread *t, struct proc *p, struct msg *m, unsigned how)
{
    struct blob *reason = m->blob ? blob_ref(m->blob) : blob_new(m->data, m->len);
    process_begin_exit(t, p, reason ? reason : t->rt->reasons[REASON_KILLED], how);
    blob_unref(reason);
}

static void on_linked_exit(struct thread *t, struct proc *p, struct msg *m)
{
    struct proc_link *link = links_find(p, LINK_MUTUAL, m->from, 0);
    if (!link) {
        msg_free(m); /* the link was removed after the EXIT was sent */
        return;
    }
    links_drop(p, link);
    if (p->flags & PROC_TRAPS) {
        process_mail(t, p, m);
        return;
    }
    if (!reason_is(m->data, m->len, "normal") && process_rank(p) != RANK_ESSENTIAL)
        exit_by(t, p, m, 0);
    msg_free(m);
}

static void on_down(struct thread *t, struct proc *p, struct msg *m)
{
    if (dependent_down(t, p, m)) {
        msg_free(m);
        if (dependent_is_last(p))
            process_finish(t, p);
        return;
    }
    struct proc_link *watch = links_find_monitor(p, m->ref);
    if (!watch) {
        msg_free(m); /* the monitor was removed after the DOWN was sent */
        return;
    }
    links_drop(p, watch);
    process_mail(t, p, m);
}

void process_stop(struct thread *t, struct proc *p, struct msg *m)
{
    exit_by(t, p, m, 0);
    calls_add(&p->calls, m);
}

void process_heed_stop(struct thread *t, struct proc *p)
{
    struct msg *prev = NULL;
    p->flags &= (uint16_t)~PROC_STOP_MAILED;
    for (struct msg *m = mailbox_peek(&p->mail); m; prev = m, m = msg_next(m)) {
        if (m->kind != MSG_STOP)
            continue;
        mailbox_take(&p->mail, prev, m);
        process_taken(p, m);
        process_stop(t, p, m);
        return;
    }
}

/* How long a stopped process may keep waiting for a reply from the sender of the STOP. That sender may in
 * turn be waiting for the process to exit, which would be a deadlock. */
#define STANDSTILL_MS 100u

static void limit_stop(struct thread *t, struct proc *p, const struct msg *m)
{
    const struct wait *w = p->state == PROC_WAITING ? p->wait : NULL;
    uint64_t patience = stop_patience_ms(m->stop_code);
    if (patience != TIME_FOREVER)
        delay_notice(t, p->pid, REQ_BREAK_OFF, 0, patience);
    if (w && w->kind == WAIT_REPLY && pid_same(&t->rt->nodes, w->target, m->from))
        delay_notice(t, p->pid, REQ_BREAK_OFF, w->ref, STANDSTILL_MS);
}

static void on_break_off(struct thread *t, struct proc *p, const struct msg *m)
{
    bool waits_still = p->state == PROC_WAITING && p->wait->kind == WAIT_REPLY && p->wait->ref == m->ref;
    if (!(p->flags & PROC_EXITING) && (m->ref == 0 || waits_still))
        process_heed_stop(t, p);
}

/* A STOP is normally queued behind earlier messages, whose handlers may use up to half of the shutdown
 * timeout. A STOP takes effect immediately if the process has not run yet, is paused, or is in an
 * interruptible wait. */
static void on_stop(struct thread *t, struct proc *p, struct msg *m)
{
    bool by_parent = !pid_is_none(p->parent) && pid_same(&t->rt->nodes, p->parent, m->from);
    bool plain = p->flags & PROC_PLAIN;
    if (plain && (p->flags & PROC_TRAPS) && by_parent && !(p->flags & PROC_EXITING)) {
        struct msg *notice = msg_new_copy(MSG_EXIT, m->data, m->len);
        if (notice) {
            notice->from = m->from;
            notice->to = p->pid;
            calls_add(&p->calls, m);
            process_mail(t, p, notice);
            return;
        }
    }
    bool started = p->flags & PROC_STARTED;
    bool unborn = !started && p->state == PROC_READY && !p->wait;
    bool is_interruptible = plain || !started || (p->flags & PROC_INTERRUPTIBLE) || lease_is_lost(t->rt, p);
    bool waits = p->state == PROC_WAITING && is_interruptible;
    if (unborn || waits || (p->flags & PROC_EXITING) || (p->role & ROLE_PAUSED)) {
        process_stop(t, p, m);
        return;
    }
    if (p->state != PROC_IDLE)
        limit_stop(t, p, m);
    p->flags |= PROC_STOP_MAILED;
    process_mail(t, p, m);
}

static void on_request(struct thread *t, struct proc *p, struct msg *m)
{
    if (m->operation == REQ_HAND_OVER) {
        handover_request(t, p, m);
        return;
    }
    if (p->kind->handle_at_once && (m->operation == REQ_ACTIVITY || m->operation == REQ_REFUSE_CALL)) {
        p->kind->handle_at_once(t, p, m);
        return;
    }
    if (!p->kind->no_requests) {
        process_mail(t, p, m);
        return;
    }
    proc_send_error(t, p->pid, m->from, m->ref, ERR_UNHANDLED,
                    "this process does not handle system requests");
    msg_free(m);
}

static void on_notice(struct thread *t, struct proc *p, struct msg *m)
{
    switch (m->operation) {
    case REQ_BREAK_OFF:
        on_break_off(t, p, m);
        break;
    case REQ_END_HANDOVER:
        handover_expire(t, p, m->ref);
        break;
    case REQ_END_ORPHAN:
        process_kill_orphan(t, p);
        break;
    default:
        process_mail(t, p, m);
        return;
    }
    msg_free(m);
}

/* The call may still be in the mailbox. The notice is queued after it, so the process sees the call first. */
static void mail_abandoned(struct thread *t, struct proc *p, struct ref from)
{
    char text[PID_TEXT_MAX];
    struct build b = BUILD_EMPTY;
    build_map(&b, 2);
    build_kstring(&b, "type", "abandoned");
    build_key(&b, "from");
    build_ref(&b, text, ref_format(&t->rt->nodes, from, text));
    struct msg *m = msg_from_build(MSG_INFO, &b);
    if (!m) /* the notice is optional: without it, the process only does needless work */
        return;
    m->to = p->pid;
    process_mail(t, p, m);
}

static void on_call_ended(struct thread *t, struct proc *p, struct msg *m)
{
    if (p->role & ROLE_WATCHES_CALLERS)
        mail_abandoned(t, p, (struct ref){m->from, m->ref});
    struct msg *request = calls_remove(&p->calls, m->from, m->ref);
    if (request && request->kind == MSG_SPAWN) {
        /* Put the request back, so that the spawner gets its error only after this process has exited. */
        calls_add(&p->calls, request);
        if (process_rank(p) < RANK_SERVICE) /* others may already depend on a service */
            process_begin_exit(t, p, t->rt->reasons[REASON_KILLED], PROC_NO_TERMINATE);
    } else {
        msg_free(request);
    }
    msg_free(m);
    if ((p->role & ROLE_LEAVING) && p->state == PROC_IDLE)
        handover_sift(t, p);
}

/* Makes the sender of this MONITOR the parent of p. A start function of that supervisor has created p. */
static void set_parent(struct thread *t, struct proc *p, const struct msg *m)
{
    struct proc_link *l;
    struct read r;
    uint64_t shutdown_ms = 0;
    read_init(&r, m->data, m->len);
    if (read_uint(&r, &shutdown_ms))
        shutdown_ms = 0; /* 0 means unknown */
    p->parent = m->from;
    p->attempt = m->attempt & PROC_MAX_ATTEMPT;
    p->flags |= PROC_ADOPTED;
    if (nodes_is_self(&t->rt->nodes, m->from.node))
        return;
    /* Without the record, p could not detect the loss of the parent's node, so it must exit. */
    if (links_add(t, p, LINK_PARENT, m->from, 0, &l))
        process_end_orphan(t, p, t->rt->reasons[REASON_NOCONNECTION], shutdown_ms);
    else
        l->allowed_ms = shutdown_ms;
}

static void on_link_signal(struct thread *t, struct proc *p, struct msg *m)
{
    struct proc_link *l = NULL;
    int err = 0;
    if (m->kind == MSG_LINK)
        err = links_add(t, p, LINK_MUTUAL, m->from, 0, &l);
    else if (m->kind == MSG_MONITOR)
        err = links_add(t, p, LINK_MONITORED, m->from, m->ref, &l);
    else if (m->kind == MSG_UNLINK)
        l = links_find(p, LINK_MUTUAL, m->from, 0);
    else
        l = links_find(p, LINK_MONITORED, m->from, m->ref);
    if (err) { /* out of memory: treat this process as unreachable */
        process_bounce_with(t, m, ERR_NOCONNECTION);
        return;
    }
    if (m->kind == MSG_MONITOR && m->attempt && pid_is_none(p->parent))
        set_parent(t, p, m);
    if (l && (m->kind == MSG_UNLINK || m->kind == MSG_DEMONITOR))
        links_drop(p, l);
    msg_free(m);
}

bool process_leaves(struct proc *p, const struct msg *m)
{
    bool leaves = m->exit_how == EXIT_NODE_LOST && !(m->flags & MSG_WIRE) && !(p->flags & PROC_EXITING);
    if (leaves)
        p->exit_how = EXIT_NODE_LOST;
    return leaves;
}

static void on_parent_exit(struct thread *t, struct proc *p, struct msg *m)
{
    struct blob *reason = m->blob ? blob_ref(m->blob) : blob_new(m->data, m->len);
    bool leaves = process_leaves(p, m);
    const struct proc_link *l = leaves ? links_find(p, LINK_PARENT, p->parent, 0) : NULL;
    uint64_t allowed_ms = l ? l->allowed_ms : m->ref;
    /* A node that leaves gracefully lets its behaviours reply to the calls that they have received. */
    if (leaves && reason && (p->flags & PROC_STARTED) && !(p->flags & PROC_PLAIN))
        process_stop_orphan(t, p, reason, allowed_ms);
    else
        process_end_orphan(t, p, reason ? reason : t->rt->reasons[REASON_KILLED], allowed_ms);
    dependent_hurry(t, p);
    blob_unref(reason);
}

static void reply_info(struct thread *t, struct proc *p, struct msg *m)
{
    struct buf buf;
    buf_init(&buf);
    /* A killed process is reported as gone even before its exit is complete. */
    int err = p->flags & PROC_NO_TERMINATE ? ERR_NOPROC : process_info(t, p, &buf);
    if (!err)
        err = proc_send_reply(t, p->pid, m->from, m->ref, buf.data, buf.len);
    if (err)
        proc_send_error(t, p->pid, m->from, m->ref, err, NULL);
    buf_fini(&buf);
    msg_free(m);
}

bool process_deliver_signal(struct thread *t, struct proc *p, struct msg *m)
{
    switch (m->kind) {
    case MSG_LINK:
    case MSG_UNLINK:
    case MSG_MONITOR:
    case MSG_DEMONITOR:
        on_link_signal(t, p, m);
        return true;
    case MSG_CALL_ENDED:
        on_call_ended(t, p, m);
        return true;
    case MSG_GET_INFO:
        reply_info(t, p, m);
        return true;
    case MSG_KILL:
        process_begin_exit(t, p, t->rt->reasons[REASON_KILLED], PROC_NO_TERMINATE);
        dependent_kill_all(t, p);
        msg_free(m);
        return true;
    case MSG_DEPENDENT:
        dependent_on_message(t, p, m);
        msg_free(m);
        return true;
    default:
        return false;
    }
}

void process_deliver(struct thread *t, struct proc *p, struct msg *m)
{
    if (p->kind->deliver) {
        p->kind->deliver(t, p, m);
        return;
    }
    if ((p->flags & PROC_TERMINATING) && fails_in_terminate(m)) {
        slot_give_back(p->slot, m);
        process_bounce(t, m);
        return;
    }
    if (m->kind <= MSG_INFO) {
        process_mail(t, p, m);
        return;
    }
    if (m->kind == MSG_REPLY) {
        if (p->kind->takes_replies)
            mail_reply(t, p, m);
        else
            process_on_reply(t, p, m);
        return;
    }
    if ((relay_is_active(p) && relay_forward(t, p, m)) || process_deliver_signal(t, p, m))
        return;
    switch (m->kind) {
    case MSG_EXIT:
        on_linked_exit(t, p, m);
        break;
    case MSG_DOWN:
        on_down(t, p, m);
        break;
    case MSG_STOP:
        on_stop(t, p, m);
        break;
    case MSG_PARENT_EXIT:
        on_parent_exit(t, p, m);
        msg_free(m);
        break;
    case MSG_REQUEST:
        on_request(t, p, m);
        break;
    case MSG_NOTICE:
        on_notice(t, p, m);
        break;
    case MSG_SPAWN: /* the slot is already in use, so this SPAWN is invalid */
    case MSG_NODE_LOST:
        msg_free(m);
        break;
    default:
        process_mail(t, p, m);
    }
}

/* --- dozor.info --- */

static const char *status_of(const struct proc *p)
{
    if (p->flags & PROC_EXITING)
        return "stopping";
    if (p->role & ROLE_PAUSED)
        return "paused";
    if (!(p->flags & PROC_STARTED))
        return "starting";
    static const char *const names[] = {
        [PROC_IDLE] = "idle",       [PROC_READY] = "ready",    [PROC_RUNNING] = "running",
        [PROC_WAITING] = "waiting", [PROC_ENDED] = "stopping",
    };
    return names[p->state];
}

static void build_others(struct build *b, const struct nodes *nodes, const struct proc *p,
                         enum link_kind kind, uint32_t count)
{
    build_array(b, count);
    if (!p->links)
        return;
    list_each(&p->links->all, it)
    {
        const struct proc_link *l = list_entry(it, struct proc_link, all);
        if (l->kind == kind)
            build_pid_of(b, nodes, l->other);
    }
}

static void build_name(struct build *b, struct rt *rt, const struct proc *p)
{
    char name[NAME_BYTES_MAX + 1];
    build_key(b, "name");
    build_cstring(b, names_find_by_pid(&rt->names, p->pid, name) ? name : NULL);
}

int process_info(struct thread *t, struct proc *p, struct buf *out)
{
    struct rt *rt = t->rt;
    struct build b;
    const char *behavior = NULL;
    size_t memory = sizeof *p + sizeof *p->slot;
    p->kind->describe(t, p, &behavior, &memory);
    build_init(&b, out);
    bool system = p->flags & PROC_SYSTEM; /* system processes have no worker */
    build_map(&b, system ? 15 : 17);
    if (!system) {
        build_kint(&b, "worker", t->index);
        build_kint(&b, "worker_memory_bytes",
                   (int64_t)atomic_load_explicit(&t->lua_bytes, memory_order_relaxed));
    }
    build_kstring(&b, "behavior", behavior);
    build_name(&b, rt, p);
    build_kpid(&b, "pid", &rt->nodes, p->pid);
    build_key(&b, "global"); /* only a flag; the registry has the name itself */
    build_bool(&b, system || (p->flags & PROC_GLOBAL));
    build_kstring(&b, "node_id", nodes_self_id(&rt->nodes));
    build_kstring(&b, "status", status_of(p));
    build_kint(&b, "mailbox", table_messages(p->slot));
    build_kint(&b, "mailbox_bytes", (int64_t)table_bytes(p->slot));
    build_kint(&b, "memory_bytes", (int64_t)memory);
    build_kint(&b, "handled", p->handled);
    build_key(&b, "links");
    build_others(&b, &rt->nodes, p, LINK_MUTUAL, p->links ? p->links->link_count : 0);
    build_key(&b, "monitors");
    build_others(&b, &rt->nodes, p, LINK_MONITORS, p->links ? p->links->monitor_count : 0);
    build_kpid(&b, "supervisor", &rt->nodes, p->parent);
    build_kpid(&b, "spawner", &rt->nodes, links_spawner(p)); /* only for inspect/outdated.lua */
    build_kint(&b, "started_at", (int64_t)p->started_ms);
    return build_done(&b);
}

void process_describe_child(const struct nodes *nodes, const struct proc *p, char parent[PID_TEXT_MAX],
                            char attempt[12])
{
    parent[0] = attempt[0] = '\0';
    if (!pid_is_none(p->parent))
        pid_format(nodes, p->parent, parent);
    if (p->attempt)
        snprintf(attempt, 12, "%u", p->attempt - 1u);
}
