/* Every value is written in its shortest form, so equal values have equal encodings. Pids, refs and raw bytes
 * are not validated here; the caller must have checked them. */
#include "term/build.h"

#include <math.h>
#include <string.h>

#include "base/assert.h"
#include "base/err.h"
#include "term/read.h"

#define MAX_EXACT 9007199254740992.0 /* 2^53 */

void build_init(struct build *b, struct buf *buf)
{
    b->buf = buf;
    b->err = 0;
}

void build_fini(struct build *b)
{
    buf_fini(b->buf);
}

int build_done(const struct build *b)
{
    return b->err;
}

static uint8_t *room_slow(struct build *b, size_t n)
{
    b->err = buf_reserve(b->buf, n);
    return b->err ? NULL : b->buf->data + b->buf->len;
}

/* Reserves n bytes and returns their address, or NULL after an error. The caller then advances buf->len. */
static inline uint8_t *room(struct build *b, size_t n)
{
    struct buf *buf = b->buf;
    if (__builtin_expect(b->err != 0, 0))
        return NULL;
    if (__builtin_expect(buf->limit == 0 && n <= buf->cap - buf->len, 1))
        return buf->data + buf->len;
    return room_slow(b, n);
}

static inline uint8_t *store16(uint8_t *p, uint16_t v)
{
    p[0] = (uint8_t)(v >> 8);
    p[1] = (uint8_t)v;
    return p + 2;
}

static inline uint8_t *store32(uint8_t *p, uint32_t v)
{
    p[0] = (uint8_t)(v >> 24);
    p[1] = (uint8_t)(v >> 16);
    p[2] = (uint8_t)(v >> 8);
    p[3] = (uint8_t)v;
    return p + 4;
}

static inline uint8_t *store64(uint8_t *p, uint64_t v)
{
    return store32(store32(p, (uint32_t)(v >> 32)), (uint32_t)v);
}

static inline void one_byte(struct build *b, uint8_t v)
{
    uint8_t *p = room(b, 1);
    if (!p)
        return;
    *p = v;
    b->buf->len++;
}

void build_nil(struct build *b)
{
    one_byte(b, 0xc0);
}

void build_bool(struct build *b, bool v)
{
    one_byte(b, v ? 0xc3 : 0xc2);
}

static uint8_t *store_positive(uint8_t *p, uint64_t v)
{
    if (v <= UINT8_MAX) {
        *p++ = 0xcc;
        *p++ = (uint8_t)v;
        return p;
    }
    if (v <= UINT16_MAX) {
        *p++ = 0xcd;
        return store16(p, (uint16_t)v);
    }
    if (v <= UINT32_MAX) {
        *p++ = 0xce;
        return store32(p, (uint32_t)v);
    }
    *p++ = 0xcf;
    return store64(p, v);
}

static uint8_t *store_negative(uint8_t *p, int64_t v)
{
    if (v >= INT8_MIN) {
        *p++ = 0xd0;
        *p++ = (uint8_t)v;
        return p;
    }
    if (v >= INT16_MIN) {
        *p++ = 0xd1;
        return store16(p, (uint16_t)v);
    }
    if (v >= INT32_MIN) {
        *p++ = 0xd2;
        return store32(p, (uint32_t)v);
    }
    *p++ = 0xd3;
    return store64(p, (uint64_t)v);
}

/* The integer is encoded on the stack first, because a buffer near its limit may have room for the actual
 * encoding but not for the longest one. */
static void wide_int(struct build *b, int64_t v)
{
    uint8_t form[9];
    uint8_t *end = v < 0 ? store_negative(form, v) : store_positive(form, (uint64_t)v);
    build_raw(b, form, (size_t)(end - form));
}

void build_int(struct build *b, int64_t v)
{
    if (v >= -32 && v <= 127)
        one_byte(b, (uint8_t)v);
    else
        wide_int(b, v);
}

void build_uint(struct build *b, uint64_t v)
{
    if (v <= INT64_MAX) {
        build_int(b, (int64_t)v);
        return;
    }

    uint8_t form[9];
    store_positive(form, v);
    build_raw(b, form, sizeof form);
}

void build_number(struct build *b, double v)
{
    if (v >= -MAX_EXACT && v <= MAX_EXACT && v == (double)(int64_t)v && !(v == 0 && signbit(v))) {
        build_int(b, (int64_t)v);
        return;
    }

    uint64_t bits;
    memcpy(&bits, &v, sizeof bits);
    uint8_t *p = room(b, 9);
    if (!p)
        return;

    *p = 0xcb;
    store64(p + 1, bits);
    b->buf->len += 9;
}

void build_string(struct build *b, const char *s, size_t len)
{
    if (len > UINT32_MAX) {
        b->err = b->err ? b->err : ERR_TOOLARGE;
        return;
    }

    size_t head = len <= 31 ? 1 : len <= UINT8_MAX ? 2 : len <= UINT16_MAX ? 3 : 5;
    uint8_t *p = room(b, head + len);
    if (!p)
        return;

    if (head == 1) {
        *p++ = (uint8_t)(0xa0 | len);
    } else if (head == 2) {
        *p++ = 0xd9;
        *p++ = (uint8_t)len;
    } else if (head == 3) {
        *p++ = 0xda;
        p = store16(p, (uint16_t)len);
    } else {
        *p++ = 0xdb;
        p = store32(p, (uint32_t)len);
    }

    if (len > 0)
        memcpy(p, s, len);
    b->buf->len += head + len;
}

void build_cstring(struct build *b, const char *s)
{
    if (s)
        build_string(b, s, strlen(s));
    else
        build_nil(b);
}

static void head_of(struct build *b, uint32_t count, uint8_t fix, uint8_t wide)
{
    if (count <= 15) {
        one_byte(b, (uint8_t)(fix | count));
        return;
    }

    size_t len = count <= UINT16_MAX ? 3 : 5;
    uint8_t *p = room(b, len);
    if (!p)
        return;

    *p++ = len == 3 ? wide : (uint8_t)(wide + 1);
    if (len == 3)
        store16(p, (uint16_t)count);
    else
        store32(p, count);
    b->buf->len += len;
}

void build_array(struct build *b, uint32_t count)
{
    if (count == 0)
        build_raw(b, (const uint8_t *)TERM_EMPTY_LIST, 3); /* so that its JSON is [] rather than {} */
    else
        head_of(b, count, 0x90, 0xdc);
}

void build_map(struct build *b, uint32_t count)
{
    head_of(b, count, 0x80, 0xde);
}

size_t build_open_map(struct build *b)
{
    return b->buf->len;
}

/* Counts the key-value pairs from `start` to the end of the buffer. It does not use read_skip, which limits
 * the depth of a value. */
static int count_entries(const struct buf *buf, size_t start, uint32_t *count)
{
    *count = 0;
    if (start == buf->len)
        return OK;

    struct read r;
    read_init(&r, buf->data + start, buf->len - start);
    for (; !read_at_end(&r); ++*count) {
        for (uint64_t unread = 2; unread > 0; unread--) {
            struct value v;
            if (read_next(&r, &v) != OK)
                return ERR_FORMAT;
            if (v.type == TERM_ARRAY)
                unread += v.as.count;
            else if (v.type == TERM_MAP)
                unread += 2 * (uint64_t)v.as.count;
        }
    }
    return OK;
}

void build_close_map(struct build *b, size_t start)
{
    if (b->err)
        return;

    uint32_t count;
    size_t len = b->buf->len - start;
    b->err = count_entries(b->buf, start, &count);
    build_map(b, count);
    if (b->err)
        return;

    /* The header has been appended, and belongs before the entries. */
    uint8_t header[5];
    uint8_t *entries = b->buf->data + start;
    size_t header_len = b->buf->len - start - len;
    memcpy(header, entries + len, header_len);
    memmove(entries + header_len, entries, len);
    memcpy(entries, header, header_len);
}

static uint8_t fixext_tag(size_t len)
{
    switch (len) {
    case 1:
        return 0xd4;
    case 2:
        return 0xd5;
    case 4:
        return 0xd6;
    case 8:
        return 0xd7;
    case 16:
        return 0xd8;
    default:
        return 0;
    }
}

void build_ext(struct build *b, enum term_ext type, const void *data, size_t len)
{
    if (len > UINT16_MAX) {
        b->err = b->err ? b->err : ERR_TOOLARGE;
        return;
    }

    uint8_t fix = fixext_tag(len);
    size_t head;
    if (fix)
        head = 2;
    else if (len <= UINT8_MAX)
        head = 3;
    else
        head = 4;

    uint8_t *p = room(b, head + len);
    if (!p)
        return;

    if (fix) {
        *p++ = fix;
    } else if (len <= UINT8_MAX) {
        *p++ = 0xc7;
        *p++ = (uint8_t)len;
    } else {
        *p++ = 0xc8;
        p = store16(p, (uint16_t)len);
    }
    *p++ = (uint8_t)type;

    if (len > 0)
        memcpy(p, data, len);
    b->buf->len += head + len;
}

void build_pid(struct build *b, const char *text, size_t len)
{
    build_ext(b, EXT_PID, text, len);
}

void build_ref(struct build *b, const char *text, size_t len)
{
    build_ext(b, EXT_REF, text, len);
}

static void boxed(struct build *b, enum term_ext type, uint64_t v)
{
    uint8_t bytes[8];
    store64(bytes, v);
    build_ext(b, type, bytes, sizeof bytes);
}

void build_int64(struct build *b, int64_t v)
{
    boxed(b, EXT_INT64, (uint64_t)v);
}

void build_uint64(struct build *b, uint64_t v)
{
    boxed(b, EXT_UINT64, v);
}

void build_raw(struct build *b, const uint8_t *data, size_t len)
{
    if (len == 0)
        return;
    uint8_t *p = room(b, len);
    if (!p)
        return;

    memcpy(p, data, len);
    b->buf->len += len;
}

void build_kbool(struct build *b, const char *key, bool v)
{
    build_key(b, key);
    build_bool(b, v);
}

void build_kraw(struct build *b, const char *key, const uint8_t *data, size_t len)
{
    build_key(b, key);
    build_raw(b, data, len);
}
