/* names.h - local registered names.
 * Owns:    the names, and the mapping from each name to its process.
 * Threads: any; protected by one lock.
 * Fails:   ERR_NAMETAKEN (*owner is the current owner), ERR_NOPROC (the process has ended), ERR_NOMEM.
 * names_end marks a process dead and releases its name in a single step, so a restarted process can register
 * the name again. */
#ifndef PROC_NAMES_H
#define PROC_NAMES_H

#include "base/map.h"
#include "proc/pid_map.h"
#include "proc/table.h"

#define NAME_BYTES_MAX 255

struct names {
    pthread_mutex_t lock;
    struct smap by_name; /* name -> struct name */
    struct pid_map by_pid;
};

int names_init(struct names *n);
void names_fini(struct names *n);
int names_register(struct names *n, struct table *t, const char *name, size_t len, struct pid pid,
                   struct pid *owner);
/* Returns false if the name was not registered. */
bool names_unregister(struct names *n, const char *name, size_t len);
/* Returns PID_NONE if the name is not registered. */
struct pid names_whereis(struct names *n, const char *name, size_t len);
/* Copies one of the process's names to `out` (NAME_BYTES_MAX + 1 bytes). Returns false if the process has no
 * name. */
bool names_find_by_pid(struct names *n, struct pid pid, char *out);
/* Frees the process's names and its slot in one step. */
void names_end(struct names *n, struct table *t, struct slot *slot);
/* Calls `visit` for each name while holding the lock. `visit` must not call any function of this module. */
void names_each(struct names *n, void (*visit)(void *ctx, const char *name, size_t len, struct pid pid),
                void *ctx);

#endif
