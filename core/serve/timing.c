#include "serve/timing.h"

#include <stdio.h>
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

/* The names of spans and attributes follow OpenTelemetry's semantic conventions for HTTP. The path is left out,
 * because it may contain a secret. */
static void describe(const struct timing *request)
{
    span_set_name(request->span, request->method ? request->method : "WebSocket message", NULL);
    if (!request->method)
        return;

    span_add_string(request->span, "http.request.method", request->method);
    span_add_string(request->span, "url.scheme", "http");
}

void timing_begin(struct timings **all, struct thread *t, uint64_t oldest, const struct timing *request)
{
    if (!*all || (*all)->size <= request->number - oldest)
        grow(all, oldest, request->number);

    if (request->span)
        describe(request);

    if (*all && (*all)->size > request->number - oldest)
        (*all)->ring[request->number & ((*all)->size - 1)] = *request;
    else
        span_end(t, request->span, "out_of_memory");
}

void timing_set_route(struct timings *all, uint64_t number, struct series *series, const char *route)
{
    struct timing *entry = find(all, number);
    if (entry && series)
        entry->series = series;

    if (!entry || !entry->span || !entry->method)
        return;
    const char *path = route + strcspn(route, "/");
    span_set_name(entry->span, entry->method, path);
    span_add_string(entry->span, "http.route", path);
}

static void end_span(struct timing *entry, struct thread *t, int status)
{
    char error_type[12];
    snprintf(error_type, sizeof error_type, "%d", status);
    if (status && !entry->method)
        span_set_name(entry->span, "HTTP", NULL);
    if (status)
        span_add_int(entry->span, "http.response.status_code", status);

    span_end(t, entry->span, status >= 500 ? error_type : NULL);
    entry->span = NULL;
}

void timing_end(struct timings *all, struct thread *t, uint64_t number, int status)
{
    struct timing *entry = find(all, number);
    if (entry && entry->span)
        end_span(entry, t, status);

    if (!entry || !entry->series || !status)
        return;
    double seconds = (double)(int64_t)(env_now_ns(t->rt->env) - entry->began_ns) * 1e-9;
    uint32_t bucket = 0, class = (uint32_t)status / 100 - 1;
    while (bucket < BOUND_COUNT && seconds > bounds[bucket])
        bucket++;

    metrics_add(entry->series, t->index, class < CLASSES ? class : CLASSES - 1, 1);
    metrics_add(entry->series, t->index, CELL_SUM, seconds);
    metrics_add(entry->series, t->index, CELL_BUCKET + bucket, 1);
}

void timings_delete(struct timings *all, struct thread *t)
{
    for (uint64_t i = 0; all && i < all->size; i++)
        span_end(t, all->ring[i].span, "closed");
    mem_free(all);
}
