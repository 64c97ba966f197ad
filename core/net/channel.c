/* Until a peer's first bytes are accepted, the channel buffers at most TLS_MAX_FIRST_RECORD of them, and an
 * acceptor creates no SSL object. */
#include "net/channel.h"
#include <string.h>
#include "base/assert.h"
#include "base/err.h"
#include "net/hello.h"

/* A frame begins with a zero byte, because it is shorter than 16 MiB. TLS record types are 20 to 24. */
enum kind { KIND_UNKNOWN, KIND_FRAME, KIND_TLS };

static enum kind kind_of(uint8_t first)
{
    if (first == 0)
        return KIND_FRAME;
    return first >= 20 && first <= 24 ? KIND_TLS : KIND_UNKNOWN;
}

int channel_init(struct channel *c, struct tls_context *context, bool server)
{
    *c = (struct channel){.context = context, .server = server, .open = !context};
    buf_init(&c->first);
    buf_init(&c->in);
    buf_init(&c->out);
    if (!context || server)
        return 0;

    /* A TLS dialler speaks first, so this puts its ClientHello into `out`. */
    int err = tls_new(&c->tls, context, false, &c->out);
    return err ? err : tls_handshake(c->tls);
}

void channel_fini(struct channel *c)
{
    tls_delete(c->tls);
    c->tls = NULL;
    buf_fini(&c->first);
    buf_fini(&c->in);
    buf_fini(&c->out);
}

const char *channel_reason(const struct channel *c)
{
    return c->tls && c->begun ? tls_reason(c->tls)
                              : "only one of the two nodes is configured with a secret or certificates";
}

/* The refusal is not encrypted, because the peer may not use TLS. */
static int refuse_secret(struct channel *c)
{
    struct frame refuse = {.type = FRAME_REFUSE, .version = NET_VERSION_OLDEST, .reason = REFUSAL_SECRET};
    int err = frame_encode(&c->out, &refuse);
    return err ? err : ERR_AUTH;
}

/* Handles an unencrypted frame on a TLS acceptor. A HELLO comes from a node that has no secret. */
static int check_plain_hello(struct channel *c)
{
    static const uint8_t hello[] = {FRAME_HELLO, 'D', 'Z', 'O', 'R'};
    const struct buf *b = &c->first;
    if (b->len < FRAME_PREFIX + sizeof(hello))
        return 0;
    if (memcmp(b->data + FRAME_PREFIX, hello, sizeof(hello)) != 0)
        return ERR_FORMAT;
    return refuse_secret(c);
}

/* Handles an unencrypted frame on a TLS dialler. A REFUSE comes from a node that has no secret. */
static int check_plain_reply(struct channel *c)
{
    struct frame frame;
    size_t used;
    int got = frame_decode(c->first.data, c->first.len, &frame, &used);
    if (got <= 0)
        return got;
    return frame.type == FRAME_REFUSE ? ERR_AUTH : ERR_FORMAT;
}

/* Returns 1 if the bytes in `first` are accepted, 0 if more bytes are needed, or an error. */
static int check_first_bytes(struct channel *c)
{
    enum kind kind = kind_of(c->first.data[0]);
    if (kind == KIND_UNKNOWN)
        return ERR_FORMAT;

    if (!c->context) {
        if (kind == KIND_FRAME)
            return 1;

        /* The peer uses TLS, but this node does not. An acceptor waits for the complete ClientHello before
         * refusing. A dialler has received a TLS alert. */
        int whole = c->server ? tls_first_record(c->first.data, c->first.len) : 1;
        if (whole <= 0)
            return whole;
        return c->server ? refuse_secret(c) : ERR_AUTH;
    }

    if (kind == KIND_FRAME)
        return c->server ? check_plain_hello(c) : check_plain_reply(c);
    return c->server ? tls_first_record(c->first.data, c->first.len) : 1;
}

static int begin(struct channel *c)
{
    c->begun = true;
    if (!c->context || !c->server)
        return 0;
    return tls_new(&c->tls, c->context, true, &c->out);
}

static int feed_tls(struct channel *c, const uint8_t *data, size_t len)
{
    tls_input(c->tls, data, len);

    if (!c->open) {
        int done = tls_handshake(c->tls);
        if (done <= 0)
            return done;
        c->open = true;
    }

    int more;
    do
        more = tls_read(c->tls, &c->in, 256u * 1024u);
    while (more == 1);
    return more;
}

static int feed(struct channel *c, const uint8_t *data, size_t len)
{
    if (c->tls)
        return feed_tls(c, data, len);
    return buf_append(&c->in, data, len);
}

int channel_feed(struct channel *c, const uint8_t *data, size_t len)
{
    if (len == 0)
        return 0;

    /* Without TLS, the bytes that have been consumed are removed from `c->in` only if nothing else is
     * buffered, or if the new bytes do not fit. Removing the consumed bytes moves the unconsumed bytes to the
     * front of the buffer. A read usually ends in the middle of a long frame, so a removal after every read
     * would copy half of all input a second time. With TLS, the size of the decrypted input is unknown, so
     * the consumed bytes are always removed. */
    bool has_room = !c->tls && c->in.cap - c->in.len >= len;
    if (c->in_used == c->in.len || !has_room) {
        buf_consume(&c->in, c->in_used);
        c->in_used = 0;
    }
    if (c->begun)
        return feed(c, data, len);

    /* Buffer no more than one first record. The remaining bytes are fed once that record is accepted. */
    size_t taken = TLS_MAX_FIRST_RECORD - c->first.len;
    if (taken > len)
        taken = len;
    int err = buf_append(&c->first, data, taken);
    int go = err ? err : check_first_bytes(c);
    if (go <= 0)
        return go == 0 && c->first.len == TLS_MAX_FIRST_RECORD ? ERR_FORMAT : go;

    err = begin(c);
    if (!err)
        err = feed(c, c->first.data, c->first.len);
    buf_fini(&c->first);
    return err || taken == len ? err : feed(c, data + taken, len - taken);
}

int channel_next(struct channel *c, unsigned allowed, struct frame *out)
{
    size_t len = c->in.len - c->in_used, used;
    if (len <= FRAME_PREFIX)
        return 0;

    const uint8_t *data = c->in.data + c->in_used;
    uint8_t type = data[FRAME_PREFIX];
    if (type > 31 || !(allowed & CHANNEL_ALLOW(type)))
        return ERR_FORMAT;

    int got = frame_decode(data, len, out, &used);
    if (got == 1)
        c->in_used += used;
    return got;
}

int channel_seal(struct channel *c, const void *data, size_t len)
{
    ASSERT(c->open);
    return c->tls ? tls_write(c->tls, data, len) : buf_append(&c->out, data, len);
}

int channel_seal_buf(struct channel *c, struct buf *frames)
{
    if (c->tls || c->out.len > 0)
        return channel_seal(c, frames->data, frames->len);

    struct buf empty = c->out;
    c->out = *frames;
    *frames = empty;
    return 0;
}
