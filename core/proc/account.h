/* account.h - the finished and failed work of one supervisor on this host. work.h keeps the accounts.
 * Owns:    the account's tallies.
 * Threads: any, under rt.work.lock. */
#ifndef PROC_ACCOUNT_H
#define PROC_ACCOUNT_H

#include <stdatomic.h>

#include "proc/pid.h"
#include "term/build.h"

#define ACCOUNT_KEPT_MS      600000u /* how long a failure is remembered */
#define ACCOUNT_TIMES        5u      /* COUNT of lua/dozor/inspect/recurrence.lua */
#define ACCOUNT_REASON_BYTES 160u

/* The work that one thread has finished for one account. Only that thread writes `finished`. */
struct work_tally {
    _Atomic uint64_t finished;
    struct work_tally *next;
    uint32_t thread;
    char padding[44]; /* keeps the counters of two threads in different cache lines */
};

/* An account's totals just before a failure. */
struct account_mark {
    uint64_t at_ms, finished, failed, failed_attempts;
};

struct account {
    struct pid supervisor;
    uint32_t owners;
    uint64_t kept_until_ms;
    struct work_tally *tallies;
    uint64_t failed;
    uint64_t failed_attempts;                /* the part of `failed` that were attempts of workflows */
    uint64_t former_finished, former_failed; /* of a root: the totals of the freed accounts below it */
    struct account_mark marks[2];            /* the recent work is that since marks[0] */
    uint64_t series_began_ms, series_count;  /* the failures since the last pause of ACCOUNT_KEPT_MS */
    uint64_t failed_at_ms[ACCOUNT_TIMES];    /* the last of those, as a ring */
    char reason[ACCOUNT_REASON_BYTES];
    struct { /* what the running work_report has found */
        uint64_t oldest_ms, stalled_ms;
        uint32_t stalled_count;
        struct pid stalled;
    } found;
};

void account_free(void *account);
uint64_t account_finished(const struct account *a);
/* Counts a failure, and keeps the account for ACCOUNT_KEPT_MS. A long reason is cut. */
void account_fail(struct account *a, uint64_t now_ms, bool is_attempt, const char *reason);
/* Appends the field `recent` of dozor.inspect.Account (lua/dozor/inspect/work.lua), or nil. */
void account_build_recent(struct build *b, const struct account *a, uint64_t now);

#endif
