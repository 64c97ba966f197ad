/* history.h - the recent events of a node, stored for later queries.
 * Owns:    copies of the events: at most HISTORY_CHILDREN child events, HISTORY_NODES events about nodes,
 *          HISTORY_MISSED_SAVES reports of missed saves and HISTORY_OTHERS other events.
 * Threads: one at a time.
 * Fails:   an event is not stored if memory runs out. */
#ifndef HOST_HISTORY_H
#define HOST_HISTORY_H

#include <stddef.h>
#include <stdint.h>
#include "term/build.h"

#define HISTORY_CHILDREN     8000u
#define HISTORY_OTHERS       2000u
#define HISTORY_NODES        1000u
#define HISTORY_MISSED_SAVES 1000u
/* The byte limit for each of these kinds. */
#define HISTORY_BYTES (4u << 20)

/* Restarts and moves are also counted in one-minute slots, which are kept for one day. The counts are needed
 * because a crash loop can evict the events themselves in less than a day. */
#define HISTORY_SLOT_MS 60000u
#define HISTORY_SLOTS   1440u

struct history_slot {
    uint64_t at_ms; /* start of the slot, in Unix time */
    uint32_t restarts;
    uint32_t moves;
};

struct history_ring {
    struct history_event **events;
    uint32_t most;
    uint32_t cap;
    uint32_t first;
    uint32_t count;
    size_t bytes;
};

/* An event as its sender wrote it: a map with `type`. */
struct event {
    const uint8_t *data;
    size_t len;
    uint64_t at_ms; /* Unix time */
    uint64_t seq;
};
/* Writes the event with two more fields, `timestamp` and `seq`. */
void event_build(struct build *b, const struct event *event);
/* True for node_up and node_down, which describe one node's view of another. */
bool event_is_view_of_a_node(const char *type, size_t len);

/* Child events have a separate ring buffer, so that they do not evict node and operator events. */
struct history {
    struct history_ring children;
    struct history_ring others;
    struct history_ring nodes;        /* node_up and node_down, from which the lost nodes are derived */
    struct history_ring missed_saves; /* of all nodes; history_build leaves them out */
    uint64_t missed_count;            /* including those that have been dropped */
    struct history_slot slots[HISTORY_SLOTS];
};

void history_init(struct history *h);
void history_fini(struct history *h);
void history_add(struct history *h, const char *type, size_t type_len, const struct event *event);
/* Writes the list of events at or after `since_ms` for which `matches` returns true. If `matches` is NULL,
 * only `since_ms` filters the events. Events from the same ring buffer are in chronological order, but the
 * buffers are not merged. */
void history_build(const struct history *h, struct build *b, uint64_t since_ms,
                   bool (*matches)(const void *ctx, const char *type, size_t len), const void *ctx);
/* Writes an unordered list of { at, restarts, moves } for the slots that have a nonzero count and begin at or
 * after `since_ms`. */
void history_build_counts(const struct history *h, struct build *b, uint64_t since_ms);
/* Writes { count =, list = }: the number of all missed saves, and those that are stored of the ones after the first
 * `after`. */
void history_build_missed_saves(const struct history *h, struct build *b, uint64_t after);

#endif
