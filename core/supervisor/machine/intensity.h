/* intensity.h - counts restarts within a sliding time window.
 * Owns:    the times of the restarts still inside the window, at most max_restarts of them.
 * Threads: one at a time.
 * Fails:   never. The stored times take little memory, so an allocation failure aborts the program. */
#ifndef SUPERVISOR_MACHINE_INTENSITY_H
#define SUPERVISOR_MACHINE_INTENSITY_H

#include <stdint.h>
#include "supervisor/machine/types.h"

/* The value of max_restarts that means "no limit". With this value, no restart times are stored. */
#define INTENSITY_UNLIMITED UINT32_MAX
/* The largest finite max_restarts. */
#define INTENSITY_MAX 1000000u

struct intensity {
    uint32_t max_restarts;
    uint64_t within_ms; /* length of the window; with TIME_INFINITY, restarts never expire */
    uint64_t *times;    /* a ring buffer; the oldest entry is at `first` */
    uint32_t cap;
    uint32_t first;
    uint32_t count;
};

void intensity_init(struct intensity *in, uint32_t max_restarts, uint64_t within_ms);
void intensity_fini(struct intensity *in);
/* Sets a new limit. The restarts that were counted so far still count. */
void intensity_change(struct intensity *in, uint32_t max_restarts, uint64_t within_ms);

/* Counts one restart at `now_ms` (monotonic, never decreasing). Returns true if the restart is allowed. At
 * most max_restarts restarts, including this one, are allowed within the last within_ms. */
bool intensity_add(struct intensity *in, uint64_t now_ms);
/* Returns how many more restarts are allowed at `now_ms`, or INTENSITY_UNLIMITED if there is no limit. */
uint32_t intensity_left(struct intensity *in, uint64_t now_ms);

#endif
