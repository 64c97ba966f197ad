/* types.h - the plain values supervision speaks of.
 * Owns:    nothing.
 * Threads: any. */
#ifndef SUP_TYPES_H
#define SUP_TYPES_H

#include <stdbool.h>
#include <stdint.h>
#include "term/fields.h"

#define SUP_NO_NODE    UINT32_MAX
#define SUP_ANY_WORKER UINT32_MAX

/* "infinity" wherever a time is. */
#define TIME_INFINITY UINT64_MAX

/* Starts under way on one node when many children are placed anew at once. */
#define SUP_STARTS_PER_NODE 64u
/* Refusals in a row after which a child waits for a node. */
#define SUP_REFUSALS_MAX 8u
/* Pauses before a child without a node is tried again, if its spec has no backoff: the first, and the
 * longest. */
#define SUP_PENDING_INITIAL_MS 1000u
#define SUP_PENDING_MAX_MS     30000u
/* Pauses of a child that exceeds its own restart limit: the first, the longest, and the time without a
 * counted crash after which they start over. */
#define SUP_PAUSE_INITIAL_MS 1000u
#define SUP_PAUSE_MAX_MS     60000u
#define SUP_PAUSE_RESET_MS   60000u
/* The root epoch of a unit is its fencing token times SUP_TOKEN_STEP. The numbers in between count the
 * restarts of a tree, so that no restart overtakes the next token. */
#define SUP_TOKEN_STEP UINT64_C(65536)
#define SUP_TOKEN_MAX  (INT64_MAX / SUP_TOKEN_STEP)
/* How long a selector function may take. */
#define SUP_ASK_MS      1000u
#define SUP_ASK_OVERDUE "the selector did not answer within 1 s"
/* How long a node may take to say whether it has a behaviour. */
#define SUP_PROBE_MS 5000u
/* The deepest nesting of supervisors. Specs that are functions could name each other without end, and the
 * errors on the way back, one inside the other, have to fit into a term. */
#define SUP_LEVELS_MAX 60u

/* A function or table of one Lua state, as EXT_FUNCTION carries it. */
struct sup_function {
    uint32_t worker;
    uint32_t generation;
    uint32_t number;
    char kind; /* 'f' function, 't' table */
};

#endif
