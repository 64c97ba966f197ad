#include "serve/upload.h"

#include <string.h>
#include "base/err.h"
#include "proc/send.h"
#include "serve/connection_log.h"
#include "serve/output.h"
#include "serve/timeouts.h"
#include "term/read.h"

#define PIECE_BYTES     65536u  /* a client must send this much within message_timeout_ms */
#define MAX_PIECE_BYTES 524288u /* see upload_wants_input */
#define AMPLE_SHARE     32u     /* pieces grow only while less than 1/32 of max_input_total_bytes is used */
#define STRING_BYTES    65536u  /* LuaJIT would map fresh pages for each string of 128 KiB or more */
#define TERM_HEAD       5u      /* the most bytes that a term puts before a string or a list */

static bool is_arriving(const struct connection *c)
{
    return c->phase == PHASE_OPEN && has_upload(c) && http_upload_state(c->stream.http) == UPLOAD_ARRIVING;
}

static bool lacks_piece(const struct connection *c)
{
    return is_arriving(c) && http_buffered(c->stream.http) < PIECE_BYTES;
}

/* A piece costs two switches between threads, whatever its size. It therefore goes on growing until the
 * connection's turn, if the socket has more and the server has ample room. */
bool upload_wants_input(const struct connection *c)
{
    if (!c->body_read || !is_arriving(c))
        return false;

    /* relaxed: the sum publishes no other data. */
    uint64_t used = atomic_load_explicit(&c->options->input, memory_order_relaxed);
    bool may_grow = http_buffered(c->stream.http) + READ_BYTES <= MAX_PIECE_BYTES &&
                    used < c->options->max_input_total_bytes / AMPLE_SHARE;
    return may_grow || lacks_piece(c);
}

size_t upload_feed(struct connection *c, const uint8_t *data, size_t len)
{
    if (!is_arriving(c))
        return 0;

    size_t used = http_upload_feed(c->stream.http, data, len);
    if (c->body_read && !lacks_piece(c))
        wake(c);
    return used;
}

static void reply_false(struct connection *c, const struct msg *read)
{
    struct build b = BUILD_EMPTY;
    build_bool(&b, false);
    proc_send_built_reply(thread_of(c), c->proc.pid, read->from, read->ref, &b);
}

void upload_on_read(struct connection *c, struct msg *m)
{
    if (read_field_is_true(m->data, m->len, "refuse")) {
        connection_log_limit(c, TOPIC_MESSAGE_SIZE, HTTP_BODY_TOO_LARGE);
        reply_false(c, m);
        msg_free(m);
        return;
    }

    c->body_read = m;
    c->active_ns = read_clock(c);
    timeouts_arm(c);
}

/* Moves the first of the decoded bytes into a reply, which is built in place to save a copy. */
static int reply_with_piece(struct connection *c, const struct msg *read, struct buf *bytes)
{
    size_t len = bytes->len < MAX_PIECE_BYTES ? bytes->len : MAX_PIECE_BYTES, at = sizeof(struct msg);
    uint32_t count = (uint32_t)((len + STRING_BYTES - 1) / STRING_BYTES);
    struct buf block;
    struct build b;
    buf_init(&block);
    int err = buf_reserve(&block, at + (size_t)(count + 1) * TERM_HEAD + len);
    if (err)
        return err;

    block.len = at;
    build_init(&b, &block);
    build_array(&b, count);
    for (size_t from = 0; from < len; from += STRING_BYTES)
        build_string(&b, (const char *)bytes->data + from,
                     len - from < STRING_BYTES ? len - from : STRING_BYTES);

    buf_consume(bytes, len);
    if (bytes->len == 0)
        buf_fini(bytes);

    struct msg *m = msg_new_within(MSG_REPLY, &block, block.data + at, block.len - at);
    m->from = c->proc.pid;
    m->to = read->from;
    m->ref = read->ref;
    proc_send_must(thread_of(c), m);
    return OK;
}

/* Returns the error instead, if the read must fail. */
static int reply_to_read(struct connection *c, const struct msg *read)
{
    enum http_upload state = has_upload(c) ? http_upload_state(c->stream.http) : UPLOAD_NONE;
    if (state != UPLOAD_COMPLETE && !is_arriving(c)) {
        bool is_refused = state == UPLOAD_ARRIVING && c->phase == PHASE_REPLYING && !c->received_eof;
        return is_refused ? ERR_OVERLOADED : ERR_FORMAT;
    }

    struct buf *bytes = http_upload_bytes(c->stream.http);
    if (bytes->len > 0)
        return reply_with_piece(c, read, bytes) ? ERR_OVERLOADED : OK;
    reply_false(c, read);
    return OK;
}

/* "100 Continue" must follow the responses to all earlier requests. */
static void invite_body(struct connection *c)
{
    const char *interim = c->reply_count + 1 == c->call_count ? http_take_continue(c->stream.http) : NULL;
    if (interim)
        output_check(c, buf_append(&c->out, interim, strlen(interim)));
}

bool upload_serve(struct connection *c)
{
    if (lacks_piece(c)) {
        invite_body(c);
        return false;
    }

    struct msg *read = c->body_read;
    c->body_read = NULL;
    int err = reply_to_read(c, read);
    if (err)
        proc_send_error(thread_of(c), c->proc.pid, read->from, read->ref, err, NULL);
    msg_free(read);
    return true;
}

bool upload_finish(struct connection *c)
{
    bool is_complete = http_upload_state(c->stream.http) == UPLOAD_COMPLETE;
    http_free(c->stream.http);
    c->stream.http = NULL;
    return is_complete && !is_draining(c);
}
