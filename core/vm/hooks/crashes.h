/* crashes.h - the unexpected crashes of a test or a simulation, on all its nodes.
 * Owns:    the patterns of the expected crashes, and the report of the first unexpected one.
 * Threads: any; it has its own lock.
 * Fails:   aborts when out of memory. */
#ifndef VM_HOOKS_CRASHES_H
#define VM_HOOKS_CRASHES_H

#include <pthread.h>
#include <stdint.h>
#include "base/buf.h"
#include "base/log.h"

struct blob;

struct crash_tally {
    pthread_mutex_t lock;
    struct buf expected; /* substrings of expected errors, each terminated by NUL */
    /* Set by the simulator while faults are injected. An error that a fault can cause, such as `timeout`, is
     * then not counted. */
    bool has_faults;
    uint32_t count;
    struct buf first;   /* the report of the first crash that was counted */
    bool is_unreadable; /* the first crash came from loading a record that incompatible code had saved */
};

void crashes_init(struct crash_tally *c);
void crashes_fini(struct crash_tally *c);
/* From now on, a crash is not counted if the text of its error contains `text`. */
void crashes_expect(struct crash_tally *c, const char *text);
/* Counts a crash, unless it is expected or could be caused by an injected fault. `fields` are the fields of
 * the crash's log entry. Does nothing if `c` is NULL. */
void crashes_add(struct crash_tally *c, const struct blob *reason, const struct log_field *fields,
                 size_t count);
/* The number of crashes that have been counted since the last crashes_take. */
uint32_t crashes_count(struct crash_tally *c);
/* Returns the number of crashes and moves the first one's report to `report`, which the caller finalizes.
 * Also resets the count, the expected errors and `has_faults`. */
uint32_t crashes_take(struct crash_tally *c, struct buf *report);

#endif
