/* strategy.h - how the exit of a child affects that child and its siblings.
 * Threads: any; everything here is pure. */
#ifndef SUPERVISOR_MACHINE_STRATEGY_H
#define SUPERVISOR_MACHINE_STRATEGY_H

#include <stddef.h>
#include <stdint.h>

enum strategy {
    ONE_FOR_ONE,
    ONE_FOR_ALL,
    REST_FOR_ONE,
    SIMPLE_ONE_FOR_ONE,
};

enum restart {
    PERMANENT,
    TRANSIENT,
    TEMPORARY,
};

/* The children that one restart affects. */
enum strategy_scope {
    SCOPE_SELF,   /* only the child that exited */
    SCOPE_ALL,    /* every child */
    SCOPE_SUFFIX, /* the child that exited, and the children after it in start order */
};

enum strategy_scope strategy_scope_of(enum strategy strategy);

/* True for `normal`, `shutdown` and a table whose code is `shutdown`. Every other reason is abnormal,
 * including malformed bytes. */
bool strategy_reason_is_normal(const uint8_t *reason, size_t len);

/* True for a table whose code is `saved_by_newer`. This error means that the child's state was saved by a
 * newer version of the code than the version on this node. */
bool strategy_reason_is_too_old(const uint8_t *reason, size_t len);

/* True if a child must be restarted after exiting on its own with this reason. */
bool strategy_restarts(enum restart restart, const uint8_t *reason, size_t len);

const char *strategy_name(enum strategy strategy);

#endif
