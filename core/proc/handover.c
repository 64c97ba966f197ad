#include "proc/handover.h"

#include "base/alloc.h"
#include "base/err.h"
#include "proc/request.h"
#include "proc/send.h"

enum handover_state { HANDOVER_SERVING, HANDOVER_HOLDING, HANDOVER_READY };

struct handover {
    enum handover_state state;
    struct mailbox aside;     /* in order of arrival, and older than the messages in the mailbox */
    const struct msg *marker; /* in the mailbox, after the messages that came before the handover; or NULL */
    struct pid requester;     /* waits for the reply; or PID_NONE */
    uint64_t ref;
};

static void reply_true(struct thread *t, const struct proc *p, struct pid to, uint64_t ref)
{
    static const uint8_t yes[] = {0xc3};
    proc_send_small_reply(t, p->pid, to, ref, yes, sizeof yes);
}

static void answer_requester(struct thread *t, struct proc *p)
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

static bool must_handle(const struct proc *p, const struct msg *m)
{
    const struct handover *h = p->handover;
    if (m->kind == MSG_STOP)
        return true;
    if (h->state == HANDOVER_READY)
        return false;
    if (msg_is_addressed(m))
        return h->state == HANDOVER_SERVING && p->calls.count > 0;
    return h->marker || p->calls.count > 0;
}

void handover_sift(struct thread *t, struct proc *p)
{
    struct handover *h = p->handover;
    struct msg *m;
    if (p->flags & PROC_STOP_MAILED && h->state == HANDOVER_SERVING)
        h->state = HANDOVER_HOLDING;
    if (h->state == HANDOVER_SERVING && p->calls.count > 0)
        restore(p);
    while ((m = mailbox_peek(&p->mail)) != NULL) {
        if (m == h->marker) {
            h->marker = NULL;
            msg_free(mailbox_pop(&p->mail));
        } else if (must_handle(p, m)) {
            return;
        } else {
            mailbox_push(&h->aside, mailbox_pop(&p->mail)); /* it keeps its room in the mailbox */
        }
    }
    if (p->calls.count > 0)
        return;
    h->state = HANDOVER_READY;
    answer_requester(t, p);
}

void handover_end(struct thread *t, struct proc *p)
{
    restore(p);
    answer_requester(t, p);
    mem_free(p->handover);
    p->handover = NULL;
    p->role &= (uint8_t)~ROLE_LEAVING;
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
    marker->code = REQ_HAND_OVER;
    mailbox_push(&p->mail, marker);
    mailbox_init(&h->aside);
    h->marker = marker;
    p->handover = h;
    p->role |= ROLE_LEAVING;
    return OK;
}

static int take_request(struct thread *t, struct proc *p, const struct msg *m)
{
    bool holds = reason_is(m->data, m->len, "hold");
    bool cancels = reason_is(m->data, m->len, "cancel");
    if (!holds && !cancels && !reason_is(m->data, m->len, "serve"))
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
    if (h->state != HANDOVER_READY)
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
