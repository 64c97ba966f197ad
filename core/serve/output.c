#include "serve/output.h"

#include <sys/sendfile.h>
#include <sys/socket.h>
#include <unistd.h>
#include "base/alloc.h"
#include "base/err.h"
#include "proc/send.h"
#include "serve/connection_log.h"
#include "serve/timeouts.h"

/* The release archive is built with the headers of Linux 4.18, which lack this option. */
#ifndef SO_BUF_LOCK
#define SO_BUF_LOCK 72
#endif

/* The maximum number of bytes that one turn sends from a file. The limit bounds the time that the worker may
 * wait for the disk. */
static constexpr size_t FILE_TURN_BYTES = 1u << 20;
/* The sizes of the pieces in which a file is read into the send queue, without TLS and with TLS. Without TLS,
 * sendfile sends most of the file, and a piece serves only to wait for room in the socket: once the piece has
 * been written, sendfile is called again. Such a piece can therefore be small. */
static constexpr size_t PLAIN_PIECE_BYTES = 4096;
static constexpr size_t TLS_PIECE_BYTES = 262144;

static_assert(sizeof(uv_buf_t) == sizeof(struct iovec), "libuv documents that the two types can be cast");

/* Restarts the connection's timeouts. Call this function once no write is in progress any more. */
static void note_sent(struct connection *c)
{
    c->active_ns = read_clock(c);
    if (!is_draining(c))
        return;

    if (c->phase == PHASE_OPEN)
        c->may_send_more = true; /* the client expects keep-alive, so it may send another request */
    timeouts_arm(c);             /* the timer is still set to the write timeout, but GRACE_MS is shorter */
}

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
    note_sent(c);
    if (status)
        enter_phase(c, PHASE_CUT);
    wake(c);
}

static void set_socket_option(struct connection *c, int name, const void *value, socklen_t len)
{
    int fd;
    if (uv_fileno((uv_handle_t *)&c->tcp, &fd) == 0)
        (void)setsockopt(fd, SOL_SOCKET, name, value, len);
}

/* Call before writing `len` bytes. The kernel's buffers count towards a container's memory, so this function
 * shrinks the socket's send buffer while memory is scarce. Output then waits in the send queue instead, where
 * exceeded_total counts it. */
static void limit_socket(struct connection *c, size_t len)
{
    /* Before a large write, measure the node's memory. The last reading may be old, because a worker normally
     * measures the node's memory only when the worker's heap grows. */
    if (len >= READ_BYTES && headroom_of(c)->is_open)
        (void)headroom_read(headroom_of(c));

    if (!c->has_small_socket && serve_must_save_memory(c->options, headroom_of(c))) {
        c->has_small_socket = true;
        set_socket_option(c, SO_SNDBUF, &(int){SMALL_SOCKET_BYTES}, sizeof(int));
    } else if (c->has_small_socket && !headroom_was_short(headroom_of(c))) {
        /* Clearing SO_BUF_LOCK lets the kernel adapt the send buffer's size again. Linux before 5.14 lacks
         * this option, so the buffer stays small there. */
        c->has_small_socket = false;
        set_socket_option(c, SO_BUF_LOCK, &(int){0}, sizeof(int));
    }
}

/* Writes as much as the socket accepts without waiting, and returns the number of bytes. */
static size_t send_now(struct connection *c, const uv_buf_t *buffers, size_t count)
{
    /* The TLS layer may hold the first record of output that has been dropped, and cannot continue with other
     * bytes. */
    if (c->tls && c->phase == PHASE_CUT)
        return 0;

    /* Only the last buffer's length is passed to limit_socket, because a long body is always in the last
     * buffer. */
    limit_socket(c, count > 0 ? buffers[count - 1].len : 0);
    ssize_t sent = c->tls ? tls_socket_try_write(c->tls, buffers, count)
                          : uv_try_write((uv_stream_t *)&c->tcp, buffers, (unsigned)count);
    if (sent < 0 && sent != UV_EAGAIN)
        enter_phase(c, PHASE_CUT);
    return sent > 0 ? (size_t)sent : 0;
}

/* Returns a new array that lists the parts of the send queue that can be written now. Closes the connection
 * if the array cannot be allocated. */
static uv_buf_t *list_waiting(struct connection *c, size_t *count)
{
    void *buffers = mem_zalloc(c->sendq.waiting_count, sizeof(uv_buf_t));
    if (buffers)
        *count = sendq_list_waiting(&c->sendq, buffers);
    else
        enter_phase(c, PHASE_CUT);
    return buffers;
}

static void send_waiting_now(struct connection *c)
{
    size_t count = 0;
    uv_buf_t *buffers = list_waiting(c, &count);
    if (count > 0)
        sendq_consume(&c->sendq, send_now(c, buffers, count));
    mem_free(buffers);
}

static size_t file_bytes(const struct sendq_file *file, size_t most)
{
    return file->end - file->at < most ? (size_t)(file->end - file->at) : most;
}

/* Call before reading a file. Leaves the core's section (sched/section.h), because the read may hang on the
 * disk, and the watchdog can replace a worker only while its thread is outside the section. Pass the result
 * to section_enter after the read. If the worker has been replaced by then, section_enter never returns. */
static struct section *leave_section(const struct connection *c)
{
    struct section *section = &worker_of_thread(thread_of(c))->section;
    section_leave(section, false);
    return section;
}

/* Sends as much of the file as the socket accepts at once. Does nothing on a TLS socket. A failure needs no
 * handling here, because the caller continues with read_piece. If the problem persists, that read or the
 * following write fails too. */
static void send_file_now(struct connection *c, const struct sendq_file *file)
{
    int socket;
    off_t at = (off_t)file->at;
    if (c->tls || uv_fileno((uv_handle_t *)&c->tcp, &socket))
        return;

    int fd = file->fd;
    size_t wanted = file_bytes(file, FILE_TURN_BYTES - PLAIN_PIECE_BYTES);
    limit_socket(c, wanted);
    struct section *section = leave_section(c);
    ssize_t sent = sendfile(socket, fd, &at, wanted);
    (void)section_enter(section);

    if (sent > 0)
        sendq_consume_file(&c->sendq, (size_t)sent);
    if (!c->sendq.file)
        note_sent(c);
}

/* Reads the next piece of the file into the send queue. The piece is written like any other output, so it is
 * subject to TLS, the write timeout, and the limits on unsent output. When the piece has been written, the
 * next part of the file is sent. If the file has shrunk, the connection is closed, and the client sees an
 * incomplete response. */
static void read_piece(struct connection *c, const struct sendq_file *file)
{
    struct buf piece = {};
    size_t wanted = file_bytes(file, c->tls ? TLS_PIECE_BYTES : PLAIN_PIECE_BYTES);
    int fd = file->fd, err = buf_reserve(&piece, wanted);
    off_t at = (off_t)file->at;

    struct section *section = leave_section(c);
    ssize_t len = err ? -1 : pread(fd, piece.data, wanted, at);
    (void)section_enter(section);

    piece.len = len > 0 ? (size_t)len : 0;
    if (len <= 0 || sendq_add_piece(&c->sendq, &piece))
        enter_phase(c, PHASE_CUT);
    buf_fini(&piece);
}

/* Sends more of the file, if all output that precedes the file has been sent. Returns true if the queue has
 * grown. */
static bool continue_file(struct connection *c)
{
    const struct sendq_file *file = sendq_next_file(&c->sendq);
    if (!file || c->phase == PHASE_CUT)
        return false;

    send_file_now(c, file);
    if (!c->sendq.file)
        return false;

    read_piece(c, file);
    return true;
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
    size_t count = 0;
    uv_buf_t *buffers = list_waiting(c, &count);
    if (count > 0 && send_later(c, buffers, count))
        sendq_pin(&c->sendq);
    mem_free(buffers);
}

void output_drop_waiting(struct connection *c)
{
    sendq_drop_waiting(&c->sendq);
}

/* Returns the reason why the server cannot afford this connection's send queue, or NULL if the queue is
 * within the limits. */
static const char *exceeded_total(const struct connection *c)
{
    if (sendq_exceeds_share(&c->sendq))
        return "the unsent output of all connections exceeds max_unsent_total_bytes";
    if (!sendq_is_empty(&c->sendq) && serve_lacks_memory(c->options, headroom_of(c), c->sendq.memory))
        return "the node is short of memory for unsent output";
    return NULL;
}

/* Starts to write the queue, unless a write is in progress. The server's total is checked only if the queue
 * has grown, and only for the output that the socket does not accept now. */
static void send_waiting(struct connection *c, bool has_grown)
{
    if (!c->sending) {
        send_waiting_now(c);
        has_grown |= continue_file(c);
    }

    const char *why = has_grown && c->phase != PHASE_CUT ? exceeded_total(c) : NULL;
    if (why) {
        connection_log_limit(c, TOPIC_UNSENT_TOTAL, why);
        /* If limit_socket has shrunk the socket's buffer, memory is scarce. The connection is then closed
         * with a TCP reset, which also frees the output in the kernel's buffer. */
        if (c->has_small_socket)
            set_socket_option(c, SO_LINGER, &(struct linger){.l_onoff = 1}, sizeof(struct linger));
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

void output_add_file(struct connection *c, uint64_t ref, uint64_t len)
{
    if (!has_file_for(c, ref) || sendq_add(&c->sendq, &c->out, 0)) {
        enter_phase(c, PHASE_CUT);
        return;
    }

    struct sendq_file file = {.fd = c->attached.fd, .at = c->attached.at, .end = c->attached.at + len};
    c->attached.fd = -1;
    if (sendq_add_file(&c->sendq, file))
        enter_phase(c, PHASE_CUT);
}

void output_close_attached(struct connection *c)
{
    if (c->attached.fd >= 0)
        close(c->attached.fd);
    c->attached.fd = -1;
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
        /* While a file is being sent, the responses to later pipelined requests accumulate, and can exceed
         * the limit even if the client reads quickly. So if the queue contains a file, the connection sends
         * the queued responses before it closes. A client that repeats its unanswered requests then makes
         * progress. */
        enter_phase(c, c->sendq.file ? PHASE_CLOSING : PHASE_CUT);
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
