#include "serve/pipeline.h"

#include <limits.h>
#include <netinet/tcp.h>
#include <string.h>
#include <sys/socket.h>
#include "base/alloc.h"
#include "base/err.h"
#include "proc/send.h"
#include "proc/tracer.h"
#include "serve/connection_log.h"
#include "serve/output.h"
#include "serve/pushes.h"
#include "serve/timeouts.h"
#include "serve/upload.h"

#define KEEPALIVE_S 60u
#define REPLY_BYTES 512u   /* initial size of the output buffer */
#define TAKEN_BYTES 16384u /* a buffer of at least this size becomes the message without being copied */

/* --- requests --- */

static struct msg *new_call(struct thread *t, struct buf *block)
{
    size_t len = block->len - VALUE_OFFSET;
    if (len >= TAKEN_BYTES) {
        /* Shrink the buffer to fit, because the message takes over the buffer's memory, and the limits on the
         * size of messages do not count unused capacity. */
        uint8_t *fitted = mem_realloc(block->data, block->len);
        block->data = fitted ? fitted : block->data;
        return msg_new_within(MSG_CALL, block, block->data + VALUE_OFFSET, len);
    }
    if (len > MSG_SMALL_ROOM)
        return msg_new_copy(MSG_CALL, block->data + VALUE_OFFSET, len);

    struct msg *m = thread_new_message(t, MSG_CALL);
    if (m) {
        memcpy(m->bytes, block->data + VALUE_OFFSET, len);
        m->len = (uint32_t)len;
    }
    return m;
}

/* Returns the trace context of an HTTP request or a WebSocket message, and times the request. */
static struct trace *begin_request(struct connection *c, const struct parsed *parsed)
{
    struct thread *t = thread_of(c);
    const struct serve_options *o = c->options;
    if (o->framing != FRAMING_HTTP || o->internal)
        return NULL;

    struct trace *trace = tracer_begin_request(t, parsed->parent, o->trusts_trace_context);
    if (!o->requests)
        return trace;

    struct timing request = {.number = c->call_count, .series = o->unrouted, .method = parsed->method};
    request.began_ns = env_now_ns(t->rt->env);
    if (tracer_records(t->rt, trace))
        request.span =
            span_begin(trace, parsed->parent ? parsed->parent->span_id : 0, SPAN_SERVER, request.began_ns);
    timing_begin(&c->timings, t, c->reply_count + 1, &request);
    return trace;
}

/* Sends a request to the handler. If that fails, the error becomes the reply. */
static void send_call(struct connection *c, struct buf *block, const struct parsed *parsed,
                      struct trace **take_trace)
{
    struct thread *t = thread_of(c);
    struct pid self = c->proc.pid;
    uint64_t ref = c->call_count << NUMBER_SHIFT | parsed->flags;

    if (parsed->limit)
        connection_log_limit(c, TOPIC_MESSAGE_SIZE, parsed->limit);
    if (parsed->err) {
        proc_send_error(t, self, self, ref, parsed->err, parsed->why);
        return;
    }
    if (parsed->is_reply) {
        proc_send_small_reply(t, self, self, ref, block->data + VALUE_OFFSET, block->len - VALUE_OFFSET);
        return;
    }

    struct msg *m = new_call(t, block);
    if (!m) {
        enter_phase(c, PHASE_CUT);
        return;
    }

    m->from = self;
    m->to = c->handler;
    m->ref = ref;
    m->trace = *take_trace;
    *take_trace = NULL;

    int err = pid_is_none(c->handler) ? ERR_NOPROC : proc_send(t, &m);
    if (err) {
        msg_free(m);
        proc_send_error(t, self, self, ref, err, NULL);
    }
}

static void push_unanswered(struct connection *c, size_t bytes)
{
    struct unanswered *u = &c->unanswered;
    if (has_pending_calls(c) && buf_append(&u->older, &u->newest, sizeof u->newest))
        enter_phase(c, PHASE_CUT);

    u->newest = bytes;
    u->bytes += bytes;
}

static void pop_unanswered(struct unanswered *u)
{
    size_t oldest = u->bytes;
    if (u->older.len > 0) {
        memcpy(&oldest, u->older.data, sizeof oldest);
        buf_consume(&u->older, sizeof oldest);
    }
    u->bytes -= oldest;
}

void pipeline_call(struct connection *c, struct buf *block, const struct parsed *parsed)
{
    push_unanswered(c, block ? block->len - VALUE_OFFSET : 0);
    c->call_count++;

    struct trace *trace = begin_request(c, parsed);
    send_call(c, block, parsed, &trace);
    trace_unref(trace);
}

/* --- replies --- */

/* TCP sends no keepalives while data is unacknowledged, and by default would retransmit a heartbeat to a dead
 * client for 15 minutes. */
static void limit_retransmissions(struct connection *c)
{
    uint64_t ms = c->options->write_timeout_ms;
    int fd, limit_ms = ms < INT_MAX ? (int)ms : 0; /* 0: the system's default */
    if (uv_fileno((uv_handle_t *)&c->tcp, &fd) == 0)
        (void)setsockopt(fd, IPPROTO_TCP, TCP_USER_TIMEOUT, &limit_ms, sizeof limit_ms);
}

/* A streamed response is the last one on its connection. The stream has no idle timeout, so TCP keepalives
 * are used to detect a dead client. */
static void begin_streaming(struct connection *c)
{
    enter_phase(c, PHASE_REPLYING);
    (void)uv_tcp_keepalive(&c->tcp, 1, KEEPALIVE_S);
    if (sends_heartbeats(c)) {
        limit_retransmissions(c);
        timeouts_arm(c);
    }
}

static void write_reply(struct connection *c, struct msg *m)
{
    struct thread *t = thread_of(c);
    uint64_t ref = m->ref;
    c->reply_count++;
    pop_unanswered(&c->unanswered);
    c->active_ns = read_clock(c);

    if (c->phase < PHASE_CLOSING) {
        struct written written = {.accepts_tail = has_socket(c)};
        uint64_t now_s = c->options->framing == FRAMING_HTTP ? env_wall_ms(t->rt->env) / 1000 : 0;
        unsigned flags = (unsigned)m->ref & PARSED_FLAGS;
        if (is_draining(c) && c->phase == PHASE_REPLYING && !has_pending_calls(c) &&
            stream_can_announce_close(&c->stream, c->options))
            flags |= PARSED_LAST;
        if (has_upload(c) && !has_pending_calls(c) && !upload_finish(c))
            flags |= PARSED_LAST;

        int err = c->out.cap ? 0 : buf_reserve(&c->out, REPLY_BYTES);
        err = err ? err : stream_write(&c->stream, c->options, m, flags, now_s, &c->out, &written);

        if (written.last && m->flags & MSG_FAILED && !pid_is_none(c->handler))
            c->ending = ENDING_FAILED;
        if (c->timings)
            timing_end(c->timings, t, c->reply_count, written.status);
        if (written.status && is_streaming(c))
            begin_streaming(c);
        if (written.tail)
            output_add_tail(c, &m, &written);
        if (written.file_len)
            output_add_file(c, ref, written.file_len);
        output_after_writing(c, err, &written);
    }

    if (has_file_for(c, ref)) /* the reply has not used the file, for example because it is an error */
        output_close_attached(c);
    if (c->pushes)
        pushes_flush_early(c);
    thread_free_message(t, m);
}

/* Removes and returns the out-of-order reply that is now next in sequence, or returns NULL. */
static struct msg *take_next_reply(struct connection *c)
{
    for (struct msg *prev = NULL, *m = c->early; m; prev = m, m = msg_next(m)) {
        if (m->ref >> NUMBER_SHIFT != c->reply_count + 1)
            continue;

        if (prev)
            msg_set_next(prev, msg_next(m));
        else
            c->early = msg_next(m);
        return m;
    }
    return NULL;
}

void pipeline_on_reply(struct thread *t, struct connection *c, struct msg *m)
{
    uint64_t number = m->ref >> NUMBER_SHIFT;
    process_end_call(t, c->proc.pid, c->handler, m->ref, m->from);

    if (number <= c->reply_count || number > c->call_count) {
        msg_free(m);
    } else if (number != c->reply_count + 1) {
        msg_set_next(m, c->early);
        c->early = m;
    } else {
        while (m) {
            write_reply(c, m);
            m = take_next_reply(c);
        }
    }
}
