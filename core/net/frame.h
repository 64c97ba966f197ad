/* frame.h - the unit on the wire: u32 length of what follows, u8 type, body; everything big-endian.
 * Threads: any; pure.
 * Fails:   encode: ERR_NOMEM, ERR_TOOLARGE; the buffer is unchanged.
 *
 *     HELLO, HELLO_ACK   the identity of the sender (hello.h)
 *     REFUSE             u16 version, u8 reason, u64 known incarnation, a string that explains the reason
 *     READY              u64 challenge: the dialler has accepted the session of the HELLO_ACK
 *     DATA               u64 number, u64 acknowledged, u64 key, u32 total, bytes: a message of `total` bytes, or
 *                        the next part of it
 *     ACK                u64 acknowledged
 *     URGENT             bytes: a message that overtakes the others, unnumbered
 *     GOODBYE            (empty) */
#ifndef NET_FRAME_H
#define NET_FRAME_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include "base/buf.h"
#include "net/transport.h"

#define FRAME_MAX_PAYLOAD 65536u /* bytes of a DATA or URGENT */
#define FRAME_PREFIX      4u     /* the bytes of the length */
#define FRAME_MAX_HEAD    64u    /* more than the fixed part of any type, with the prefix */
#define FRAME_MAX_HELLO   (NET_MAX_ATTRIBUTES + NET_MAX_KNOWN_PEERS + 1024u)
#define FRAME_LANES       16u

enum frame_type {
    FRAME_HELLO = 1,
    FRAME_HELLO_ACK = 2,
    FRAME_REFUSE = 3,
    FRAME_READY = 4,
    FRAME_DATA = 5,
    FRAME_ACK = 6,
    FRAME_URGENT = 7,
    FRAME_GOODBYE = 8,
};

struct frame {
    enum frame_type type;
    uint64_t number;            /* DATA */
    uint64_t acknowledged;      /* DATA, ACK */
    uint64_t key;               /* DATA */
    uint32_t total;             /* DATA: bytes of the whole message */
    uint8_t reason;             /* REFUSE */
    uint16_t version;           /* REFUSE */
    uint64_t known_incarnation; /* REFUSE */
    uint64_t challenge;         /* READY */
    /* The bytes after the fields; in a decoded frame, this points into the input. */
    const uint8_t *data;
    size_t len;
};

/* The lane of a message. Messages in one lane are sent in order; the lanes are served round-robin. Keys may
 * be pointers or counters, so the multiplier spreads their low bits. */
static inline unsigned frame_lane(uint64_t key)
{
    return (unsigned)((key * 0x9e3779b97f4a7c15u) >> 32) % FRAME_LANES;
}

int frame_encode(struct buf *out, const struct frame *frame);
/* Returns 1 with a complete frame and its size in *used, or 0 if more bytes are needed. ERR_FORMAT: an
 * unknown type, an invalid length for the type, or a malformed body. */
int frame_decode(const uint8_t *data, size_t len, struct frame *out, size_t *used);

#endif
