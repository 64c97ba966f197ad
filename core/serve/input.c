#include "serve/input.h"

#include <stdio.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include "base/alloc.h"
#include "base/err.h"
#include "serve/connection_log.h"
#include "serve/handler.h"
#include "serve/output.h"
#include "serve/pipeline.h"
#include "serve/timeouts.h"
#include "serve/upload.h"

#define SMALL_INPUT       16384u /* input that a connection may always buffer, regardless of the total */
#define FIRST_VALUE_BYTES 256u   /* the initial room for a request's value */

/* Parses and dispatches one message, using `room` as scratch space. Returns the number of bytes consumed, or
 * 0 if the message is incomplete. */
static size_t parse_message(struct connection *c, const uint8_t *data, size_t len, struct buf *room)
{
    struct build value;
    struct parsed parsed;
    buf_clear(room);
    if (buf_reserve(room, VALUE_OFFSET + FIRST_VALUE_BYTES)) {
        enter_phase(c, PHASE_CUT);
        return 0;
    }

    room->len = VALUE_OFFSET;
    build_init(&value, room);

    bool whole = stream_read(&c->stream, c->options, data, len, &value, &parsed);
    struct trace *parent = parsed.parent;
    if (whole && build_done(&value)) {
        parsed = (struct parsed){.used = len, .flags = PARSED_LAST, .err = build_done(&value)};
        snprintf(parsed.why, sizeof parsed.why, "%s", err_text(parsed.err));
    }

    if (whole && !parsed.empty) {
        if (serves_one_request(c))
            parsed.flags |= PARSED_LAST;
        pipeline_call(c, room, &parsed);
    }
    trace_unref(parent);

    if (parsed.interim && (parsed.empty || !has_pending_calls(c))) {
        output_check(c, buf_append(&c->out, parsed.interim, parsed.interim_len));
        wake(c);
    }

    if (whole && is_draining(c))
        c->owed -= parsed.used < c->owed ? parsed.used : c->owed;
    if (whole && !has_upload(c) && (parsed.flags & PARSED_LAST || owes_nothing(c)))
        enter_phase(c, PHASE_REPLYING);
    return whole ? parsed.used : 0;
}

static bool may_call(const struct connection *c)
{
    return c->phase == PHASE_OPEN && c->call_count - c->reply_count < c->options->max_pending;
}

/* True if the next request must wait. A server that is short of memory handles only one request at a time on
 * each connection. */
static bool holds_back(const struct connection *c)
{
    return c->saves_memory && has_pending_calls(c);
}

/* Returns a set of enum http_handler. A router decodes a JSON body only after it has found a route, so other
 * requests cost it nothing. */
static uint8_t describe_handler(const struct connection *c)
{
    const struct slot *slot = rt_slot(thread_of(c)->rt, c->handler);
    /* acquire: pairs with the release in table_reserve. */
    bool is_here = slot && atomic_load_explicit(&slot->thread, memory_order_acquire) == thread_of(c)->index;
    const struct proc *p = is_here ? slot->proc : NULL;
    if (p && p->kind->decodes_json && p->kind->decodes_json(p))
        return HTTP_DECODES_JSON | (p->kind->takes_uploads(p) ? HTTP_TAKES_UPLOADS : 0);
    return c->handler_has_started || pid_is_none(c->handler) ? 0 : HTTP_IS_STARTING;
}

/* Passes complete messages to the handler while there is room. Returns the bytes used. */
static size_t parse_messages(struct connection *c, const uint8_t *data, size_t len)
{
    size_t at = 0, used = 1;
    if (has_upload(c)) /* also while the handler is to be replaced, which waits for the response */
        return upload_feed(c, data, len);

    if (c->replacement == REPLACEMENT_READY && may_call(c) && !(c->proc.flags & PROC_EXITING))
        handler_start(thread_of(c), c);
    if (c->replacement != REPLACEMENT_NONE)
        return 0;

    c->saves_memory = serve_must_save_memory(c->options, headroom_of(c));
    uint64_t calls_before = c->call_count;
    struct buf room;
    buf_init(&room);
    if (c->options->framing == FRAMING_HTTP && !(c->stream.handler & HTTP_DECODES_JSON))
        c->stream.handler = describe_handler(c);
    while (at < len && used > 0 && may_call(c) && !holds_back(c) && !has_upload(c)) {
        used = parse_message(c, data + at, len - at, &room);
        at += used;
    }
    if (at < len && has_upload(c))
        at += upload_feed(c, data + at, len - at);
    buf_fini(&room);

    /* The timeout of a WebSocket message keeps running through its fragments, and through the pings and pongs
     * between them. */
    if (c->call_count != calls_before || (at > 0 && !stream_has_fragments(&c->stream))) {
        c->active_ns = read_clock(c);
        c->ping_sent = false;
    }
    /* Input after the last accepted request is discarded. */
    return c->phase == PHASE_OPEN ? at : len;
}

/* Shrinks the input buffer after a large message, because input_count ignores unused capacity. */
static void shrink_input(struct connection *c)
{
    struct buf rest;
    buf_init(&rest);
    if (c->in.cap <= SMALL_INPUT || c->in.len > c->in.cap / 2 || buf_append(&rest, c->in.data, c->in.len))
        return;

    buf_fini(&c->in);
    c->in = rest;
}

void input_parse_buffered(struct connection *c)
{
    if (c->in.len == 0)
        return;

    size_t used = parse_messages(c, c->in.data, c->in.len);
    buf_consume(&c->in, used);
    if (c->in.len == 0) {
        buf_fini(&c->in);
    } else if (used > 0) {
        shrink_input(c);
        timeouts_arm(c);
    }
}

/* Sets a connection's flag to `value`, and updates `count`, the number of the server's connections that have
 * this flag set. */
static void set_counted(bool *flag, _Atomic uint32_t *count, bool value)
{
    if (value == *flag)
        return;

    *flag = value;
    /* relaxed: the count publishes no other data. */
    atomic_fetch_add_explicit(count, value ? 1 : UINT32_MAX, memory_order_relaxed);
}

/* Returns the number of unread bytes in the socket's receive buffer. */
static size_t count_arrived(const struct connection *c)
{
    int fd, count;
    bool is_known = uv_fileno((const uv_handle_t *)&c->tcp, &fd) == 0 && ioctl(fd, FIONREAD, &count) == 0;
    return is_known ? (size_t)count : 0;
}

static uint64_t set_share(struct connection *c, size_t bytes)
{
    uint64_t change = (uint64_t)bytes - c->input;
    c->input = bytes;
    /* relaxed: the sum publishes no other data. */
    return atomic_fetch_add_explicit(&c->options->input, change, memory_order_relaxed) + change;
}

void input_release(struct connection *c)
{
    set_share(c, 0);
    set_counted(&c->is_receiving, &c->options->receivers, false);
    set_counted(&c->was_read_from, &c->options->read_from, false);
}

/* Replies to the incomplete message with an error, and accepts no more requests. */
static void refuse_input(struct connection *c, enum serve_topic topic, const char *why)
{
    struct parsed parsed = {.flags = PARSED_LAST, .err = ERR_OVERLOADED, .why = "the server is overloaded"};
    connection_log_limit(c, topic, why);
    c->was_refused = true;
    if (!has_upload(c)) /* an upload's handler gets the error, and responds */
        pipeline_call(c, NULL, &parsed);
    enter_phase(c, PHASE_REPLYING);
}

void input_count(struct connection *c)
{
    size_t bytes = c->in.len + stream_buffered(&c->stream);
    size_t unanswered = c->unanswered.bytes > SMALL_INPUT ? c->unanswered.bytes : 0;
    if (bytes + unanswered == 0 && c->input == 0)
        return;

    bool grows = c->phase == PHASE_OPEN && bytes > c->buffered;
    c->buffered = bytes;
    uint64_t all = set_share(c, bytes + unanswered);

    /* `waiting` includes the input that holds_back leaves in the socket, because the kernel's buffers also
     * count towards the container's memory. After refuse_input, the buffered input is dropped, but the client
     * keeps sending. `is_receiving` therefore keeps its value until the connection is closed. */
    size_t waiting = bytes + (bytes > 0 && holds_back(c) ? count_arrived(c) : 0);
    if (!c->was_refused)
        set_counted(&c->is_receiving, &c->options->receivers, waiting > SHORT_READ_BYTES);

    if (grows && bytes > SMALL_INPUT && all + bytes > c->options->max_input_total_bytes)
        refuse_input(
            c, TOPIC_INPUT_TOTAL,
            "the incomplete and unanswered messages of all connections exceed max_input_total_bytes");
    else if (grows && c->is_receiving && serve_lacks_memory(c->options, headroom_of(c), waiting))
        refuse_input(c, TOPIC_MEMORY, "the node is short of memory for incomplete messages");

    /* A connection that accepts no more requests has no use for its buffered input. */
    if (c->phase == PHASE_OPEN)
        return;
    buf_fini(&c->in);
    stream_drop_input(&c->stream);
    set_share(c, unanswered);
}

static void on_input(struct connection *c, const uint8_t *data, size_t len)
{
    bool begins_message = !has_partial_message(c);

    /* If nothing is buffered, the bytes are parsed in place, and only the remainder is copied. */
    bool had_some = c->in.len > 0;
    size_t used = had_some ? 0 : parse_messages(c, data, len);
    if (used < len && buf_append(&c->in, data + used, len - used))
        enter_phase(c, PHASE_CUT);

    if (had_some) {
        input_parse_buffered(c);
    } else if (begins_message && has_partial_message(c)) {
        c->active_ns = read_clock(c); /* the first byte of a message */
        timeouts_arm(c);
    }

    input_count(c);
}

/* Appends the plaintext of TLS records to `plain`. The handler starts when the handshake has finished, so no
 * Lua code runs for a client that lacks a required certificate. */
static void decrypt(struct connection *c, const uint8_t *data, size_t len, struct buf *plain)
{
    char why[TLS_WHY_BYTES];
    bool was_handshaking = is_handshaking(c);

    if (!tls_socket_receive(c->tls, data, len, plain, why)) {
        connection_log_tls_failure(c, why);
        buf_fini(plain);
        c->ending = ENDING_FAILED;
        enter_phase(c, PHASE_CLOSING); /* the connection lingers, so that the client can read the alert */
    } else if (was_handshaking && !is_handshaking(c)) {
        c->active_ns = read_clock(c);
        handler_start(thread_of(c), c);
    }

    if (was_handshaking || tls_socket_must_flush(c->tls))
        wake(c);
}

/* Input after the last accepted request is still decrypted before it is discarded, to notice close_notify. */
static void on_tls_input(struct connection *c, const uint8_t *data, size_t len)
{
    if (c->phase > PHASE_REPLYING || (c->phase == PHASE_REPLYING && is_handshaking(c)))
        return;

    bool begins_message = c->phase == PHASE_OPEN && !has_partial_message(c);
    struct buf plain;
    buf_init(&plain);

    decrypt(c, data, len, &plain);
    if (plain.len > 0 && c->drain == DRAIN_RECORD) {
        c->owed += plain.len;
        c->drain = DRAIN_BYTES;
    }

    if (plain.len > 0 && c->phase == PHASE_OPEN)
        on_input(c, plain.data, plain.len);
    buf_fini(&plain);

    if (begins_message && has_partial_record(c)) {
        c->active_ns = read_clock(c); /* the first byte of a message */
        timeouts_arm(c);
    }
}

void input_read_arrived(struct connection *c)
{
    int fd;
    size_t count = is_handshaking(c) ? 0 : count_arrived(c);
    struct buf records = {0}, *to = c->tls ? &records : &c->in;
    if (count == 0 || uv_fileno((uv_handle_t *)&c->tcp, &fd) || buf_reserve(to, count))
        return;

    ssize_t n = recv(fd, to->data + to->len, count, MSG_DONTWAIT);
    if (n > 0 && !has_partial_message(c))
        c->active_ns = read_clock(c);
    to->len += n > 0 ? (size_t)n : 0;

    if (records.len > 0)
        decrypt(c, records.data, records.len, &c->in);
    buf_fini(&records);
}

/* True while the server has too many unfinished TLS handshakes to begin this client's. */
static bool waits_for_handshake(const struct connection *c)
{
    return c->tls && tls_socket_is_waiting(c->tls);
}

/* True if the next read goes straight into the input buffer `c->in`. Only the rest of a long message is read
 * that way. For the rest of a short message, reserving READ_BYTES in `c->in` would waste memory, and the
 * limits on input do not count unused capacity. */
static bool reads_in_place(const struct connection *c)
{
    return !c->tls && c->phase == PHASE_OPEN && c->in.len >= READ_BYTES;
}

/* Without a buffer, libuv reads nothing and reports UV_ENOBUFS. */
static void get_buffer(uv_handle_t *handle, size_t suggested, uv_buf_t *out)
{
    struct connection *c = handle->data;
    bool must_wait = c->tls && c->phase == PHASE_OPEN && !tls_socket_may_read(c->tls);
    (void)suggested;

    size_t len = READ_BYTES;
    if (reads_in_place(c)) { /* the limits ignore unused capacity, so grow the buffer only when it is full */
        out->base = buf_reserve(&c->in, 1) ? NULL : (char *)c->in.data + c->in.len;
        len = c->in.cap - c->in.len < len ? c->in.cap - c->in.len : len;
    } else {
        bool keeps_input = c->phase == PHASE_OPEN;
        len = keeps_input && serve_must_save_memory(c->options, headroom_of(c)) ? SHORT_READ_BYTES : len;
        out->base = must_wait ? NULL : mem_alloc(len);
    }
    out->len = out->base ? len : 0;
}

void input_on_client_message(struct connection *c, const struct msg *m)
{
    struct read r;
    const char *data;
    size_t len;
    read_init(&r, m->data, m->len);

    if (read_string(&r, &data, &len)) {
        c->received_eof = true;
        enter_phase(c, PHASE_REPLYING);
    } else if (c->phase == PHASE_OPEN) {
        on_input(c, (const uint8_t *)data, len);
    }
}

static void on_read(uv_stream_t *stream, ssize_t n, const uv_buf_t *buffer)
{
    struct connection *c = stream->data;
    set_counted(&c->was_read_from, &c->options->read_from, true);
    if (n > 0 && c->phase != PHASE_OPEN)
        c->may_send_more = true;

    bool is_in_place = reads_in_place(c);
    if (n > 0 && is_in_place) {
        c->in.len += (size_t)n;
        input_parse_buffered(c);
        input_count(c);
    } else if (n > 0 && c->tls) {
        on_tls_input(c, (const uint8_t *)buffer->base, (size_t)n);
    } else if (n > 0 && c->phase == PHASE_OPEN) {
        on_input(c, (const uint8_t *)buffer->base, (size_t)n);
    }
    if (!is_in_place)
        mem_free(buffer->base);

    if (n < 0 && !(n == UV_ENOBUFS && waits_for_handshake(c))) {
        uv_read_stop(stream);
        c->reading = false;
        c->received_eof = true;
        enter_phase(c, n == UV_EOF && c->phase < PHASE_LINGERING ? PHASE_REPLYING : PHASE_CUT);
    }

    if (c->phase != PHASE_OPEN)
        wake(c);
    else
        input_update_reading(c);
}

/* Above half of the total, a connection stops reading ahead of its replies. No timeout for input applies
 * while a request is pending. With one request and nothing after it, reading continues, to detect EOF. */
static bool must_pause(const struct connection *c)
{
    const struct serve_options *o = c->options;
    if (holds_back(c) && c->in.len > 0)
        return true;
    return c->unanswered.bytes > SMALL_INPUT && (c->buffered > 0 || c->unanswered.older.len > 0) &&
           atomic_load_explicit(&o->input, memory_order_relaxed) > o->max_input_total_bytes / 2;
}

void input_update_reading(struct connection *c)
{
    uv_stream_t *stream = (uv_stream_t *)&c->tcp;
    bool was_paused = c->is_paused;
    c->is_paused = must_pause(c) && c->phase == PHASE_OPEN;
    if (c->is_paused && !was_paused)
        timeouts_arm(c);

    bool thrown_away = c->phase != PHASE_OPEN && c->phase != PHASE_CUT;
    bool input_waits = c->is_paused || waits_for_handshake(c) || stream_waits(&c->stream) ||
                       awaits_handler(c) || (c->replacement != REPLACEMENT_NONE && c->in.len > 0);
    bool takes_input = has_upload(c) ? upload_wants_input(c) : may_call(c) && !c->sending && !input_waits;
    bool wanted = !c->received_eof && (thrown_away || takes_input);
    if (wanted == c->reading || !has_socket(c))
        return;

    int err = wanted ? uv_read_start(stream, get_buffer, on_read) : uv_read_stop(stream);
    c->reading = wanted && !err;
    if (err)
        enter_phase(c, PHASE_CUT);
}
