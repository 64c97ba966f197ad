/* crash_rate.h - limits the crash reports of one behaviour to a few per second. An extra log line gives the
 * number of suppressed reports, and a metric counts all crashes.
 * Threads: one at a time for each `struct crash_rate`.
 * Fails:   never. */
#ifndef BASE_CRASH_RATE_H
#define BASE_CRASH_RATE_H

#include <stdint.h>
#include "base/log.h"
#include "base/metrics.h"

#define CRASH_LINES 10u /* maximum crash reports per behaviour per second */

struct crash_rate {
    uint64_t second;
    uint32_t reported; /* number of crashes reported during `second` */
    uint32_t left_out; /* suppressed reports that have not been summarized yet */
};

/* Returns true if this crash may be reported. The first suppressed crash sets *over_ns to the end of the
 * current second. Call crash_rate_report at that time. All other calls set *over_ns to 0. */
bool crash_rate_admit(struct crash_rate *r, uint64_t now_ns, uint64_t *over_ns);
/* Logs the number of suppressed reports, if any. */
void crash_rate_report(struct crash_rate *r, const struct log *log, const char *behavior);
/* Adds a crash to the metric dozor_crashes_total, unless a limit of the metrics has been reached. */
void crash_rate_count(struct metrics *all, const char *behavior);

#endif
