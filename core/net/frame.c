/* The length and type are checked on arrival, so an oversized frame is rejected before it is buffered. */
#include "net/frame.h"
#include <endian.h>
#include "base/assert.h"
#include "base/err.h"
#include "net/wire.h"

/* The size of the fixed fields after the type byte, and the maximum number of bytes after those fields. */
struct shape {
    uint16_t fixed;
    uint32_t variable;
};

static const struct shape shapes[] = {
    [FRAME_HELLO] = {0, FRAME_MAX_HELLO},       [FRAME_HELLO_ACK] = {0, FRAME_MAX_HELLO},
    [FRAME_REFUSE] = {11, NET_MAX_DETAIL - 1u}, [FRAME_READY] = {8, 0},
    [FRAME_DATA] = {28, FRAME_MAX_PAYLOAD},     [FRAME_ACK] = {8, 0},
    [FRAME_URGENT] = {0, FRAME_MAX_PAYLOAD},    [FRAME_GOODBYE] = {0, 0},
};

static const struct shape *shape_of(unsigned type)
{
    if (type == 0 || type >= sizeof(shapes) / sizeof(shapes[0]))
        return NULL;
    return &shapes[type];
}

static void put(uint8_t **at, uint64_t v, unsigned size)
{
    v = htobe64(v << (64 - 8 * size));
    memcpy(*at, &v, size);
    *at += size;
}

static void put_fixed(uint8_t **at, const struct frame *f)
{
    switch (f->type) {
    case FRAME_REFUSE:
        put(at, f->version, 2);
        put(at, f->reason, 1);
        put(at, f->known_incarnation, 8);
        break;
    case FRAME_READY:
        put(at, f->challenge, 8);
        break;
    case FRAME_DATA:
        put(at, f->number, 8);
        put(at, f->acknowledged, 8);
        put(at, f->key, 8);
        put(at, f->total, 4);
        break;
    case FRAME_ACK:
        put(at, f->acknowledged, 8);
        break;
    default:
        break;
    }
}

int frame_encode(struct buf *out, const struct frame *frame)
{
    const struct shape *shape = shape_of(frame->type);
    ASSERT(shape);
    if (frame->len > shape->variable)
        return ERR_TOOLARGE;

    size_t body = 1u + shape->fixed + frame->len;
    int err = buf_reserve(out, FRAME_PREFIX + body);
    if (err)
        return err;

    uint8_t *head = out->data + out->len, *at = head;
    put(&at, body, 4);
    put(&at, frame->type, 1);
    put_fixed(&at, frame);
    ASSERT((size_t)(at - head) == FRAME_PREFIX + 1u + shape->fixed);

    if (frame->len)
        memcpy(at, frame->data, frame->len);
    out->len += FRAME_PREFIX + body;
    return 0;
}

static void get_fixed(struct wire *w, struct frame *f)
{
    switch (f->type) {
    case FRAME_REFUSE:
        f->version = wire_u16(w);
        f->reason = wire_u8(w);
        f->known_incarnation = wire_u64(w);
        break;
    case FRAME_READY:
        f->challenge = wire_u64(w);
        break;
    case FRAME_DATA:
        f->number = wire_u64(w);
        f->acknowledged = wire_u64(w);
        f->key = wire_u64(w);
        f->total = wire_u32(w);
        break;
    case FRAME_ACK:
        f->acknowledged = wire_u64(w);
        break;
    default:
        break;
    }
}

int frame_decode(const uint8_t *data, size_t len, struct frame *out, size_t *used)
{
    struct wire w = {.at = data, .left = len};
    if (len < FRAME_PREFIX + 1u)
        return 0;

    size_t body = wire_u32(&w);
    unsigned type = wire_u8(&w);
    const struct shape *shape = shape_of(type);
    if (!shape || body < 1u + shape->fixed || body - 1u - shape->fixed > shape->variable)
        return ERR_FORMAT;
    if (len < FRAME_PREFIX + body)
        return 0;

    w.left = body - 1;
    *out = (struct frame){.type = (enum frame_type)type};
    get_fixed(&w, out);
    out->data = w.at;
    out->len = w.left;
    if (w.bad)
        return ERR_FORMAT;
    if (type == FRAME_DATA && (out->len == 0 || out->len > out->total))
        return ERR_FORMAT;

    *used = FRAME_PREFIX + body;
    return 1;
}
