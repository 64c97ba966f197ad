#include "proc/handover.h"

#include "base/alloc.h"
#include "base/err.h"
#include "proc/deadline.h"
#include "proc/delay.h"
#include "proc/request.h"
#include "proc/send.h"
#include "term/read.h"

enum handover_state { HANDOVER_SERVING, HANDOVER_HOLDING, HANDOVER_READY, HANDOVER_STOPPING };

struct handover {
    enum handover_state state;
    struct mailbox aside;     /* in order of arrival; all are older than the messages in the mailbox */
    const struct msg *marker; /* queued after the messages that arrived before the handover; or NULL */
    struct pid requester;     /* the process that waits for the reply, or PID_NONE */
    uint64_t ref;
    uint64_t group;     /* the `parent` of the slots at the top of the moving group; 0 if there is no group */
    struct ref urgent;  /* the call of a group member that is handled next; the ref is 0 if there is none */
    uint32_t gone_node; /* the most recent sender's node that was found to be disconnected */
};

static void reply_true(struct thread *t, const struct proc *p, struct pid to, uint64_t ref)
{
    static const uint8_t yes[] = {0xc3};
    proc_send_small_reply(t, p->pid, to, ref, yes, sizeof yes);
}

static void reply_to_requester(struct thread *t, struct proc *p)
{
    struct handover *h = p->handover;
    struct pid requester = h->requester;
    h->requester = PID_NONE;
    reply_true(t, p, requester, h->ref);
}

static void restore(struct proc *p)
{
    struct mailbox *aside = &p->handover->aside;
    if (!aside->head)
        return;
    msg_set_next(aside->tail, p->mail.head);
    if (!p->mail.head)
        p->mail.tail = aside->tail;
    p->mail.head = aside->head;
    mailbox_init(aside);
}

/* True for a cast to the address that cannot be returned, because its sender's node is gone. */
static bool is_orphan(const struct rt *rt, const struct msg *m)
{
    return msg_is_addressed(m) && m->kind != MSG_CALL && !nodes_is_connected(&rt->nodes, m->from.node);
}

static bool is_call_of_member(const struct rt *rt, const struct handover *h, const struct msg *m)
{
    return m->kind == MSG_CALL && h->group && nodes_is_self(&rt->nodes, m->from.node) &&
           table_is_below(&rt->table, m->from, h->group);
}

static bool is_sent_by(const struct msg *m, struct pid pid)
{
    return m->from.node == pid.node && table_key(m->from) == table_key(pid);
}

/* True if the process has a pending call that would fail if it exited now. */
static bool owes_reply(const struct proc *p)
{
    const struct msg *m = calls_next(&p->calls, NULL);
    while (m && m->kind == MSG_CALL && m->activation == ACTIVATION_REPEATABLE)
        m = calls_next(&p->calls, m);
    return m != NULL;
}

static bool must_handle(const struct rt *rt, const struct proc *p, const struct msg *m, bool is_busy)
{
    const struct handover *h = p->handover;
    if (m->kind == MSG_STOP || is_orphan(rt, m) || is_call_of_member(rt, h, m))
        return true;
    /* Messages that the group member sent before its call must be handled first. A cast to the address does
     * not identify its sender, so any such cast may be one of them. */
    if (h->urgent.num && m->kind != MSG_CALL && (msg_is_addressed(m) || is_sent_by(m, h->urgent.owner)))
        return true;
    if (h->state == HANDOVER_READY)
        return false;
    if (msg_is_addressed(m))
        return h->state == HANDOVER_SERVING && is_busy;
    if (h->state == HANDOVER_STOPPING && (m->kind == MSG_CALL || m->kind == MSG_CAST))
        return true;
    return h->marker || is_busy;
}

/* Returns true if earlier messages of the same sender may have been set aside, and must be handled first. */
static bool needs_earlier_messages(const struct rt *rt, struct handover *h, const struct msg *m)
{
    if (is_orphan(rt, m) && m->from.node != h->gone_node) {
        h->gone_node = m->from.node;
        return true;
    }
    if (!is_call_of_member(rt, h, m))
        return false;
    bool is_new = m->ref != h->urgent.num;
    h->urgent = (struct ref){m->from, is_new ? m->ref : 0};
    return is_new;
}

void handover_sift(struct thread *t, struct proc *p)
{
    struct handover *h = p->handover;
    struct msg *m;
    if (p->flags & PROC_STOP_MAILED && h->state != HANDOVER_STOPPING) {
        h->state = HANDOVER_STOPPING;
        restore(p);
    }
    bool is_settled = h->state == HANDOVER_READY && pid_is_none(h->requester);
    bool is_busy = !is_settled && owes_reply(p);
    if (h->state == HANDOVER_SERVING && is_busy)
        restore(p);
    while ((m = mailbox_peek(&p->mail)) != NULL) {
        if (m == h->marker) {
            h->marker = NULL;
            msg_free(mailbox_pop(&p->mail));
        } else if (needs_earlier_messages(t->rt, h, m)) {
            restore(p);
        } else if (must_handle(t->rt, p, m, is_busy)) {
            return;
        } else {
            mailbox_push(&h->aside, mailbox_pop(&p->mail)); /* the message keeps its reserved room */
        }
    }
    h->urgent.num = 0;
    if (is_busy)
        return;
    h->state = HANDOVER_READY;
    reply_to_requester(t, p);
}

void handover_end(struct thread *t, struct proc *p)
{
    restore(p);
    deadline_excuse(p);
    reply_to_requester(t, p);
    mem_free(p->handover);
    p->handover = NULL;
    p->role &= (uint8_t)~ROLE_LEAVING;
}

void handover_expire(struct thread *t, struct proc *p, uint64_t ref)
{
    if (!p->handover || p->handover->ref != ref || (p->flags & (PROC_STOP_MAILED | PROC_EXITING)))
        return;
    handover_end(t, p);
    if (mailbox_peek(&p->mail))
        process_ready(t, p);
}

struct mailbox *handover_aside(const struct proc *p)
{
    return &p->handover->aside;
}

static int begin(struct proc *p)
{
    struct handover *h = mem_zalloc(1, sizeof *h);
    struct msg *marker = h ? msg_new(MSG_NOTICE, 0) : NULL;
    if (!marker) {
        mem_free(h);
        return ERR_NOMEM;
    }
    marker->operation = REQ_HAND_OVER;
    mailbox_push(&p->mail, marker);
    mailbox_init(&h->aside);
    h->marker = marker;
    p->handover = h;
    p->role |= ROLE_LEAVING;
    return OK;
}

static uint64_t read_group(const struct rt *rt, const struct msg *m)
{
    struct read r;
    struct pid root;
    if (!read_find(m->data, m->len, "root", &r))
        return 0;
    bool is_here = read_pid_of(&r, &rt->nodes, &root) == OK && nodes_is_self(&rt->nodes, root.node);
    return is_here ? table_key(root) : PARENT_REMOTE;
}

static int take_request(struct thread *t, struct proc *p, const struct msg *m)
{
    bool holds = read_field_is(m->data, m->len, "mode", "hold");
    bool cancels = read_field_is(m->data, m->len, "mode", "cancel");
    if (!holds && !cancels && !read_field_is(m->data, m->len, "mode", "serve"))
        return ERR_ARGUMENT;
    if (cancels || (p->flags & (PROC_PLAIN | PROC_EXITING))) {
        if (p->handover)
            handover_end(t, p);
        reply_true(t, p, m->from, m->ref);
        return OK;
    }
    if (!p->handover && begin(p))
        return ERR_NOMEM;
    struct handover *h = p->handover;
    h->requester = m->from;
    h->ref = m->ref;
    h->group = read_group(t->rt, m);
    int64_t limit_ms;
    if (read_find_int(m->data, m->len, "limit_ms", &limit_ms) && limit_ms >= 0)
        delay_notice(t, p->pid, REQ_END_HANDOVER, m->ref, (uint64_t)limit_ms);
    if (h->state == HANDOVER_SERVING || h->state == HANDOVER_HOLDING)
        h->state = holds ? HANDOVER_HOLDING : HANDOVER_SERVING;
    return OK;
}

void handover_request(struct thread *t, struct proc *p, struct msg *m)
{
    int err = take_request(t, p, m);
    if (err)
        proc_send_error(t, p->pid, m->from, m->ref, err, NULL);
    msg_free(m);
    if (p->handover && p->state == PROC_IDLE)
        handover_sift(t, p);
    if (mailbox_peek(&p->mail))
        process_ready(t, p);
}
