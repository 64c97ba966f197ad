#include "base/buf.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "base/alloc.h"
#include "base/assert.h"
#include "base/err.h"

#define FIRST_CAP       64u
#define PRINTF_ON_STACK 256

void buf_init(struct buf *b)
{
    memset(b, 0, sizeof *b);
}

void buf_fini(struct buf *b)
{
    mem_free(b->data);
    b->data = NULL;
    b->len = b->cap = 0;
}

/* The capacity doubles, so that n appends cost O(n), but it never exceeds the buffer's limit. */
static int grow(struct buf *b, size_t need)
{
    size_t cap = b->cap ? b->cap : FIRST_CAP;
    while (cap < need)
        cap = cap > SIZE_MAX / 2 ? need : cap * 2;
    if (b->limit && cap > b->limit)
        cap = b->limit;

    uint8_t *data = mem_realloc(b->data, cap);
    if (!data)
        return ERR_NOMEM;

    b->data = data;
    b->cap = cap;
    return 0;
}

int buf_make_room(struct buf *b, size_t more)
{
    ASSERT(b->len <= b->cap);
    if (more > SIZE_MAX - b->len)
        return ERR_TOOLARGE;
    size_t need = b->len + more;
    if (b->limit && need > b->limit)
        return ERR_TOOLARGE;

    if (need <= b->cap)
        return 0;
    return grow(b, need);
}

void buf_reserve_must(struct buf *b, size_t room)
{
    ASSERT(!b->data && !b->limit);
    b->data = alloc_must(room);
    b->cap = room;
}

int buf_append_u8(struct buf *b, uint8_t v)
{
    int err = buf_reserve(b, 1);
    if (err)
        return err;
    b->data[b->len++] = v;
    return 0;
}

int buf_append_u16(struct buf *b, uint16_t v)
{
#if __BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__
    v = __builtin_bswap16(v);
#endif
    return buf_append(b, &v, sizeof v);
}

int buf_append_u32(struct buf *b, uint32_t v)
{
#if __BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__
    v = __builtin_bswap32(v);
#endif
    return buf_append(b, &v, sizeof v);
}

int buf_append_u64(struct buf *b, uint64_t v)
{
#if __BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__
    v = __builtin_bswap64(v);
#endif
    return buf_append(b, &v, sizeof v);
}

/* Formats into a temporary block, because vsnprintf writes a terminating NUL that might exceed the buffer's
 * limit. */
static int print_long(struct buf *b, const char *format, va_list args, size_t len)
{
    int err = buf_reserve(b, len);
    if (err)
        return err;

    char *text = mem_alloc(len + 1);
    if (!text)
        return ERR_NOMEM;

    vsnprintf(text, len + 1, format, args);
    err = buf_append(b, text, len);
    mem_free(text);
    return err;
}

int buf_printf(struct buf *b, const char *format, ...)
{
    char text[PRINTF_ON_STACK];
    va_list args;
    va_start(args, format);
    int len = vsnprintf(text, sizeof text, format, args);
    va_end(args);
    if (len < 0)
        return ERR_ARGUMENT;
    if ((size_t)len < sizeof text)
        return buf_append(b, text, (size_t)len);

    va_start(args, format);
    int err = print_long(b, format, args, (size_t)len);
    va_end(args);
    return err;
}

void buf_consume(struct buf *b, size_t len)
{
    ASSERT(len <= b->len);
    if (len == 0)
        return;

    b->len -= len;
    if (b->len > 0)
        memmove(b->data, b->data + len, b->len);
}

void buf_clear(struct buf *b)
{
    b->len = 0;
}

uint8_t *buf_detach(struct buf *b, size_t *len)
{
    uint8_t *data = b->data;
    *len = b->len;
    b->data = NULL;
    b->len = b->cap = 0;
    return data;
}
