#include "cluster/frames.h"

#include "base/assert.h"
#include "base/err.h"

/* This size fits every frame except an exchange or a registration with a long path. */
#define SMALL_FRAME 1024u

void frame_begin(struct frame_out *f, enum frame_kind kind)
{
    buf_init(&f->buf);
    buf_reserve_must(&f->buf, SMALL_FRAME);
    build_init(&f->build, &f->buf);
    f->build.err = buf_append_u8(&f->buf, (uint8_t)kind);
}

void frame_drop(struct frame_out *f)
{
    buf_fini(&f->buf);
}

int frame_send(struct frame_out *f, struct routes *routes, uint64_t peer)
{
    int err = build_done(&f->build);
    if (!err)
        err = routes_send(routes, peer, CLUSTER_KEY, f->buf.data, f->buf.len, SEND_RESERVED);
    if (err && err != ERR_NOCONNECTION)
        routes_note_overrun(routes, peer);

    frame_drop(f);
    return err;
}

void frame_send_urgent(struct frame_out *f, struct routes *routes, uint64_t peer)
{
    struct transport *t = routes->transport;
    if (!build_done(&f->build))
        (void)t->ops->send_urgent(t, peer, f->buf.data, f->buf.len);
    frame_drop(f);
}

void frame_broadcast(struct frame_out *f, struct routes *routes, uint64_t except)
{
    int err = build_done(&f->build);
    ASSERT(!err); /* only small terms are broadcast */
    routes_broadcast(routes, except, CLUSTER_KEY, f->buf.data, f->buf.len);
    frame_drop(f);
}

int frame_read_text(struct read *r, size_t max, const char **s, size_t *len)
{
    int err = read_string(r, s, len);
    if (err)
        return err;
    return *len > 0 && *len <= max ? 0 : ERR_FORMAT;
}

int frame_read_optional(struct read *r, size_t max, const char **s, size_t *len)
{
    struct value v;
    int err = read_peek(r, &v);
    if (err || v.type != TERM_NIL)
        return err ? err : frame_read_text(r, max, s, len);

    *s = NULL;
    *len = 0;
    return read_next(r, &v);
}

int frame_read_array(struct read *r, uint32_t count)
{
    uint32_t found;
    int err = read_array(r, &found);
    if (err)
        return err;
    return found == count ? 0 : ERR_FORMAT;
}
