#include "serve/timing.h"

#include <string.h>
#include "base/alloc.h"

#define MAX_SERIES  2000u
#define KEY_BYTES   320u /* longer routes are truncated */
#define CLASSES     5u
#define CELL_SUM    CLASSES
#define CELL_BUCKET (CLASSES + 1)

/* The upper bounds of the buckets, in seconds. A final bucket counts all longer requests. */
#define BOUNDS     0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10
#define QUOTE(...) #__VA_ARGS__
#define TEXT(...)  QUOTE(__VA_ARGS__)
static const double bounds[] = {BOUNDS};
#define BOUND_COUNT (sizeof bounds / sizeof bounds[0])

struct timing {
    uint64_t number;
    uint64_t began_ns;
    struct series *series;
};

/* A ring, indexed by the request's number. It has one entry unless the client pipelines requests. */
struct timings {
    uint64_t size; /* a power of two */
    struct timing ring[];
};

struct metric *timing_define(struct metrics *all)
{
    static const struct metric_spec spec = {
        .name = "dozor_http",
        .about = "{\"type\":\"requests\",\"labels\":[\"server\",\"route\"],\"buckets\":[" TEXT(BOUNDS) "]}",
        .cells = CELL_BUCKET + BOUND_COUNT + 1,
        .max_series = MAX_SERIES,
    };
    return metrics_define(all, &spec);
}

struct series *timing_series(struct metric *requests, const char *server, const char *route, size_t len)
{
    char key[KEY_BYTES];
    size_t at = strlen(server) + 1;
    len = len < sizeof key - at ? len : sizeof key - at;
    memcpy(key, server, at);
    memcpy(key + at, route, len);
    return metrics_series(requests, key, at + len);
}

static struct timing *find(struct timings *t, uint64_t number)
{
    struct timing *entry = t ? &t->ring[number & (t->size - 1)] : NULL;
    return entry && entry->number == number ? entry : NULL;
}

static void grow(struct timings **t, uint64_t oldest, uint64_t number)
{
    uint64_t size = 1;
    while (size <= number - oldest)
        size *= 2;
    struct timings *larger = mem_zalloc(1, sizeof *larger + size * sizeof larger->ring[0]);
    if (!larger)
        return;
    larger->size = size;
    for (uint64_t n = oldest; n < number; n++)
        if (find(*t, n))
            larger->ring[n & (size - 1)] = *find(*t, n);
    mem_free(*t);
    *t = larger;
}

void timing_begin(struct timings **t, uint64_t oldest, uint64_t number, struct series *series,
                  uint64_t now_ns)
{
    if (!*t || (*t)->size <= number - oldest)
        grow(t, oldest, number);
    if (*t)
        (*t)->ring[number & ((*t)->size - 1)] = (struct timing){number, now_ns, series};
}

void timing_move(struct timings *t, uint64_t number, struct series *series)
{
    struct timing *entry = find(t, number);
    if (entry && series)
        entry->series = series;
}

void timing_end(struct timings *t, uint64_t number, int status, uint32_t thread, uint64_t now_ns)
{
    const struct timing *entry = find(t, number);
    if (!entry || !entry->series)
        return;
    double seconds = (double)(int64_t)(now_ns - entry->began_ns) * 1e-9;
    uint32_t bucket = 0, class = (uint32_t)status / 100 - 1;
    while (bucket < BOUND_COUNT && seconds > bounds[bucket])
        bucket++;
    metrics_add(entry->series, thread, class < CLASSES ? class : CLASSES - 1, 1);
    metrics_add(entry->series, thread, CELL_SUM, seconds);
    metrics_add(entry->series, thread, CELL_BUCKET + bucket, 1);
}
