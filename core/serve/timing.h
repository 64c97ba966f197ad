/* timing.h - counts and times the HTTP requests of one connection, by server and route.
 * Owns:    the start time, the metric series and the span of each request that is awaiting a response.
 * Threads: the connection's worker.
 * Fails:   never fails a request; when out of memory, the request is not counted. */
#ifndef SERVE_TIMING_H
#define SERVE_TIMING_H

#include "base/metrics.h"
#include "proc/tracer.h"

struct timings; /* NULL is an empty set */

struct timing {
    uint64_t number;
    uint64_t began_ns;
    struct series *series;
    const char *method; /* static; NULL for a WebSocket message, and for a request that could not be parsed */
    struct span *span;  /* NULL unless the request's trace is sampled */
};

/* Defines the request metric that all HTTP servers of a host share. Each series contains the response counts
 * by status class (1xx to 5xx), then the sum of the durations in seconds, and then the request count for each
 * histogram bucket. */
struct metric *timing_define(struct metrics *all);
/* Returns the series of a server's route, or NULL if the limit on series is reached. */
struct series *timing_series(struct metric *requests, const char *server, const char *route, size_t len);

/* Starts timing a request, and takes ownership of its span. Requests are numbered consecutively, and `oldest` is
 * the number of the oldest request that is still awaiting a response. */
void timing_begin(struct timings **all, struct thread *t, uint64_t oldest, const struct timing *request);
/* Moves a request that is in progress to the series of a route, such as "GET /users/:id". */
void timing_set_route(struct timings *all, uint64_t number, struct series *series, const char *route);
/* `status` is 0 for the reply to a WebSocket message, which is not counted. */
void timing_end(struct timings *all, struct thread *t, uint64_t number, int status);
/* Ends the spans of the requests that received no response. Accepts NULL. */
void timings_delete(struct timings *all, struct thread *t);

#endif
