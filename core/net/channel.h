/* channel.h - sends and receives frames on one connection, with or without encryption.
 * Owns:    its end of the TLS connection, received bytes that are not consumed, the bytes to be written.
 * Threads: calls of channel_feed and channel_seal must not overlap. Only the thread that calls channel_feed
 *          may call channel_next and use the frame it returns.
 * Fails:   ERR_AUTH: the peer has no secret or a different one; `out` may contain a refusal to send to it.
 *          ERR_FORMAT: the peer uses another protocol. ERR_CLOSED: the peer closed the TLS session.
 *          ERR_NOMEM. After a failure `out` may still be written; then only channel_fini is allowed. */
#ifndef NET_CHANNEL_H
#define NET_CHANNEL_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include "base/buf.h"
#include "net/frame.h"
#include "net/tls.h"

struct channel {
    struct tls_context *context; /* NULL: plain */
    struct tls *tls;
    bool server;
    bool begun; /* the first bytes of the peer were accepted */
    bool open;  /* frames may be sent and received */
    struct buf first;
    struct buf in;
    size_t in_used; /* bytes of `in` that are consumed */
    struct buf out;
};

#define CHANNEL_ALLOW(type) (1u << (type))

/* On the dialling side of a TLS connection, `out` contains the ClientHello when this returns. */
int channel_init(struct channel *c, struct tls_context *context, bool server);
void channel_fini(struct channel *c);

/* A human-readable explanation of an ERR_AUTH failure. */
const char *channel_reason(const struct channel *c);

/* Adds bytes received from the peer. */
int channel_feed(struct channel *c, const uint8_t *data, size_t len);
/* Returns 1 with a frame that is valid until the next channel_feed, or 0 if more bytes are needed.
 * ERR_FORMAT: the frame is malformed, or its type is not in the set `allowed`. */
int channel_next(struct channel *c, unsigned allowed, struct frame *out);
/* Appends encoded frames to `out`. Precondition: open. */
int channel_seal(struct channel *c, const void *data, size_t len);

#endif
