/* wire.h - a cursor that reads big-endian fields from untrusted bytes.
 * Threads: any; pure.
 * Fails:   a read beyond the end sets `bad`. That read and all later reads return zero, so a decoder needs to
 *          check `bad` only once, at the end. */
#ifndef NET_WIRE_H
#define NET_WIRE_H

#include <endian.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

struct wire {
    const uint8_t *at;
    size_t left;
    bool bad;
};

static inline const uint8_t *wire_bytes(struct wire *w, size_t len)
{
    if (w->bad || len > w->left) {
        w->bad = true;
        return NULL;
    }
    const uint8_t *p = w->at;
    w->at += len;
    w->left -= len;
    return p;
}

static inline uint64_t wire_uint(struct wire *w, size_t size)
{
    const uint8_t *p = wire_bytes(w, size);
    uint64_t v = 0;
    if (p)
        memcpy(&v, p, size);
    return be64toh(v) >> (64 - 8 * size);
}

static inline uint8_t wire_u8(struct wire *w)
{
    return (uint8_t)wire_uint(w, 1);
}
static inline uint16_t wire_u16(struct wire *w)
{
    return (uint16_t)wire_uint(w, 2);
}
static inline uint32_t wire_u32(struct wire *w)
{
    return (uint32_t)wire_uint(w, 4);
}
static inline uint64_t wire_u64(struct wire *w)
{
    return wire_uint(w, 8);
}

/* Stores `result` in *err, unless *err already contains an earlier error. */
static inline void wire_keep(int *err, int result)
{
    if (!*err)
        *err = result;
}

#endif
