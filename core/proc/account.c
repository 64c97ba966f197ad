#include "proc/account.h"

#include <stdio.h>

#include "base/alloc.h"

#define MARK_MS 30000u /* the least time between two marks */

uint64_t account_finished(const struct account *a)
{
    uint64_t sum = 0;
    for (const struct work_tally *tally = a->tallies; tally; tally = tally->next)
        sum += atomic_load_explicit(&tally->finished, memory_order_relaxed);
    return sum;
}

void account_free(void *account)
{
    struct account *a = account;
    for (struct work_tally *tally = a->tallies, *next; tally; tally = next) {
        next = tally->next;
        mem_free(tally);
    }
    mem_free(a);
}

/* Returns a mark from MARK_MS before `now`. Nothing was recorded then, so the work since the last mark is
 * assumed to have been spread evenly. */
static struct account_mark mark_before(const struct account *a, struct account_mark now)
{
    uint64_t span_ms = now.at_ms - a->marks[1].at_ms, finished = now.finished - a->marks[1].finished;
    now.finished -= span_ms > MARK_MS ? (uint64_t)((double)finished * MARK_MS / (double)span_ms) : finished;
    return now;
}

/* Only failures move the marks, so the recent share of failures does not depend on when it is read. */
void account_fail(struct account *a, uint64_t now_ms, bool is_attempt, const char *reason)
{
    struct account_mark now = {now_ms, account_finished(a), a->failed, a->failed_attempts};
    if (!a->series_count ||
        now.at_ms - a->failed_at_ms[(a->series_count - 1) % ACCOUNT_TIMES] >= ACCOUNT_KEPT_MS) {
        a->marks[0] = mark_before(a, now);
        a->marks[1] = now;
        a->series_began_ms = now.at_ms;
        a->series_count = 0;
    } else if (now.at_ms - a->marks[1].at_ms >= MARK_MS) {
        a->marks[0] = a->marks[1];
        a->marks[1] = now;
    }

    a->failed++;
    a->failed_attempts += is_attempt;
    a->failed_at_ms[a->series_count++ % ACCOUNT_TIMES] = now.at_ms;
    a->kept_until_ms = now.at_ms + ACCOUNT_KEPT_MS;
    snprintf(a->reason, sizeof a->reason, "%s", reason);
}

void account_build_recent(struct build *b, const struct account *a, uint64_t now)
{
    uint64_t count = a->series_count < ACCOUNT_TIMES ? a->series_count : ACCOUNT_TIMES;
    if (!count || now - a->failed_at_ms[(a->series_count - 1) % ACCOUNT_TIMES] >= ACCOUNT_KEPT_MS) {
        build_nil(b);
        return;
    }

    build_map(b, 6);
    build_kint(b, "finished", (int64_t)(account_finished(a) - a->marks[0].finished));
    build_kint(b, "failed", (int64_t)(a->failed - a->marks[0].failed));
    build_kint(b, "failed_attempts", (int64_t)(a->failed_attempts - a->marks[0].failed_attempts));
    build_kint(b, "first_ms", (int64_t)(now - a->series_began_ms));
    build_kstring(b, "reason", a->reason);
    build_key(b, "ages_ms");
    build_array(b, (uint32_t)count);
    for (uint64_t i = a->series_count - count; i < a->series_count; i++)
        build_uint(b, now - a->failed_at_ms[i % ACCOUNT_TIMES]);
}
