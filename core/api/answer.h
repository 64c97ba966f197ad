/* answer.h - the inside of dozor.h's dz_answer: which request it waits for.
 * Owns:    a copy of the answer, until the next request or its deletion.
 * Threads: any. */
#ifndef API_ANSWER_H
#define API_ANSWER_H

#include "api/api.h"

/* Prepares the answer for a new request, and returns that request's number. Replies to earlier requests are
 * dropped from now on. */
uint64_t answer_begin(dz_answer *answer, const dz_host *host);
/* The request has ended. Once for each answer_begin; an answer deleted meanwhile is freed with the last of them. */
void answer_end(dz_answer *answer, uint64_t request, int err, const dz_reader *value);

#endif
