/* buf.h - a growable byte buffer.
 * Owns:    its bytes, until buf_fini or buf_detach.
 * Threads: one at a time.
 * Fails:   ERR_NOMEM, ERR_TOOLARGE (`limit` exceeded); on failure the existing contents are preserved. */
#ifndef BASE_BUF_H
#define BASE_BUF_H

#include <stddef.h>
#include <stdint.h>
#include <string.h>

struct buf {
    uint8_t *data;
    size_t len;
    size_t cap;
    size_t limit; /* 0: unlimited */
};

void buf_init(struct buf *b);
void buf_fini(struct buf *b);

/* The part of buf_reserve that is not inlined. */
int buf_make_room(struct buf *b, size_t more);

/* Reserves space for `more` bytes after the current contents. */
static inline int buf_reserve(struct buf *b, size_t more)
{
    return !b->limit && more <= b->cap - b->len ? 0 : buf_make_room(b, more);
}

static inline int buf_append(struct buf *b, const void *data, size_t len)
{
    int err = buf_reserve(b, len);
    if (err || len == 0)
        return err;

    memcpy(b->data + b->len, data, len);
    b->len += len;
    return 0;
}

/* Like buf_reserve, but aborts when out of memory. Use it only to reserve a small, fixed size in an empty
 * buffer. */
void buf_reserve_must(struct buf *b, size_t room);
int buf_append_u8(struct buf *b, uint8_t v);
/* These functions append integers in big-endian order, the byte order of the wire protocol. */
int buf_append_u16(struct buf *b, uint16_t v);
int buf_append_u32(struct buf *b, uint32_t v);
int buf_append_u64(struct buf *b, uint64_t v);
int buf_printf(struct buf *b, const char *format, ...) __attribute__((format(printf, 2, 3)));

/* Removes the first `len` bytes and moves the rest to the front. */
void buf_consume(struct buf *b, size_t len);
/* Sets the length to 0 without freeing the memory. */
void buf_clear(struct buf *b);
/* Transfers the bytes to the caller, who frees them with mem_free. The buffer is empty afterwards. */
uint8_t *buf_detach(struct buf *b, size_t *len);

#endif
