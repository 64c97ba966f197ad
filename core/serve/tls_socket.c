#include "serve/tls_socket.h"

#include <netinet/tcp.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include "base/alloc.h"
#include "base/assert.h"
#include "base/err.h"
#include "serve/tls_server.h"

#define RECORD_BYTES     16384u /* the most plaintext in one record (RFC 8446, 5.1) */
#define HANDSHAKE_RECORD 0x16   /* the first byte that a TLS client sends */

enum state {
    STATE_HANDSHAKE,
    STATE_OPEN,
    STATE_HALF_CLOSED, /* the client has sent close_notify; output is still possible */
    STATE_FAILED,
};

/* A position in an array of buffers. */
struct cursor {
    const uv_buf_t *buffers;
    size_t count;
    size_t offset; /* in the first buffer */
};

struct tls_socket {
    struct serve_options *options;
    struct thread *thread;
    uv_stream_t *stream;
    struct tls *tls; /* NULL until the client's first bytes, and after a failure */
    struct handshake handshake;
    enum state state;

    struct buf wire; /* ciphertext that has not been passed to the socket or to libuv */
    /* The plaintext bytes of the last record, until that record is completely written. */
    size_t encrypted;

    /* The asynchronous write. */
    uv_buf_t in_flight; /* the ciphertext that libuv is writing; empty if there is none */
    uv_buf_t *buffers;  /* the array that `rest` points into */
    struct cursor rest;
};

struct tls_socket *tls_socket_new(struct serve_options *o, struct thread *t, struct proc *owner,
                                  uv_stream_t *stream)
{
    struct tls_socket *s = mem_alloc(sizeof *s);
    if (s)
        *s = (struct tls_socket){.options = o, .thread = t, .stream = stream, .handshake.owner = owner};
    return s;
}

static int fd_of(const struct tls_socket *s)
{
    int fd;
    return uv_fileno((uv_handle_t *)s->stream, &fd) == 0 ? fd : -1;
}

static void free_in_flight(struct tls_socket *s)
{
    /* relaxed: the sum publishes no other data. */
    atomic_fetch_sub_explicit(&s->options->unsent, s->in_flight.len, memory_order_relaxed);
    mem_free(s->in_flight.base);
    s->in_flight = (uv_buf_t){0};
}

void tls_socket_abandon(struct tls_socket *s)
{
    if (s)
        free_in_flight(s);
}

void tls_socket_delete(struct tls_socket *s)
{
    if (!s)
        return;

    tls_server_release(s->options->tls, s->thread, &s->handshake);
    tls_server_end_start(s->options->tls, s->thread, &s->handshake);
    tls_delete(s->tls);

    free_in_flight(s);
    buf_fini(&s->wire);
    mem_free(s->buffers);
    mem_free(s);
}

/* --- the handshake --- */

bool tls_socket_is_handshaking(const struct tls_socket *s)
{
    return s->state == STATE_HANDSHAKE;
}

bool tls_socket_may_read(struct tls_socket *s)
{
    if (s->state != STATE_HANDSHAKE)
        return true;

    s->handshake.fd = fd_of(s);
    return tls_server_admit(s->options->tls, s->thread, &s->handshake);
}

void tls_socket_note_turn(struct tls_socket *s)
{
    if (!s->handshake.is_starting)
        return;

    /* The turn that follows the admission only resumes reading, so the signature is still to come. */
    bool has_read = s->tls || s->state == STATE_FAILED;
    if (has_read || !tls_server_has_unread_input(&s->handshake))
        tls_server_end_start(s->options->tls, s->thread, &s->handshake);
}

bool tls_socket_is_waiting(const struct tls_socket *s)
{
    return s->handshake.place == HANDSHAKE_WAITING || s->handshake.place == HANDSHAKE_QUEUED;
}

bool tls_socket_is_evicted(const struct tls_socket *s)
{
    return s->handshake.place == HANDSHAKE_EVICTED;
}

void tls_socket_describe(const struct tls_socket *s, struct build *b)
{
    ASSERT(s->state == STATE_OPEN || s->state == STATE_HALF_CLOSED);
    tls_describe(s->tls, b);
}

/* Makes the kernel send its pending ACK. In TLS 1.3, no message of the server follows the client's last one.
 * A client with Nagle's algorithm would hold back its first request until the delayed ACK, for 40 ms. */
static void acknowledge_now(const struct tls_socket *s)
{
    int one = 1;
    (void)setsockopt(fd_of(s), IPPROTO_TCP, TCP_QUICKACK, &one, sizeof one);
}

/* Passes the input to the handshake. Returns like tls_handshake. The server's answer is written at once,
 * because the worker may read a thousand other handshakes before this connection's turn. */
static int advance_handshake(struct tls_socket *s)
{
    ASSERT(s->handshake.place == HANDSHAKE_ADMITTED);
    size_t unsent = s->wire.len;
    int result = tls_handshake(s->tls);
    if (s->wire.len == unsent)
        acknowledge_now(s);

    if (result == 0 && s->wire.len > unsent) {
        (void)tls_socket_try_write(s, NULL, 0);
        tls_server_await_client(s->options->tls, s->thread, &s->handshake);
    } else if (result == 1) {
        s->state = STATE_OPEN;
        tls_server_release(s->options->tls, s->thread, &s->handshake);
    }
    return result;
}

/* --- input --- */

/* Frees the session at once, because the connection lingers for a while so that the client can read the
 * alert. Always returns false. */
static bool fail(struct tls_socket *s, const char *reason, char why[TLS_WHY_BYTES])
{
    snprintf(why, TLS_WHY_BYTES, "%s", reason);
    s->state = STATE_FAILED;

    tls_delete(s->tls);
    s->tls = NULL;
    tls_server_release(s->options->tls, s->thread, &s->handshake);
    return false;
}

/* Tells a client that has used http:// what is wrong. A TLS alert would mean nothing to it. */
static void answer_plain_http(struct tls_socket *s)
{
    static const char response[] = "HTTP/1.1 400 Bad Request\r\n"
                                   "content-type: text/plain\r\n"
                                   "content-length: 26\r\n"
                                   "connection: close\r\n\r\n"
                                   "This port requires HTTPS.\n";
    (void)buf_append(&s->wire, response, sizeof response - 1);
}

/* Makes the socket report EOF. The connection then treats close_notify like a client that has closed its
 * side, and notices it only after it has passed on the messages that came before. */
static void end_input(struct tls_socket *s)
{
    s->state = STATE_HALF_CLOSED;
    (void)shutdown(fd_of(s), SHUT_RD);
}

bool tls_socket_receive(struct tls_socket *s, const uint8_t *data, size_t len, struct buf *plain,
                        char why[TLS_WHY_BYTES])
{
    ASSERT(len > 0 && s->state != STATE_FAILED);
    if (s->state == STATE_HALF_CLOSED)
        return true; /* data after close_notify must be ignored (RFC 8446, 6.1) */

    if (!s->tls && data[0] != HANDSHAKE_RECORD) {
        if (s->options->framing == FRAMING_HTTP)
            answer_plain_http(s);
        return fail(s, "the client does not use TLS", why);
    }
    if (!s->tls && tls_server_accept(s->options->tls, &s->wire, &s->tls))
        return fail(s, err_text(ERR_NOMEM), why);

    tls_input(s->tls, data, len);
    int result = s->state == STATE_HANDSHAKE ? advance_handshake(s) : 1;
    if (result == 1)
        result = tls_read(s->tls, plain, SIZE_MAX);
    tls_input(s->tls, NULL, 0); /* the caller frees `data` */

    if (result == ERR_CLOSED && s->state == STATE_OPEN)
        end_input(s);
    else if (result < 0)
        return fail(s, result == ERR_AUTH ? tls_reason(s->tls) : err_text(result), why);
    return true;
}

bool tls_socket_has_partial_record(const struct tls_socket *s)
{
    return s->state == STATE_OPEN && tls_has_partial_record(s->tls);
}

/* --- output --- */

static void skip(struct cursor *c, size_t len)
{
    c->offset += len;
    while (c->count > 0 && c->offset >= c->buffers->len) {
        c->offset -= c->buffers->len;
        c->buffers++;
        c->count--;
    }
    ASSERT(c->count > 0 || c->offset == 0);
}

/* Writes as much of `wire` as the socket accepts now. Returns 0 or an error of libuv. */
static int write_wire(struct tls_socket *s)
{
    uv_buf_t all = {.base = (char *)s->wire.data, .len = s->wire.len};
    int sent = all.len > 0 ? uv_try_write(s->stream, &all, 1) : 0;
    if (sent > 0)
        buf_consume(&s->wire, (size_t)sent);
    return sent < 0 && sent != UV_EAGAIN ? sent : 0;
}

/* Encrypts the next record into `wire`, without advancing the cursor. Returns false if that fails. */
static bool encrypt_record(struct tls_socket *s, const struct cursor *c)
{
    if (s->state != STATE_OPEN && s->state != STATE_HALF_CLOSED)
        return false;

    size_t left = c->buffers->len - c->offset;
    s->encrypted = left < RECORD_BYTES ? left : RECORD_BYTES;
    return tls_write(s->tls, c->buffers->base + c->offset, s->encrypted) == 0;
}

/* Encrypts and writes records until the socket is full or the cursor reaches its end. Advances the cursor
 * past the records that are completely written, and returns their size, or an error of libuv. */
static ssize_t write_records(struct tls_socket *s, struct cursor *c)
{
    size_t written = 0;
    for (;;) {
        int err = write_wire(s);
        if (err)
            return err;
        if (s->wire.len > 0)
            return (ssize_t)written;

        skip(c, s->encrypted);
        written += s->encrypted;
        s->encrypted = 0;

        if (c->count == 0) {
            buf_fini(&s->wire); /* an idle connection has no buffer */
            return (ssize_t)written;
        }
        if (!encrypt_record(s, c))
            return UV_EPROTO;
    }
}

ssize_t tls_socket_try_write(struct tls_socket *s, const uv_buf_t *buffers, size_t count)
{
    struct cursor all = {buffers, count, 0};
    return s->in_flight.base ? 0 : write_records(s, &all);
}

bool tls_socket_must_flush(const struct tls_socket *s)
{
    return s->wire.len > 0;
}

bool tls_socket_flush(struct tls_socket *s)
{
    ASSERT(!s->in_flight.base && s->encrypted == 0);
    (void)tls_socket_try_write(s, NULL, 0); /* the asynchronous write reports the same error */
    return s->wire.len == 0;
}

void tls_socket_close(struct tls_socket *s)
{
    if (s->state == STATE_OPEN || s->state == STATE_HALF_CLOSED)
        tls_close(s->tls);
}

/* Passes `wire` to libuv. The bytes are copied, because the buffer has up to twice their size. */
static int write_wire_later(struct tls_socket *s, uv_write_t *request, uv_write_cb on_sent)
{
    ASSERT(s->wire.len > 0 && !s->in_flight.base);
    char *copy = mem_alloc(s->wire.len);
    if (!copy)
        return UV_ENOMEM;

    uv_buf_t ciphertext = {.base = memcpy(copy, s->wire.data, s->wire.len), .len = s->wire.len};
    s->in_flight = ciphertext;
    buf_fini(&s->wire);
    /* relaxed: the sum publishes no other data. */
    atomic_fetch_add_explicit(&s->options->unsent, s->in_flight.len, memory_order_relaxed);
    return uv_write(request, s->stream, &ciphertext, 1, on_sent);
}

int tls_socket_write(struct tls_socket *s, uv_write_t *request, const uv_buf_t *buffers, size_t count,
                     uv_write_cb on_sent)
{
    ASSERT(!s->buffers);
    if (count > 0) {
        if (!(s->buffers = mem_alloc(count * sizeof *buffers)))
            return UV_ENOMEM;
        memcpy(s->buffers, buffers, count * sizeof *buffers);
    }

    s->rest = (struct cursor){s->buffers, count, 0};
    if (s->wire.len == 0 && !encrypt_record(s, &s->rest))
        return UV_EPROTO;
    return write_wire_later(s, request, on_sent);
}

int tls_socket_continue(struct tls_socket *s, uv_write_t *request, uv_write_cb on_sent)
{
    free_in_flight(s);
    ssize_t written = write_records(s, &s->rest);
    if (written < 0)
        return (int)written;

    if (s->wire.len > 0) {
        int err = write_wire_later(s, request, on_sent);
        return err ? err : 1;
    }

    mem_free(s->buffers);
    s->buffers = NULL;
    return 0;
}
