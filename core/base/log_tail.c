#include "base/log_tail.h"

#include <string.h>

void log_tail_init(struct log_tail *t)
{
    buf_init(&t->retained);
    t->total = 0;
}

void log_tail_fini(struct log_tail *t)
{
    buf_fini(&t->retained);
}

void log_tail_add(struct log_tail *t, const void *line, size_t len)
{
    if (t->retained.len > 2 * LOG_KEPT_BYTES) {
        const uint8_t *end =
            memchr(t->retained.data + LOG_KEPT_BYTES, '\n', t->retained.len - LOG_KEPT_BYTES);
        buf_consume(&t->retained, end ? (size_t)(end + 1 - t->retained.data) : t->retained.len);
    }

    /* If memory runs out, the retained lines are discarded rather than left with a gap. */
    if (buf_append(&t->retained, line, len))
        buf_clear(&t->retained);
    t->total += len;
}

int log_tail_read(const struct log_tail *t, uint64_t after, struct buf *out)
{
    uint64_t newer = after < t->total ? t->total - after : 0;
    size_t len = newer < t->retained.len ? (size_t)newer : t->retained.len;
    return buf_append(out, t->retained.data + t->retained.len - len, len);
}
