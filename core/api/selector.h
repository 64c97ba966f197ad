/* selector.h - selector functions written in C: dz_host_register_selector and
 * dz_host_register_weighted_selector.
 * Threads: any. */
#ifndef API_SELECTOR_H
#define API_SELECTOR_H

#include "api/api.h"
#include "proc/spawn.h"

/* If the SPAWN message is a request to run a C selector, takes ownership of the message and runs the selector
 * in a process on this thread. The selector's result is sent as the reply to the SPAWN. */
bool selector_handle_spawn(struct dz_host *host, struct thread *t, struct slot *slot, const struct spawn *s,
                           struct msg *msg);

#endif
