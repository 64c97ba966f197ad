/* frame.h - the wire format. Each frame is a u32 length, followed by that many bytes: a u8 type and the body.
 * All integers are big-endian.
 * Threads: any; pure.
 * Fails:   frame_encode returns ERR_NOMEM or ERR_TOOLARGE, and leaves the buffer unchanged.
 *
 *     HELLO, HELLO_ACK   the identity of the sender (hello.h)
 *     REFUSE             u16 oldest version, u8 reason, u64 known incarnation, a string that explains the
 *                        reason. REFUSAL_VERSION has the newest version (u16) in place of the string
 *     READY              u64 challenge: the dialler has accepted the session of the HELLO_ACK
 *     DATA               u64 number, u64 acknowledged, u64 key, u32 total, bytes: a whole message of
 *                        `total` bytes, or the next fragment of one
 *     ACK                u64 acknowledged
 *     URGENT             bytes: an unnumbered message that overtakes queued messages
 *     GOODBYE            (empty) */
#ifndef NET_FRAME_H
#define NET_FRAME_H

#include <stddef.h>
#include <stdint.h>
#include "base/buf.h"
#include "net/transport.h"

#define FRAME_MAX_PAYLOAD 65536u /* maximum payload size of a DATA or URGENT frame */
#define FRAME_PREFIX      4u     /* size of the length prefix */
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
    uint32_t total;             /* DATA: size of the whole message in bytes */
    uint8_t reason;             /* REFUSE */
    uint16_t version;           /* REFUSE */
    uint64_t known_incarnation; /* REFUSE */
    uint64_t challenge;         /* READY */
    /* The bytes after the fields; in a decoded frame, this points into the input. */
    const uint8_t *data;
    size_t len;
};

/* Returns the lane (send queue) for a message key. Messages in one lane are sent in order, and the lanes are
 * served round-robin. The key is hashed because it may be a pointer or a counter, whose low bits are poorly
 * distributed. */
static inline unsigned frame_lane(uint64_t key)
{
    return (unsigned)((key * 0x9e3779b97f4a7c15u) >> 32) % FRAME_LANES;
}

int frame_encode(struct buf *out, const struct frame *frame);
/* Returns 1 with a complete frame and its size in *used, or 0 if more bytes are needed. Returns ERR_FORMAT
 * for an unknown type, an invalid length for the type, or a malformed body. */
int frame_decode(const uint8_t *data, size_t len, struct frame *out, size_t *used);

#endif
