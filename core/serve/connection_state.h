/* connection_state.h - the state of one connection, which these files share. Each calls only those below it:
 *
 *     connection.c      the process: its turns, its timer, draining, and its start and end
 *     input.h           from the socket to requests
 *     pipeline.h        requests in progress, and their replies in order
 *     upload.h          bodies that the handler reads piece by piece
 *     pushes.h          casts and calls to the connection
 *     output.h          from `out` to the socket
 *     handler.h         the process that handles the requests
 *     timeouts.h        which timeout applies
 *     connection_log.h  log lines, at a limited rate
 *
 * Threads: the connection's worker. */
#ifndef SERVE_CONNECTION_STATE_H
#define SERVE_CONNECTION_STATE_H

#include <sys/ioctl.h>
#include "proc/process.h"
#include "sched/sched.h"
#include "serve/http.h"
#include "serve/options.h"
#include "serve/sendq.h"
#include "serve/stream.h"
#include "serve/timing.h"
#include "serve/tls_socket.h"

#define READ_BYTES 65536u /* allocated for each read, so that an idle connection has no buffer */

/* A connection's phase only moves forward. */
enum phase {
    PHASE_OPEN,
    PHASE_REPLYING,  /* no more requests are accepted */
    PHASE_CLOSING,   /* no more replies will be added; the remaining output is being sent */
    PHASE_LINGERING, /* closed for writing; waiting briefly for the client to close */
    PHASE_CUT,       /* the connection is finished, and the process exits */
};

/* The steps of REQ_REPLACE_HANDLER. Input is not parsed until the new handler has been spawned. */
enum replacement {
    REPLACEMENT_NONE,
    REPLACEMENT_WANTED,   /* the old handler is answering its last requests */
    REPLACEMENT_STOPPING, /* the old handler has been told to stop */
    REPLACEMENT_READY,    /* the old handler has exited */
};

/* The input that a connection still serves while its server is stopping. */
enum drain {
    DRAIN_NONE,   /* the server is not stopping */
    DRAIN_RECORD, /* like DRAIN_BYTES, but `owed` still lacks the plaintext of an incomplete TLS record */
    DRAIN_BYTES,  /* the messages that begin in the first `owed` bytes of `in` */
};

/* The sizes of the requests whose replies have not been written. */
struct unanswered {
    size_t bytes; /* their sum */
    size_t newest;
    struct buf older; /* a size_t for each of the others, oldest first; only pipelining allocates it */
};

/* A file that will be sent as the body of a reply; see connection_attach_file. */
struct attached_file {
    int fd; /* -1 if there is none */
    uint64_t at;
    uint64_t ref; /* the ref of the call whose reply will use the file */
};

struct connection {
    struct proc proc;
    uv_tcp_t tcp;
    struct tls_socket *tls; /* NULL without TLS */
    struct serve_options *options;
    struct pid handler;   /* PID_NONE during a TLS handshake, and once the handler has exited */
    struct pid client;    /* the process that replaces the socket, or PID_NONE: see connection_spawn */
    uint64_t call_count;  /* number of the last request */
    uint64_t reply_count; /* number of the last request whose reply has been written */
    struct msg *early;    /* replies that arrived out of order */
    struct stream stream;
    struct buf in;  /* an incomplete message, or messages that exceed max_pending */
    struct buf out; /* output to send at the end of the turn */
    struct sendq sendq;
    struct attached_file attached;
    uv_write_t *sending;   /* NULL unless libuv is writing the pinned parts of `sendq` */
    size_t unread;         /* bytes that the client had not read at the last check */
    struct pushes *pushes; /* NULL until a cast or call has to wait */
    struct timings *timings;
    struct msg *body_read; /* a REQ_READ_BODY that waits for the client, or NULL */
    size_t input;          /* this connection's share of options->input */
    size_t buffered;       /* the part of `input` that has not become a request yet */
    struct unanswered unanswered;
    struct timer timer;
    uint64_t active_ns; /* time of the last message or reply, or of an incomplete message's first byte */
    uint64_t sent_ns;   /* when the client last read some output */
    size_t owed;        /* while draining: messages that begin in this many bytes of `in` are still served */
    enum phase phase;
    enum replacement replacement;
    enum stream_ending ending;
    enum drain drain;
    bool reading;
    bool is_paused;        /* see must_pause */
    bool saves_memory;     /* serve_must_save_memory was true when input was last parsed */
    bool was_read_from;    /* the socket has been read at least once */
    bool is_receiving;     /* the client is in the middle of a long message or pipeline */
    bool was_refused;      /* see refuse_input (input.c) */
    bool has_small_socket; /* see limit_socket (output.c) */
    bool handler_has_started;
    bool received_eof;  /* the client has closed its side */
    bool ping_sent;     /* a ping has been sent since the client's last message */
    bool has_new_tail;  /* `sendq` has got a tail since the last output_send */
    bool may_send_more; /* see must_outlast_output */
    char peer[PEER_TEXT];
};

static inline struct thread *thread_of(const struct connection *c)
{
    return &((struct worker *)c->tcp.loop->data)->thread;
}

static inline struct headroom *headroom_of(const struct connection *c)
{
    return &worker_of_thread(thread_of(c))->sched->headroom;
}

static inline bool is_draining(const struct connection *c)
{
    return c->drain != DRAIN_NONE;
}

/* True once a draining connection has accepted every message that had begun to arrive. */
static inline bool owes_nothing(const struct connection *c)
{
    return c->drain == DRAIN_BYTES && c->owed == 0;
}

static inline bool has_pending_calls(const struct connection *c)
{
    return c->call_count != c->reply_count;
}

static inline bool has_file_for(const struct connection *c, uint64_t ref)
{
    return c->attached.fd >= 0 && c->attached.ref == ref;
}

static inline bool has_partial_record(const struct connection *c)
{
    return c->tls && tls_socket_has_partial_record(c->tls);
}

/* True if a message has begun to arrive, and has not been passed to the handler. The complete frames of a
 * WebSocket message are no longer in `in`, and an incomplete TLS record is not there yet. The piece of an
 * upload that the handler is waiting for counts as such a message. */
static inline bool has_partial_message(const struct connection *c)
{
    return c->in.len > 0 || stream_has_fragments(&c->stream) || has_partial_record(c) || c->body_read;
}

/* True from the moment at which an upload's head is passed to the handler, until its response. */
static inline bool has_upload(const struct connection *c)
{
    return c->stream.http && http_upload_state(c->stream.http) != UPLOAD_NONE;
}

/* True while a request is held back until the handler has started; see HTTP_IS_STARTING. */
static inline bool awaits_handler(const struct connection *c)
{
    return c->stream.http && http_awaits_handler(c->stream.http);
}

static inline bool is_handshaking(const struct connection *c)
{
    return c->tls && tls_socket_is_handshaking(c->tls);
}

static inline bool has_socket(const struct connection *c)
{
    return pid_is_none(c->client);
}

/* True for a connection of the host's own listeners, unless it is or may become a WebSocket. Such a
 * connection must send its request promptly, and is closed after the response. Otherwise idle clients could
 * use up max_connections, and /healthz would not answer. */
static inline bool serves_one_request(const struct connection *c)
{
    return c->options->internal && !c->stream.websocket;
}

static inline bool is_streaming(const struct connection *c)
{
    return c->stream.body.framing != BODY_NONE;
}

static inline bool sends_heartbeats(const struct connection *c)
{
    return is_streaming(c) && c->stream.body.takes_comments;
}

static inline void enter_phase(struct connection *c, enum phase phase)
{
    if (c->phase < phase)
        c->phase = phase;
}

/* Schedules a turn of the connection process, which then acts on the new state. */
static inline void wake(struct connection *c)
{
    process_ready(thread_of(c), &c->proc);
}

/* Returns the time from which a timeout counts. The thread's last reading may be from before a long turn or a
 * sleep, and that time would be taken from the client. */
static inline uint64_t read_clock(const struct connection *c)
{
    return worker_read_clock(worker_of_thread(thread_of(c)));
}

/* Returns the number of unsent bytes in libuv's write queue and in the kernel's buffer. */
static inline size_t count_unsent(const struct connection *c)
{
    int fd, queued = 0;
    if (uv_fileno((const uv_handle_t *)&c->tcp, &fd) == 0)
        (void)ioctl(fd, TIOCOUTQ, &queued);
    return uv_stream_get_write_queue_size((const uv_stream_t *)&c->tcp) + (size_t)queued;
}

#endif
