/* listener.h - the process that accepts connections and spreads them over the workers.
 * Owns:    the listening socket; its connections end with it.
 * Threads: its worker's; listeners_* any.
 * Fails:   the start tells why the address cannot be had.
 *
 * lua/dozor/listener.lua starts it. It answers the call "stats" with { address=, connections=, accepted= }.
 * A STOP or REQ_DRAIN_SERVER drains it: it stops accepting, and its connections answer the requests that have
 * arrived. Draining has no time limit of its own; REQ_CUT_OFF or an exit signal cuts it short. */
#ifndef SERVE_LISTENER_H
#define SERVE_LISTENER_H

#include <pthread.h>
#include "base/metrics.h"
#include "proc/process.h"
#include "proc/spawn.h"

/* The listeners that a host drains when it shuts down. */
struct listeners {
    struct metrics *metrics; /* where their requests are counted, or NULL */
    pthread_mutex_t lock;
    struct list all; /* lock */
    bool closed;     /* lock: new listeners accept nothing */
};

void listeners_init(struct listeners *all, struct metrics *metrics);
void listeners_fini(struct listeners *all);
/* Calls visit for each listener, under the lock. Listeners that start later accept no connections. */
void listeners_close(struct listeners *all, struct thread *t,
                     void (*visit)(void *ctx, struct thread *t, struct pid listener), void *ctx);

/* Does the SPAWN ask for a listener? Its name is "@listener", its arguments are those of options.h. */
bool listener_is(const struct spawn *s);
/* For the `spawn` port. Takes the message. */
void listener_spawn(struct listeners *all, struct thread *t, struct slot *slot, struct msg *spawn);
/* Ends the listeners and connections of this thread, when it stops. */
void listener_end_all(struct thread *t);

#endif
