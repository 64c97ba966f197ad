/* connection.h - the process of one connection: it reads messages, calls the connection's handler with each, and writes
 * the answers in the order of their questions.
 * Owns:    the socket, the handler (a process of the behaviour that the listener was given), what is read and not yet
 *          handled, what is answered and not yet sent.
 * Threads: the worker it was made on; connection_start any.
 * Fails:   never for others: whatever goes wrong ends this connection.
 *
 * The connection ends when the client has closed it and has its answers, when the handler has ended, at a timeout, or with
 * the listener, which is its parent. A SEND, CAST or CALL to it is written as it comes; a CALL is answered
 * once the socket has taken it. With HTTP they wait until a pending response opens a stream or a WebSocket. */
#ifndef SERVE_CONNECTION_H
#define SERVE_CONNECTION_H

#include "proc/process.h"
#include "serve/options.h"

struct sockaddr_storage;

struct connection_start {
    struct pid pid; /* reserved for it */
    struct pid listener;
    struct serve_options *options; /* a reference that is taken */
    int fd;                        /* taken */
    bool draining;                 /* the listener is draining */
    char peer[PEER_TEXT];          /* the client's address */
};

/* Makes the process on that thread. The listener gets a CHILD_EXIT when it is over, or could not begin. 0 or ERR_NOMEM:
 * nothing was taken. */
int connection_start(struct thread *from, uint32_t thread, const struct connection_start *start);
/* Counts the request with this ref under a route. Does nothing unless `pid` is a connection of this thread. */
void connection_name_route(struct thread *t, struct pid pid, uint64_t ref, const char *route, size_t len);
/* "10.0.0.7:40112" or "[::1]:40112". */
void connection_format_address(const struct sockaddr_storage *address, char out[PEER_TEXT]);
bool connection_is(const struct proc *p);

#endif
