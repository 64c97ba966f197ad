/* behavior.h - processes whose behaviour is written in C.
 * Threads: each function on the worker it is about; `exists` any. */
#ifndef API_BEHAVIOR_H
#define API_BEHAVIOR_H

#include "api/api.h"
#include "proc/spawn.h"

/* The registered behaviour, or NULL. */
struct c_behavior *behavior_find(struct dz_host *host, const char *name, size_t len);
/* `host` is a struct host. */
bool behavior_exists(void *host, const char *name, size_t len);
/* Starts the process and takes the message, if the SPAWN is for a plain C process. */
bool behavior_spawn(struct dz_host *host, struct thread *t, struct slot *slot, const struct spawn *s,
                    struct msg *msg);
/* The worker of this thread is lost: messages that the callback under way may be reading are left to it, and others are
 * pending in their place. */
void behavior_worker_lost(struct thread *t);
/* Ends the C processes of this thread, which stops. */
void behavior_worker_ends(struct thread *t);

#endif
