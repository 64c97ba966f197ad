/* timing.h - counts and times the HTTP requests of one connection, by server and route.
 * Owns:    the start time and the metric series of each request that is awaiting a response.
 * Threads: the connection's worker.
 * Fails:   never fails a request; when out of memory, the request is not counted. */
#ifndef SERVE_TIMING_H
#define SERVE_TIMING_H

#include "base/metrics.h"

struct timings; /* NULL is an empty set; free with mem_free */

/* Defines the request metric that all HTTP servers of a host share. Each series contains the response counts
 * by status class (1xx to 5xx), then the sum of the durations in seconds, and then the request count for each
 * histogram bucket. */
struct metric *timing_define(struct metrics *all);
/* Returns the series of a server's route, or NULL if the limit on series is reached. */
struct series *timing_series(struct metric *requests, const char *server, const char *route, size_t len);

/* Starts timing a request. Requests are numbered consecutively, and `oldest` is the number of the oldest
 * request that is still awaiting a response. */
void timing_begin(struct timings **t, uint64_t oldest, uint64_t number, struct series *series,
                  uint64_t now_ns);
/* Moves a request that is in progress to another metric series. */
void timing_move(struct timings *t, uint64_t number, struct series *series);
void timing_end(struct timings *t, uint64_t number, int status, uint32_t thread, uint64_t now_ns);

#endif
