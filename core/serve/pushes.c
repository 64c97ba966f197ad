#include "serve/pushes.h"

#include "base/alloc.h"
#include "base/err.h"
#include "proc/send.h"
#include "serve/connection_log.h"
#include "serve/output.h"

/* Casts and calls that cannot be completed yet. */
struct pushes {
    struct mailbox early; /* waiting for a pending HTTP response to open a stream */
    size_t early_bytes;
    struct mailbox calls; /* already written; they get their replies once the output is sent */
};

static struct pushes *pushes_of(struct connection *c)
{
    if (!c->pushes) {
        c->pushes = zalloc_must(1, sizeof *c->pushes);
        mailbox_init(&c->pushes->early);
        mailbox_init(&c->pushes->calls);
    }
    return c->pushes;
}

static void refuse_push(struct connection *c, struct msg *m)
{
    if (m->kind == MSG_CALL)
        proc_send_error(thread_of(c), c->proc.pid, m->from, m->ref, ERR_CLOSED,
                        "the connection is closed for writing");
    msg_free(m);
}

static void hold_push(struct connection *c, struct msg *m)
{
    struct pushes *p = pushes_of(c);
    mailbox_push(&p->early, m);
    p->early_bytes += sizeof *m + m->len;

    if (p->early_bytes <= c->options->max_unsent_bytes)
        return;
    connection_log_limit(c, TOPIC_UNSENT, "the casts queued before the response exceed max_unsent_bytes");
    enter_phase(c, PHASE_CUT);
}

static void write_push(struct connection *c, const struct msg *m)
{
    struct written written = {0};
    size_t from = c->out.len;
    int err = stream_push(&c->stream, c->options, m->data, m->len, &c->out, &written);

    if (has_socket(c))
        sendq_mark_push(&c->sendq, from, c->out.len);
    output_after_writing(c, err, &written);
}

void pushes_add(struct connection *c, struct msg *m)
{
    if (c->phase >= PHASE_CLOSING) {
        refuse_push(c, m);
    } else if (stream_can_push(&c->stream, c->options)) {
        write_push(c, m);
        if (m->kind == MSG_CALL)
            mailbox_push(&pushes_of(c)->calls, m);
        else
            msg_free(m);
    } else if (has_pending_calls(c)) {
        hold_push(c, m);
    } else {
        connection_log_mistake(c, TOPIC_STRAY_CAST,
                               "a cast to an HTTP connection was dropped: no stream or WebSocket is open");
        refuse_push(c, m);
    }
}

void pushes_flush_early(struct connection *c)
{
    struct msg *m;
    if (c->phase < PHASE_CLOSING && has_pending_calls(c) && !stream_can_push(&c->stream, c->options))
        return;

    c->pushes->early_bytes = 0;
    while ((m = mailbox_pop(&c->pushes->early)) != NULL)
        pushes_add(c, m);
}

void pushes_reply_to_calls(struct connection *c)
{
    struct msg *m;
    if (c->phase == PHASE_CUT || c->sending || c->out.len > 0)
        return;

    while ((m = mailbox_pop(&c->pushes->calls)) != NULL) {
        proc_send_small_reply(thread_of(c), c->proc.pid, m->from, m->ref, NULL, 0);
        msg_free(m);
    }
}

void pushes_drop(struct connection *c)
{
    struct msg *m;
    while (c->pushes && ((m = mailbox_pop(&c->pushes->calls)) || (m = mailbox_pop(&c->pushes->early))))
        refuse_push(c, m);
}
