/* behavior.h - processes whose behaviour is written in C.
 * Threads: each function runs on the affected worker; behavior_exists may run on any thread. */
#ifndef API_BEHAVIOR_H
#define API_BEHAVIOR_H

#include "api/api.h"
#include "proc/spawn.h"

/* Returns the C behaviour registered under this name, or NULL. */
struct c_behavior *behavior_find(struct dz_host *host, const char *name, size_t len);
/* Returns true if a C behaviour is registered under this name. `host` points to a struct host. */
bool behavior_exists(void *host, const char *name, size_t len);
/* If the SPAWN message is for a plain C process (one that does not run through activation.h), starts the process
 * and takes ownership of the message. */
bool behavior_spawn(struct dz_host *host, struct thread *t, struct slot *slot, const struct spawn *s,
                    struct msg *msg);
/* Called when this thread's worker is lost. The running callback may still be reading the messages of the
 * process's pending calls, so those messages are not freed. Placeholders take their place. */
void behavior_worker_lost(struct thread *t);
/* Terminates the C processes of this thread when the thread stops. */
void behavior_worker_ends(struct thread *t);

#endif
