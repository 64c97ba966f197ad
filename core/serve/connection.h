/* connection.h - the process that serves one connection. The process reads messages, passes each message to
 * the connection's handler, and writes the replies in request order.
 * Owns:    the socket, the handler (a process that runs the listener's behaviour), input that is not yet
 *          handled, and replies that are not yet sent.
 * Threads: the worker on which the process was created; connection_start on any thread.
 * Fails:   any failure ends only this connection.
 *
 * The connection normally ends once the client has closed its side and has received all replies. The
 * connection also ends on a timeout, or when the handler or the listener (the connection's parent) exits. A
 * SEND, CAST or CALL to the connection is written to the client as soon as the message arrives. A CALL gets
 * its reply once the socket has accepted the data. On an HTTP connection, such messages are queued until a
 * pending response opens a stream or a WebSocket.
 *
 * After REQ_REPLACE_HANDLER, the handler of an HTTP connection answers its pending requests and stops, and
 * the next request starts a new one. A stream, a WebSocket or a TCP connection keeps its handler. */
#ifndef SERVE_CONNECTION_H
#define SERVE_CONNECTION_H

#include "proc/process.h"
#include "serve/options.h"

struct sockaddr_storage;

struct connection_start {
    struct pid pid; /* reserved for the new process */
    struct pid listener;
    struct serve_options *options; /* the connection takes over this reference */
    int fd;                        /* the connection takes ownership */
    bool draining;                 /* the listener is draining */
    char peer[PEER_TEXT];          /* the client's address */
};

/* Creates the connection process on `thread`. The listener receives a CHILD_EXIT when the process exits or
 * fails to start. Returns 0 or ERR_NOMEM; on failure the caller still owns `options` and `fd`. */
int connection_start(struct thread *from, uint32_t thread, const struct connection_start *start);
/* Returns true if the SPAWN message names the behaviour "@connection". */
bool connection_is_requested(const struct spawn *s);
/* Starts a connection without a socket or a listener, for tests. Its argument is a listener's options. The
 * process that has sent the SPAWN is the client: a string from it is input, any other value ends the input,
 * and the output is sent to it as strings. Takes ownership of the message, which `s` was unpacked from. */
void connection_spawn(struct thread *t, struct slot *slot, const struct spawn *s, struct msg *spawn);
/* Attributes the request with this ref to a route in the HTTP metrics. Does nothing unless `pid` is a
 * connection on this thread. */
void connection_name_route(struct thread *t, struct pid pid, uint64_t ref, const char *route, size_t len);
/* Lets the request with this ref open a WebSocket from any origin. Does nothing unless `pid` is a connection
 * on this thread. */
void connection_allow_origin(struct thread *t, struct pid pid, uint64_t ref);
/* Attaches the file `fd` to the request `ref` of the connection `pid`, and takes ownership of `fd`. If the
 * reply to that request is a REPLY_FILE (reply.h), the reply's body is read from the file, starting at the
 * offset `at`. After any other reply, the connection closes the file.
 *
 * Returns false if `pid` is not a connection on this thread, if the connection has no socket, or if the
 * request has been answered. Also returns false if the connection already holds a file, so that pipelined
 * requests cannot use up the descriptors. After a false result, the caller still owns `fd`. */
bool connection_attach_file(struct thread *t, struct pid pid, uint64_t ref, int fd, uint64_t at);
/* Formats an address, such as "10.0.0.7:40112" or "[::1]:40112". */
void connection_format_address(const struct sockaddr_storage *address, char out[PEER_TEXT]);
/* Call on the connection's thread, just before a process sends it `len` bytes. If more than a little output
 * is then in the connection's mailbox, the connection runs as soon as the sender yields. Returns true if there
 * is so much that the sender should yield before it handles another message. */
bool connection_expect_push(struct thread *t, struct proc *p, size_t len);
/* Call on the connection's thread, just before a process sends it a reply of REPLY_TAIL_BYTES or more. The
 * connection then writes that reply before the worker's other handlers make their own copies. */
void connection_expect_long_reply(struct thread *t, struct proc *p);
bool connection_is(const struct proc *p);

#endif
