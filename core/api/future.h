/* future.h - the internals of dz_future (dozor.h): tracks the request that a dz_future is waiting for.
 * Owns:    a copy of the reply, until the next request begins or the dz_future is deleted.
 * Threads: any. */
#ifndef API_FUTURE_H
#define API_FUTURE_H

#include "api/api.h"

/* Prepares a dz_future for a new request, and returns that request's number. Replies to earlier requests are
 * dropped from now on. */
uint64_t future_begin(dz_future *future, const dz_host *host);
/* Completes a request. Call this function once for each future_begin. If the dz_future has been deleted in
 * the meantime, the last outstanding future_end call frees it. */
void future_end(dz_future *future, uint64_t request, int err, const dz_reader *value);

#endif
