/* strategy.h - what the end of a child means for it and for its siblings.
 * Owns:    nothing.
 * Threads: any; everything here is pure. */
#ifndef SUP_STRATEGY_H
#define SUP_STRATEGY_H

#include <stdbool.h>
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

/* Which children one restart touches. */
enum strategy_scope {
    SCOPE_SELF,   /* the dead child only */
    SCOPE_ALL,    /* every child */
    SCOPE_SUFFIX, /* the dead child and those behind it in start order */
};

enum strategy_scope strategy_scope_of(enum strategy strategy);

/* True for `normal`, `shutdown` and a table whose code is `shutdown`; everything else, malformed bytes too,
 * is abnormal. */
bool strategy_reason_is_normal(const uint8_t *reason, size_t len);

/* True for a table whose code is `saved_by_newer`: the child's record is too new for this node's code. */
bool strategy_reason_is_too_old(const uint8_t *reason, size_t len);

/* Whether a child that ended by itself with this reason is started again. */
bool strategy_restarts(enum restart restart, const uint8_t *reason, size_t len);

const char *strategy_name(enum strategy strategy);

#endif
