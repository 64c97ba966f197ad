/* listener.h - the process that accepts connections and spreads them over the workers.
 * Owns:    the listening socket; its connections end with it.
 * Threads: its worker's.
 * Fails:   the start tells why the address cannot be had.
 *
 * lua/dozor/listener.lua starts it. It answers the call "stats" with { address=, connections=, accepted= }. */
#ifndef SERVE_LISTENER_H
#define SERVE_LISTENER_H

#include "proc/process.h"
#include "proc/spawn.h"

/* Does the SPAWN ask for a listener? Its name is "@listener", its arguments are those of options.h. */
bool listener_is(const struct spawn *s);
/* For the `spawn` port. Takes the message. */
void listener_spawn(struct thread *t, struct slot *slot, struct msg *spawn);
/* Ends the listeners and connections of this thread, when it stops. */
void listener_end_all(struct thread *t);

#endif
