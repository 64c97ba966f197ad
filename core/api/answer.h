/* answer.h - the internals of dz_answer (dozor.h): tracks the request that a dz_answer is waiting for.
 * Owns:    a copy of the reply, until the next request begins or the dz_answer is deleted.
 * Threads: any. */
#ifndef API_ANSWER_H
#define API_ANSWER_H

#include "api/api.h"

/* Prepares a dz_answer for a new request, and returns that request's number. Replies to earlier requests are
 * dropped from now on. */
uint64_t answer_begin(dz_answer *answer, const dz_host *host);
/* Completes a request. Call this function once for each answer_begin. If the dz_answer has been deleted in
 * the meantime, the last outstanding answer_end call frees it. */
void answer_end(dz_answer *answer, uint64_t request, int err, const dz_reader *value);

#endif
