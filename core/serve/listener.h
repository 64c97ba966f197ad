/* listener.h - the process that accepts connections and spreads them over the workers.
 * Owns:    the listening socket; the connections end when the listener exits.
 * Threads: the listener's worker (sched_listener_worker), which runs no user code; listeners_* on any thread.
 * Fails:   if the address cannot be bound or a TLS file is unusable, the listener fails to start and reports
 *          the reason.
 *
 * lua/dozor/listener.lua starts the listener. The listener replies to the call "stats" with { address=,
 * connections=, accepted= }. A STOP or REQ_DRAIN_SERVER message drains the listener. The listener stops
 * accepting connections, and the existing connections reply to the requests that have already arrived.
 * Draining has no time limit of its own, but can be cut short by REQ_CUT_OFF or an exit signal. */
#ifndef SERVE_LISTENER_H
#define SERVE_LISTENER_H

#include <pthread.h>
#include "base/metrics.h"
#include "proc/process.h"
#include "proc/spawn.h"
#include "serve/tls_server.h"
#include "term/build.h"

/* The listeners that a host drains when it shuts down. */
struct listeners {
    struct metrics *metrics; /* the registry for the listeners' request metrics, or NULL */
    pthread_mutex_t lock;
    struct list all;  /* guarded by `lock` */
    struct smap kept; /* guarded by `lock`; by address, an int: a stopped listener's socket, or -1 */
    bool closed;      /* guarded by `lock`; if true, new listeners accept no connections */
    /* The struct tls_server of each server that has run, by address and files. An entry is never removed.
     * Only the listeners' worker uses this map. */
    struct smap tls;
    struct tls_pairs tls_pairs;
};

void listeners_init(struct listeners *all, struct metrics *metrics);
void listeners_fini(struct listeners *all);
/* Calls `visit` for each listener while holding the lock. Listeners that start later accept no
 * connections. */
void listeners_close(struct listeners *all, struct thread *t,
                     void (*visit)(void *ctx, struct thread *t, struct pid listener), void *ctx);

/* From now on, a listener at this address, such as "127.0.0.1:80", leaves its socket to the next one when it
 * gets a STOP. New clients wait in the backlog meanwhile. Returns 0 or ERR_NOMEM. */
int listeners_keep(struct listeners *all, const char *address, size_t len);
/* Ends that for all addresses, and closes the sockets that no listener has taken. */
void listeners_release(struct listeners *all);

/* Builds the list of { address, connections, max_connections, accept_error, certificates } of all listeners.
 * `accept_error` is nil unless the listener is waiting for descriptors or memory. `certificates` is nil
 * without TLS. */
void listeners_build(struct listeners *all, struct build *b);

/* Returns true if the SPAWN message requests a listener, that is, if the behaviour name is "@listener".
 * options.h describes the listener's arguments. */
bool listener_is(const struct spawn *s);
/* Starts a listener in response to a SPAWN message. Takes ownership of the message. */
void listener_spawn(struct listeners *all, struct thread *t, struct slot *slot, struct msg *spawn);
/* Ends the listeners and connections of this thread. Called when the thread stops. */
void listener_end_all(struct thread *t);

#endif
