/* names.h - local registered names.
 * Owns:    the names and which process has each.
 * Threads: any; one lock.
 * Fails:   ERR_NAMETAKEN (*owner is the current owner), ERR_NOPROC (the process has ended), ERR_NOMEM.
 * A name is released in the same step that marks its process dead (names_end), so a restarted process
 * can take it. */
#ifndef PROC_NAMES_H
#define PROC_NAMES_H

#include "base/map.h"
#include "proc/pid_map.h"
#include "proc/table.h"

#define NAME_BYTES_MAX 255

struct names {
    pthread_mutex_t lock;
    struct smap by_name; /* struct name */
    struct pid_map by_pid;
};

int names_init(struct names *n);
void names_fini(struct names *n);
int names_register(struct names *n, struct table *t, const char *name, size_t len, struct pid pid,
                   struct pid *owner);
/* False when the name was not registered. */
bool names_unregister(struct names *n, const char *name, size_t len);
/* Returns PID_NONE if the name is not registered. */
struct pid names_whereis(struct names *n, const char *name, size_t len);
/* One of the process's names, copied to `out` (NAME_BYTES_MAX + 1 bytes); false if it has none. */
bool names_find_by_pid(struct names *n, struct pid pid, char *out);
/* Frees the process's names and its slot in one step. */
void names_end(struct names *n, struct table *t, struct slot *slot);
/* Calls visit for each name under the lock; visit may not call back into names. */
void names_each(struct names *n, void (*visit)(void *ctx, const char *name, size_t len, struct pid pid),
                void *ctx);

#endif
