/* timing.h - counts and times the HTTP requests of one connection, by server and route.
 * Owns:    the start time and the series of each request that has no response yet.
 * Threads: the connection's worker.
 * Fails:   never fails a request; when out of memory, the request is not counted. */
#ifndef SERVE_TIMING_H
#define SERVE_TIMING_H

#include "base/metrics.h"

struct timings; /* NULL is an empty set; free with mem_free */

/* The metric of all HTTP servers of a host. The cells of a series: the responses by the first digit of their
 * status (1 to 5), the sum of the durations in seconds, then the requests in each bucket. */
struct metric *timing_define(struct metrics *all);
/* Returns the series of a server's route, or NULL if the limit on series is reached. */
struct series *timing_series(struct metric *requests, const char *server, const char *route, size_t len);

/* Requests are numbered without gaps; `oldest` is the lowest number that has no response yet. */
void timing_begin(struct timings **t, uint64_t oldest, uint64_t number, struct series *series,
                  uint64_t now_ns);
/* Moves a request that is in progress to another series. */
void timing_move(struct timings *t, uint64_t number, struct series *series);
void timing_end(struct timings *t, uint64_t number, int status, uint32_t thread, uint64_t now_ns);

#endif
