/* channel.h - sends and receives frames on one connection, with or without encryption.
 * Owns:    its end of the TLS connection, the input that has not been consumed yet, and the output that is
 *          waiting to be written.
 * Threads: calls to channel_feed and channel_seal must not overlap. Only the thread that calls channel_feed
 *          may call channel_next and use the frame it returns.
 * Fails:   ERR_AUTH if the peer has no secret or a different secret; `out` may then contain a refusal to send
 *          to the peer. ERR_FORMAT if the peer uses another protocol. ERR_CLOSED if the peer closed the TLS
 *          session. ERR_NOMEM. After a failure, the caller may still send the contents of `out`, but may call
 *          only channel_fini. */
#ifndef NET_CHANNEL_H
#define NET_CHANNEL_H

#include <stddef.h>
#include <stdint.h>
#include "base/buf.h"
#include "net/frame.h"
#include "net/tls.h"

struct channel {
    struct tls_context *context; /* NULL for an unencrypted connection */
    struct tls *tls;
    bool server;
    bool begun; /* the first bytes from the peer have been accepted */
    bool open;  /* frames may be sent and received */
    struct buf first;
    struct buf in;
    size_t in_used; /* number of bytes of `in` that have been consumed */
    struct buf out;
};

#define CHANNEL_ALLOW(type) (1u << (type))

/* On the dialling side of a TLS connection, `out` contains the ClientHello when this returns. */
int channel_init(struct channel *c, struct tls_context *context, bool server);
void channel_fini(struct channel *c);

/* Returns a human-readable explanation of an ERR_AUTH failure. */
const char *channel_reason(const struct channel *c);

/* Adds bytes received from the peer. */
int channel_feed(struct channel *c, const uint8_t *data, size_t len);
/* Returns 1 if a frame is available, or 0 if more bytes are needed. The frame is valid until the next
 * channel_feed. Returns ERR_FORMAT if the frame is malformed, or its type is not in the set `allowed`. */
int channel_next(struct channel *c, unsigned allowed, struct frame *out);
/* Appends encoded frames to `out`, encrypting them if TLS is in use. The channel must be open. */
int channel_seal(struct channel *c, const void *data, size_t len);
/* Like channel_seal, but may avoid a copy by taking over the memory of `frames`, which then becomes an empty
 * buffer. */
int channel_seal_buf(struct channel *c, struct buf *frames);

#endif
