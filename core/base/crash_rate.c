#include "base/crash_rate.h"

#include <stdio.h>
#include <string.h>

#define NS_PER_S      1000000000ull
#define MAX_BEHAVIORS 1000u

bool crash_rate_admit(struct crash_rate *r, uint64_t now_ns, uint64_t *over_ns)
{
    uint64_t second = now_ns / NS_PER_S;
    *over_ns = 0;
    if (r->second != second) {
        r->second = second;
        r->reported = 0;
    }

    if (r->reported++ < CRASH_LINES)
        return true;
    if (r->left_out++ == 0)
        *over_ns = (second + 1) * NS_PER_S;
    return false;
}

void crash_rate_report(struct crash_rate *r, const struct log *log, const char *behavior)
{
    char count[16];
    if (r->left_out == 0)
        return;

    snprintf(count, sizeof count, "%u", (unsigned)r->left_out);
    r->left_out = 0;
    log_error(log, "too many crashes; further reports are suppressed", "behavior", behavior,
              LOG_NUMBER("left_out", count), NULL);
}

void crash_rate_count(struct metrics *all, const char *behavior)
{
    struct metric_spec spec = {
        .name = "dozor_crashes",
        .about = "{\"type\":\"counter\",\"labels\":[\"behavior\"],\"buckets\":[],"
                 "\"help\":\"Processes that have crashed, or were killed for their use of time or memory.\"}",
        .cells = 1,
        .max_series = MAX_BEHAVIORS,
        .suffixes = metrics_suffixes("counter"),
    };

    struct metric *crashes = metrics_define(all, &spec);
    struct series *series = crashes ? metrics_series(crashes, behavior, strlen(behavior)) : NULL;
    if (series)
        metrics_add(series, 0, 0, 1);
}
