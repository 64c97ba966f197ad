#include "proc/crash_rate.h"

#include <stdio.h>

#define NS_PER_S 1000000000ull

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
