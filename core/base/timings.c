#include "base/timings.h"

#include <stdio.h>
#include <string.h>
#include "base/alloc.h"

#define MINUTE_NS UINT64_C(60000000000)
#define SLOW_NS   UINT64_C(1000000)

static const double bounds[] = {TIMING_BOUNDS};
static_assert(sizeof bounds / sizeof bounds[0] == TIMING_BUCKETS - 1, "one more bucket than bounds");

/* The first piece of work in a minute opens it, so a series needs no timer. */
struct minute {
    uint64_t ends_ns;            /* 0: unused */
    double before[TIMING_CELLS]; /* the cells when the minute was opened */
    uint32_t count;
    struct slow_work slowest[TIMING_SLOWEST];
};

struct recent {
    /* These two only decide whether the lock is needed, so they are accessed with relaxed ordering. */
    _Atomic uint64_t ends_ns;        /* of the current minute */
    _Atomic uint64_t floor_ns;       /* shorter work is not among its slowest */
    struct minute current, previous; /* protected by metrics.lock */
};

static void observe(struct series *s, uint32_t thread, enum timing_cell histogram, uint64_t ns)
{
    double seconds = (double)(int64_t)ns * 1e-9;
    uint32_t bucket = 0;
    while (bucket < TIMING_BUCKETS - 1 && seconds > bounds[bucket])
        bucket++;

    if (ns > 0)
        metrics_add(s, thread, histogram, seconds);
    metrics_add(s, thread, histogram + 1 + bucket, 1);
}

static void open_minute(struct series *s, struct recent *r, uint64_t now_ns)
{
    r->previous = r->current;
    r->current.ends_ns = now_ns - now_ns % MINUTE_NS + MINUTE_NS;
    r->current.count = 0;
    for (uint32_t i = 0; i < TIMING_CELLS; i++)
        r->current.before[i] = metrics_get(s, i);

    atomic_store_explicit(&r->ends_ns, r->current.ends_ns, memory_order_relaxed);
    atomic_store_explicit(&r->floor_ns, SLOW_NS, memory_order_relaxed);
}

static struct slow_work *fastest_of(struct minute *m)
{
    struct slow_work *fastest = &m->slowest[0];
    for (uint32_t i = 1; i < m->count; i++)
        if (m->slowest[i].duration_ns < fastest->duration_ns)
            fastest = &m->slowest[i];
    return fastest;
}

static void note_slow(struct recent *r, const struct timed_work *work)
{
    struct minute *m = &r->current;
    struct slow_work *slow = m->count < TIMING_SLOWEST ? &m->slowest[m->count++] : fastest_of(m);
    slow->ended_ns = work->now_ns;
    slow->duration_ns = work->duration_ns;
    snprintf(slow->child, sizeof slow->child, "%s", work->child ? work->child : "");
    if (!trace_format_id(work->trace, slow->trace_id))
        slow->trace_id[0] = '\0';

    if (m->count == TIMING_SLOWEST)
        atomic_store_explicit(&r->floor_ns, fastest_of(m)->duration_ns + 1, memory_order_relaxed);
}

static bool is_slow(const struct recent *r, const struct timed_work *work)
{
    return work->duration_ns >= atomic_load_explicit(&r->floor_ns, memory_order_relaxed);
}

static void update_recent(struct metrics *all, struct series *s, const struct timed_work *work)
{
    pthread_mutex_lock(&all->lock);
    struct recent *r = atomic_load_explicit(&s->recent, memory_order_relaxed); /* written under the lock */
    if (!r) {
        r = mem_zalloc(1, sizeof *r);
        atomic_store_explicit(&s->recent, r, memory_order_release);
    }

    if (r && work->now_ns >= r->current.ends_ns)
        open_minute(s, r, work->now_ns);
    if (r && is_slow(r, work))
        note_slow(r, work);
    pthread_mutex_unlock(&all->lock);
}

void timings_record(struct metrics *all, struct series *s, uint32_t thread, const struct timed_work *work)
{
    /* acquire: pairs with the release in update_recent. */
    const struct recent *r = atomic_load_explicit(&s->recent, memory_order_acquire);
    if (!r || work->now_ns >= atomic_load_explicit(&r->ends_ns, memory_order_relaxed) || is_slow(r, work))
        update_recent(all, s, work);

    observe(s, thread, TIMING_DURATION, work->duration_ns);
    if (work->wait_ns >= 0)
        observe(s, thread, TIMING_WAIT, (uint64_t)work->wait_ns);
    if (work->has_failed)
        metrics_add(s, thread, TIMING_FAILURES, 1);
}

static void read_minute(const struct minute *m, const struct series *s, struct recent_timings *out)
{
    if (m->ends_ns <= out->since_ns)
        return;

    for (uint32_t i = 0; i < TIMING_CELLS; i++)
        out->cells[i] = metrics_get(s, i) - m->before[i];
    memcpy(out->slowest + out->slow_count, m->slowest, m->count * sizeof m->slowest[0]);
    out->slow_count += m->count;
}

void timings_read_recent(struct metrics *all, struct series *s, uint64_t now_ns, struct recent_timings *out)
{
    memset(out->cells, 0, sizeof out->cells);
    out->slow_count = 0;
    out->since_ns = now_ns < MINUTE_NS ? 0 : now_ns - now_ns % MINUTE_NS - MINUTE_NS;

    pthread_mutex_lock(&all->lock);
    const struct recent *r = atomic_load_explicit(&s->recent, memory_order_relaxed); /* see update_recent */
    if (r) {
        read_minute(&r->current, s, out);
        read_minute(&r->previous, s, out);
    }
    pthread_mutex_unlock(&all->lock);
}
