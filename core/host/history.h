/* history.h - the last events of a node, for those who ask later what happened.
 * Owns:    copies of the events, HISTORY_CHILDREN and HISTORY_OTHERS at most.
 * Threads: one at a time.
 * Fails:   an event that finds no memory is not kept. */
#ifndef HOST_HISTORY_H
#define HOST_HISTORY_H

#include <stddef.h>
#include <stdint.h>
#include "term/build.h"

#define HISTORY_CHILDREN 8000u
#define HISTORY_OTHERS   2000u
/* The most bytes of children's events, and of others. */
#define HISTORY_BYTES (4u << 20)

/* Restarts and moves are counted by the quarter of an hour, for a day: a crash loop pushes their events out sooner. */
#define HISTORY_SLOT_MS 900000u
#define HISTORY_SLOTS   96u

struct history_slot {
    uint64_t at_ms; /* its beginning, since 1970 */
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
    uint64_t at_ms; /* since 1970 */
    uint64_t seq;
};
/* Writes the event with two more fields, `timestamp` and `seq`. */
void event_build(struct build *b, const struct event *event);

/* Children's events have a ring of their own, so that they do not push out events of nodes and operators. */
struct history {
    struct history_ring children;
    struct history_ring others;
    struct history_slot slots[HISTORY_SLOTS];
};

void history_init(struct history *h);
void history_fini(struct history *h);
void history_add(struct history *h, const char *type, size_t type_len, const struct event *event);
/* The list of those from `since_ms` on for which `wants` is true (NULL: all); each sort in its order. */
void history_build(const struct history *h, struct build *b, uint64_t since_ms,
                   bool (*wants)(const void *ctx, const char *type, size_t len), const void *ctx);
/* The list of { at, restarts, moves } for the slots that count any and begin at `since_ms` or later, in no order. */
void history_build_counts(const struct history *h, struct build *b, uint64_t since_ms);

#endif
