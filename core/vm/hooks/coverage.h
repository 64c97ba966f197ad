/* coverage.h - counts how often each line of a Lua file runs, for `dozor test --coverage`. All nodes of a test
 * share one tally.
 * Owns:    the counts.
 * Threads: any; the tally has its own lock.
 * Fails:   aborts if memory runs out. */
#ifndef VM_HOOKS_COVERAGE_H
#define VM_HOOKS_COVERAGE_H

#include <lua.h>
#include <pthread.h>

#include "base/map.h"

struct coverage {
    pthread_mutex_t lock;
    struct smap files; /* path -> struct map: line -> count */
};

void coverage_init(struct coverage *c);
void coverage_fini(struct coverage *c);
/* Counts a line of the running function, if that is from a file. Call it from a line hook. */
void coverage_count(struct coverage *c, lua_State *L, int line);

#endif
