/* log_tail.h - the most recent lines of a log, for `dozor logs`.
 * Owns:    a copy of at least the last LOG_KEPT_BYTES of the lines.
 * Threads: one at a time.
 * Fails:   log_tail_read returns ERR_NOMEM. */
#ifndef BASE_LOG_TAIL_H
#define BASE_LOG_TAIL_H

#include "base/buf.h"

#define LOG_KEPT_BYTES (1u << 19)

struct log_tail {
    struct buf retained;
    uint64_t total; /* the number of bytes added so far */
};

void log_tail_init(struct log_tail *t);
void log_tail_fini(struct log_tail *t);
/* Adds one complete line, which includes its newline. */
void log_tail_add(struct log_tail *t, const void *line, size_t len);
/* Appends to `out` the retained lines from the offset `after` onwards. Offsets count all bytes added so far. */
int log_tail_read(const struct log_tail *t, uint64_t after, struct buf *out);

#endif
