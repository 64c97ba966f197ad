/* crash_rate.h - how many crashes of one behaviour are told one by one: a few a second, then one line with
 * how many were left out.
 * Owns:    nothing.
 * Threads: one at a time.
 * Fails:   never. */
#ifndef PROC_CRASH_RATE_H
#define PROC_CRASH_RATE_H

#include <stdbool.h>
#include <stdint.h>
#include "base/log.h"

#define CRASH_LINES 10u /* of one behaviour in one second */

struct crash_rate {
    uint64_t second;
    uint32_t reported; /* in that second */
    uint32_t left_out; /* and not told of yet */
};

/* True when this crash may be told. The first one that may not be sets *over_ns to the end of its second,
 * when crash_rate_report is due; all others set it to 0. */
bool crash_rate_admit(struct crash_rate *r, uint64_t now_ns, uint64_t *over_ns);
/* Tells how many were left out, if any. */
void crash_rate_report(struct crash_rate *r, const struct log *log, const char *behavior);

#endif
