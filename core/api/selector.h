/* selector.h - selector functions written in C: dz_host_register_selector.
 * Threads: any. */
#ifndef API_SELECTOR_H
#define API_SELECTOR_H

#include "api/api.h"
#include "proc/spawn.h"

/* If the SPAWN asks to run one, it runs in a process of this thread, and its result answers the SPAWN. Then takes the message. */
bool selector_answer(struct dz_host *host, struct thread *t, struct slot *slot, const struct spawn *s,
                     struct msg *msg);

#endif
