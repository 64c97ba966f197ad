#include "net/reassembly.h"
#include "base/assert.h"
#include "base/err.h"

void reassembly_init(struct reassembly *r, size_t limit)
{
    *r = (struct reassembly){.limit = limit};
    for (size_t i = 0; i < FRAME_LANES; i++)
        buf_init(&r->lanes[i].bytes);
    buf_init(&r->done);
}

void reassembly_fini(struct reassembly *r)
{
    for (size_t i = 0; i < FRAME_LANES; i++)
        buf_fini(&r->lanes[i].bytes);
    buf_fini(&r->done);
}

static size_t received_bytes(const struct reassembly_lane *lane)
{
    return lane->total ? lane->bytes.len - NET_HEADROOM : 0;
}

static bool fits(const struct reassembly *r, const struct reassembly_lane *lane, const struct frame *f)
{
    if (f->total > NET_MAX_MESSAGE || received_bytes(lane) + f->len > f->total || r->held + f->len > r->limit)
        return false;
    return lane->total == 0 || (f->total == lane->total && f->key == lane->key);
}

/* Space for the whole message is reserved once a sixteenth has arrived, because repeated growth would copy
 * megabytes. The block is never larger than necessary, because the receiver takes ownership of it. */
static int append(struct reassembly_lane *lane, const struct frame *f)
{
    struct buf *b = &lane->bytes;
    size_t come = received_bytes(lane) + f->len;
    b->limit = NET_HEADROOM + f->total;
    int err = buf_reserve(b, (come >= f->total / 16 ? b->limit : NET_HEADROOM + come) - b->len);
    if (err)
        return err;

    if (lane->total == 0)
        b->len = NET_HEADROOM;
    return buf_append(b, f->data, f->len);
}

int reassembly_add(struct reassembly *r, const struct frame *fragment, const uint8_t **data, size_t *len)
{
    ASSERT(fragment->type == FRAME_DATA && fragment->len > 0 && fragment->len <= fragment->total);
    struct reassembly_lane *lane = &r->lanes[frame_lane(fragment->key)];
    buf_fini(&r->done);

    /* A message that fits into one frame is not copied. */
    *data = fragment->data;
    *len = fragment->len;
    if (lane->total == 0 && fragment->len == fragment->total)
        return 1;

    if (!fits(r, lane, fragment))
        return ERR_FORMAT;
    int err = append(lane, fragment);
    if (err)
        return err;

    lane->total = fragment->total;
    lane->key = fragment->key;
    r->held += fragment->len;
    if (received_bytes(lane) < lane->total)
        return 0;

    r->held -= lane->total;
    r->done = lane->bytes;
    buf_init(&lane->bytes);
    lane->total = 0;
    *data = r->done.data + NET_HEADROOM;
    *len = r->done.len - NET_HEADROOM;
    return 1;
}
