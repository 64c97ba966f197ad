/* timings.h - the series of a metric that times some kind of work. Besides the histogram, such a series has the
 * totals of the last one to two minutes, and the slowest pieces of work in that time.
 * Owns:    series.recent.
 * Threads: any. Most updates take no lock.
 * Fails:   never; when out of memory, a series has no recent data. */
#ifndef BASE_TIMINGS_H
#define BASE_TIMINGS_H

#include "base/metrics.h"
#include "base/trace.h"

/* The upper bounds of the buckets, in seconds. A final bucket counts everything longer. */
#define TIMING_BOUNDS                                                                                        \
    0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60
#define TIMING_BUCKETS 18u
#define TIMING_SLOWEST 8u /* for each minute */
#define TIMING_CHILD   160u

/* The cells of a series. A histogram consists of the sum in seconds, and the count of each bucket. */
enum timing_cell {
    TIMING_FAILURES = 0,
    TIMING_DURATION = 1,
    TIMING_WAIT = TIMING_DURATION + 1 + TIMING_BUCKETS,
    TIMING_CELLS = TIMING_WAIT + 1 + TIMING_BUCKETS,
};

/* A piece of work that has ended. */
struct timed_work {
    uint64_t now_ns;
    uint64_t duration_ns;
    int64_t wait_ns; /* before the work began; negative if it is not known */
    bool has_failed;
    const char *child;         /* its path, or NULL */
    const struct trace *trace; /* or NULL */
};

struct slow_work {
    uint64_t ended_ns;
    uint64_t duration_ns;
    char child[TIMING_CHILD];     /* empty if there is none */
    char trace_id[TRACE_ID_TEXT]; /* likewise */
};

struct recent_timings {
    uint64_t since_ns;
    double cells[TIMING_CELLS];
    uint32_t slow_count;
    struct slow_work slowest[2 * TIMING_SLOWEST]; /* in no order; only work that has taken 1 ms or more */
};

/* `thread` is as for metrics_add. */
void timings_record(struct metrics *all, struct series *s, uint32_t thread, const struct timed_work *work);
void timings_read_recent(struct metrics *all, struct series *s, uint64_t now_ns, struct recent_timings *out);

#endif
