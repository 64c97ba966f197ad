/* types.h - the basic types and constants of supervision.
 * Threads: any. */
#ifndef SUPERVISOR_MACHINE_TYPES_H
#define SUPERVISOR_MACHINE_TYPES_H

#include <stdint.h>
#include "term/fields.h"

#define SUP_NO_NODE    UINT32_MAX
#define SUP_ANY_WORKER UINT32_MAX

/* Represents "infinity" in every time value. */
#define TIME_INFINITY UINT64_MAX

/* The maximum number of concurrent starts on one node when many children are being relocated at once. */
#define SUP_STARTS_PER_NODE 64u
/* After nodes have refused a child this many times in a row, the child becomes pending. */
#define SUP_REFUSALS_MAX 8u
/* The initial and maximum delay between placement attempts for a pending child whose spec has no backoff. */
#define SUP_PENDING_INITIAL_MS 1000u
#define SUP_PENDING_MAX_MS     30000u
/* A child that exceeds its own restart limit is paused. These constants are the initial pause, the maximum
 * pause, and the crash-free time that resets the pause. */
#define SUP_PAUSE_INITIAL_MS 1000u
#define SUP_PAUSE_MAX_MS     60000u
#define SUP_PAUSE_RESET_MS   60000u
/* The root epoch of a failover unit (see units.h) is the first number of its epoch, and equals its fencing
 * token times SUP_TOKEN_STEP. If the unit is a whole tree, the number of its starts is added. That number is
 * capped below SUP_TOKEN_STEP, so a restart never reaches the root epoch of the next token. */
#define SUP_TOKEN_STEP UINT64_C(1024)
#define SUP_TOKEN_MAX  (INT64_MAX / SUP_TOKEN_STEP)
/* How long a selector function may take. */
#define SUP_SELECT_MS      1000u
#define SUP_SELECT_OVERDUE "the selector did not return within 1 s"
/* How long a node may take to report whether it has a behaviour. */
#define SUP_PROBE_MS 5000u
/* The maximum nesting depth of supervisors. Without a limit, specs defined by functions could nest endlessly.
 * The limit also ensures that nested errors fit into one term. */
#define SUP_LEVELS_MAX 60u

/* A reference to a function or table in a particular Lua state. This is the payload of EXT_FUNCTION. */
struct sup_function {
    uint32_t worker;
    uint32_t generation;
    uint32_t number;
    char kind; /* 'f' function, 't' table */
};

#endif
