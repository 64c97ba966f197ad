/* tls_pair.h - a tls_socket and an OpenSSL client on the two ends of a socket pair, which the test steps.
 * Owns:    both ends, the event loop and the runtime, until pair_close.
 * Threads: one.
 * The server's end plays the part of a connection. Its socket accepts only a few KiB at a time. */
#ifndef TESTS_SERVE_TLS_PAIR_H
#define TESTS_SERVE_TLS_PAIR_H

#include <openssl/err.h>
#include <openssl/ssl.h>
#include <signal.h>
#include <sys/socket.h>

#include "../proc/stepped_runtime.h"
#include "../net/certificates.h"
#include "options.h"
#include "serve/tls_socket.h"

struct pair {
    struct stepped_runtime runtime;
    struct serve_options *options;
    uv_loop_t loop;
    uv_pipe_t pipe;
    int fds[2]; /* the server's and the client's */

    struct tls_socket *server;
    struct buf server_got;
    char why[TLS_WHY_BYTES]; /* empty unless the server's session has failed */
    bool server_saw_eof;
    uv_write_t request;
    bool is_writing;
    int write_status;

    SSL *client;
    struct buf client_got;
    int client_end; /* 0, or the result of SSL_get_error that has ended the client's input */
};

/* The client uses this version of TLS, and presents the server's own certificate if one is required. */
static inline void pair_open(struct pair *p, const struct certificates *certs, int version,
                             bool needs_certificate)
{
    *p = (struct pair){.options = test_options_new(&usual_options)};
    stepped_init(&p->runtime);
    signal(SIGPIPE, SIG_IGN);

    struct tls_files files = {certs->cert, certs->key, needs_certificate ? certs->ca : NULL};
    assert_int_equal(tls_server_new(&p->options->tls, &files, 1, NULL, NULL, 0), 0);

    int small = 4096;
    assert_int_equal(socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, p->fds), 0);
    assert_int_equal(setsockopt(p->fds[0], SOL_SOCKET, SO_SNDBUF, &small, sizeof small), 0);
    assert_int_equal(uv_loop_init(&p->loop), 0);
    assert_int_equal(uv_pipe_init(&p->loop, &p->pipe, 0), 0);
    assert_int_equal(uv_pipe_open(&p->pipe, p->fds[0]), 0);
    p->pipe.data = p;

    struct proc *owner = &stepped_actor(&p->runtime, 1, 'c')->proc;
    p->server = tls_socket_new(p->options, &p->runtime.threads[1], owner, (uv_stream_t *)&p->pipe);
    assert_non_null(p->server);

    SSL_CTX *ctx = SSL_CTX_new(TLS_client_method());
    SSL_CTX_set_min_proto_version(ctx, version);
    SSL_CTX_set_max_proto_version(ctx, version);
    if (needs_certificate) {
        assert_int_equal(SSL_CTX_use_certificate_chain_file(ctx, certs->cert), 1);
        assert_int_equal(SSL_CTX_use_PrivateKey_file(ctx, certs->key, SSL_FILETYPE_PEM), 1);
    }
    p->client = SSL_new(ctx);
    SSL_CTX_free(ctx);
    SSL_set_fd(p->client, p->fds[1]);
    SSL_set_connect_state(p->client);
}

static inline void pair_on_sent(uv_write_t *request, int status)
{
    struct pair *p = request->handle->data;
    if (!status && !uv_is_closing((uv_handle_t *)&p->pipe))
        status = tls_socket_continue(p->server, request, pair_on_sent);
    p->is_writing = status > 0;
    p->write_status = status;
}

/* Writes the buffers as a connection does. They must stay valid while `is_writing` is true. */
static inline void pair_write(struct pair *p, uv_buf_t *buffers, size_t count)
{
    ssize_t sent = tls_socket_try_write(p->server, buffers, count);
    p->write_status = sent < 0 ? (int)sent : 0;
    for (; count > 0 && sent >= (ssize_t)buffers->len; count--)
        sent -= (ssize_t)buffers++->len;
    if (count == 0 || p->write_status)
        return;

    *buffers = (uv_buf_t){.base = buffers->base + sent, .len = buffers->len - (size_t)sent};
    p->write_status = tls_socket_write(p->server, &p->request, buffers, count, pair_on_sent);
    p->is_writing = p->write_status == 0;
}

/* Lets the server read once, and continue its output. */
static inline void pair_step_server(struct pair *p)
{
    uint8_t bytes[65536];
    assert_true(tls_socket_may_read(p->server));
    ssize_t n = recv(p->fds[0], bytes, sizeof bytes, 0);
    p->server_saw_eof |= n == 0;
    if (n > 0 && !p->why[0])
        assert_true(tls_socket_receive(p->server, bytes, (size_t)n, &p->server_got, p->why) == !p->why[0]);

    if (!p->is_writing && !p->write_status && !tls_socket_flush(p->server)) {
        p->write_status = tls_socket_write(p->server, &p->request, NULL, 0, pair_on_sent);
        p->is_writing = p->write_status == 0;
    }
    uv_run(&p->loop, UV_RUN_NOWAIT);
}

/* Lets the client continue its handshake, and read all that has arrived. */
static inline void pair_step_client(struct pair *p)
{
    char bytes[16384];
    int n = 0;
    ERR_clear_error();
    while (!p->client_end && (n = SSL_read(p->client, bytes, sizeof bytes)) > 0)
        assert_int_equal(buf_append(&p->client_got, bytes, (size_t)n), 0);

    int why = p->client_end ? p->client_end : SSL_get_error(p->client, n);
    p->client_end = why == SSL_ERROR_WANT_READ || why == SSL_ERROR_WANT_WRITE ? 0 : why;
    ERR_clear_error();
}

/* Steps both ends for as long as a handshake needs, and until the server's output is written. */
static inline void pair_settle(struct pair *p)
{
    for (int i = 0; i < 4 || (p->is_writing && !p->client_end && i < 1000); i++) {
        pair_step_client(p);
        pair_step_server(p);
    }
    pair_step_client(p);
}

/* serve_options_unref asserts that no unsent output is still counted. */
static inline void pair_close(struct pair *p)
{
    tls_socket_delete(p->server);
    uv_close((uv_handle_t *)&p->pipe, NULL);
    uv_run(&p->loop, UV_RUN_DEFAULT);
    assert_int_equal(uv_loop_close(&p->loop), 0);

    SSL_free(p->client);
    close(p->fds[1]);
    buf_fini(&p->server_got);
    buf_fini(&p->client_got);
    tls_server_delete(p->options->tls);
    serve_options_unref(p->options);
    stepped_fini(&p->runtime);
}

#endif
