#include "serve/output.h"

#include "base/alloc.h"
#include "base/err.h"
#include "proc/send.h"
#include "serve/connection_log.h"
#include "serve/timeouts.h"

static_assert(sizeof(uv_buf_t) == sizeof(struct iovec), "libuv documents that the two types can be cast");

static void on_sent(uv_write_t *request, int status)
{
    struct connection *c = request->handle->data;
    bool is_closing = uv_is_closing((uv_handle_t *)&c->tcp);

    /* With TLS, the request has written only one record, and is reused for the next. */
    if (!is_closing && !status && c->tls && (status = tls_socket_continue(c->tls, request, on_sent)) > 0) {
        c->unread = count_unsent(c);
        c->sent_ns = read_clock(c);
        return;
    }

    mem_free(request);
    if (is_closing)
        return;

    sendq_release_pinned(&c->sendq);
    c->sending = NULL;
    c->active_ns = read_clock(c);

    if (is_draining(c) && c->phase == PHASE_OPEN)
        c->may_send_more = true; /* the client takes the connection to be kept alive */
    if (is_draining(c))
        timeouts_arm(c); /* the timer was set for the write's timeout, and GRACE_MS is shorter */
    if (status)
        enter_phase(c, PHASE_CUT);
    wake(c);
}

/* Writes as much as the socket accepts without waiting, and returns the number of bytes. */
static size_t send_now(struct connection *c, const uv_buf_t *buffers, size_t count)
{
    /* The TLS layer may hold the first record of output that has been dropped, and cannot continue with other
     * bytes. */
    if (c->tls && c->phase == PHASE_CUT)
        return 0;

    ssize_t sent = c->tls ? tls_socket_try_write(c->tls, buffers, count)
                          : uv_try_write((uv_stream_t *)&c->tcp, buffers, (unsigned)count);
    if (sent < 0 && sent != UV_EAGAIN)
        enter_phase(c, PHASE_CUT);
    return sent > 0 ? (size_t)sent : 0;
}

/* Returns a new array of the queue's waiting parts. Closes the connection if there is no memory for it. */
static uv_buf_t *list_waiting(struct connection *c)
{
    void *buffers = mem_zalloc(c->sendq.waiting_count, sizeof(uv_buf_t));
    if (buffers)
        sendq_list_waiting(&c->sendq, buffers);
    else
        enter_phase(c, PHASE_CUT);
    return buffers;
}

static void send_waiting_now(struct connection *c)
{
    uv_buf_t *buffers = list_waiting(c);
    if (buffers)
        sendq_consume(&c->sendq, send_now(c, buffers, c->sendq.waiting_count));
    mem_free(buffers);
}

/* Begins an asynchronous write, which copies the array, but not the bytes. Returns false if that fails. */
static bool send_later(struct connection *c, const uv_buf_t *buffers, size_t count)
{
    uv_write_t *request = mem_zalloc(1, sizeof *request);
    int err = UV_ENOMEM;
    if (request && c->tls)
        err = tls_socket_write(c->tls, request, buffers, count, on_sent);
    else if (request)
        err = uv_write(request, (uv_stream_t *)&c->tcp, buffers, (unsigned)count, on_sent);

    if (err) {
        mem_free(request);
        enter_phase(c, PHASE_CUT);
        return false;
    }

    c->sending = request;
    c->sent_ns = read_clock(c);
    c->unread = count_unsent(c);
    timeouts_arm(c);
    return true;
}

static void send_waiting_later(struct connection *c)
{
    uv_buf_t *buffers = list_waiting(c);
    if (buffers && send_later(c, buffers, c->sendq.waiting_count))
        sendq_pin(&c->sendq);
    mem_free(buffers);
}

void output_drop_waiting(struct connection *c)
{
    sendq_consume(&c->sendq, c->sendq.waiting_bytes);
}

/* Starts to write the queue, unless a write is in progress. The server's total is checked only if the queue
 * has grown, and only for the output that the socket does not accept now. */
static void send_waiting(struct connection *c, bool has_grown)
{
    if (!c->sending)
        send_waiting_now(c);

    if (has_grown && c->phase != PHASE_CUT && sendq_exceeds_share(&c->sendq)) {
        connection_log_limit(c, TOPIC_UNSENT_TOTAL,
                             "the unsent output of all connections exceeds max_unsent_total_bytes");
        enter_phase(c, PHASE_CUT);
    }

    if (c->phase != PHASE_CUT && !c->sending && c->sendq.waiting_bytes > 0)
        send_waiting_later(c);
    if (c->phase == PHASE_CUT)
        output_drop_waiting(c);
}

/* Sends the output to the process that replaces the socket. */
static void send_to_client(struct connection *c)
{
    for (size_t at = 0; at < c->out.len && c->phase != PHASE_CUT; at += READ_BYTES) {
        struct build b = BUILD_EMPTY;
        build_string(&b, (const char *)c->out.data + at,
                     c->out.len - at < READ_BYTES ? c->out.len - at : READ_BYTES);
        struct msg *m = msg_from_build(MSG_SEND, &b);
        if (m) {
            m->from = c->proc.pid;
            m->to = c->client;
        }

        if (!m || proc_send(thread_of(c), &m))
            enter_phase(c, PHASE_CUT);
        msg_free(m);
    }

    buf_fini(&c->out);
}

void output_send(struct connection *c)
{
    if (!has_socket(c)) {
        send_to_client(c);
        return;
    }

    bool has_grown = c->has_new_tail;
    c->has_new_tail = false;
    if (c->out.len > 0) {
        uv_buf_t all = {.base = (char *)c->out.data, .len = c->out.len};
        size_t sent = sendq_is_empty(&c->sendq) ? send_now(c, &all, 1) : 0;
        has_grown |= sent < all.len;
        if (sendq_add(&c->sendq, &c->out, sent))
            enter_phase(c, PHASE_CUT);
    }

    if (c->sendq.waiting_count > 0)
        send_waiting(c, has_grown);
}

void output_add_tail(struct connection *c, struct msg **take, const struct written *written)
{
    uv_buf_t both[] = {{.base = (char *)c->out.data, .len = c->out.len},
                       {.base = (char *)(uintptr_t)written->tail, .len = written->tail_len}};
    size_t sent = sendq_is_empty(&c->sendq) ? send_now(c, both, 2) : 0;
    size_t sent_of_tail = sent > c->out.len ? sent - c->out.len : 0;

    c->has_new_tail |= sent_of_tail < written->tail_len;
    if (sendq_add(&c->sendq, &c->out, sent - sent_of_tail) ||
        sendq_add_tail(&c->sendq, take, written->tail, written->tail_len, sent_of_tail))
        enter_phase(c, PHASE_CUT);
}

void output_send_tls_messages(struct connection *c)
{
    tls_socket_note_turn(c->tls);
    if (tls_socket_is_evicted(c->tls)) {
        connection_log_limit(c, TOPIC_HANDSHAKES,
                             "the client's TLS handshake has stalled while other clients wait");
        enter_phase(c, PHASE_CUT);
    }
    if (c->sending || c->phase == PHASE_CUT)
        return;

    if (c->phase == PHASE_CLOSING && c->ending != ENDING_FAILED)
        tls_socket_close(c->tls);
    if (!tls_socket_flush(c->tls))
        (void)send_later(c, NULL, 0);
}

/* max_unsent_bytes does not apply to the write in progress, so a single reply may be larger than the
 * limit. */
static bool has_too_much_output(const struct connection *c)
{
    return c->sendq.waiting_bytes + c->out.len > c->options->max_unsent_bytes;
}

static const char *reason_of(int err)
{
    if (err == ERR_EXIST)
        return "a table has two keys that are the same in JSON, such as 1 and \"1\"";
    return err == ERR_ARGUMENT ? "the reply has an invalid status, header or close code" : err_text(err);
}

void output_check(struct connection *c, int err)
{
    /* Output usually collects in `out` until the end of the turn. While a write is in progress, new output is
     * queued at once, so that it counts towards the server's total. The limits apply only to the output that
     * cannot be sent now. */
    if (!err && (c->sending || has_too_much_output(c)))
        output_send(c);
    if (has_too_much_output(c)) {
        connection_log_limit(c, TOPIC_UNSENT, "the connection's unsent output exceeds max_unsent_bytes");
        enter_phase(c, PHASE_CUT);
    }

    if (!err)
        return;
    enter_phase(c, PHASE_CUT);
    log_error(thread_of(c)->rt->log, "cannot write the reply; closing the connection", "server",
              c->options->address, "why", reason_of(err), NULL);
}

void output_close(struct connection *c)
{
    if (c->phase < PHASE_CLOSING)
        output_check(c, stream_end(&c->stream, c->ending, &c->out));
    enter_phase(c, PHASE_CLOSING);
}

void output_after_writing(struct connection *c, int err, const struct written *written)
{
    output_check(c, err);
    if (written->warning)
        connection_log_mistake(c, written->status ? TOPIC_RESPONSE : TOPIC_TEXT, written->warning);
    if (written->last)
        output_close(c);
}
