/* envelope.h - the wire format of a message between processes of two nodes.
 * Threads: any; pure.
 *
 *     u8 frame, u8 kind, u8 flags, u16 code, u64 ref, from, to, payload (one term, or nothing)
 *
 * A pid on either of the two nodes is encoded as a byte that selects the node, then slot u32 and gen u32. Any
 * other pid is encoded in its string form. A receiver addressed by its local name is encoded as that name. */
#ifndef CLUSTER_ENVELOPE_H
#define CLUSTER_ENVELOPE_H

#include "base/buf.h"
#include "proc/message.h"
#include "proc/rt.h"

/* The first byte of every message to another node. */
enum frame_kind {
    CLUSTER_MESSAGE = 1, /* an envelope; ordered with the other messages of the same process */
    /* The following frames are ordered relative to each other. */
    CLUSTER_SPAWN, /* an envelope */
    CLUSTER_CANCEL,
    CLUSTER_EXCHANGE,
    CLUSTER_VERDICT,
    CLUSTER_GLOBAL_ASK,
    CLUSTER_GLOBAL_ANSWER,
    CLUSTER_GLOBAL_SET,
    CLUSTER_GLOBAL_SEEN,
    CLUSTER_GLOBAL_FREE,
    /* Urgent messages: they overtake the others, and may get lost. */
    CLUSTER_FIGURES,
    CLUSTER_NODES,
    CLUSTER_PROBE,
    CLUSTER_REACHED,
};

/* The key of everything but CLUSTER_MESSAGE. */
#define CLUSTER_KEY 0u

/* The two ends of a session: this host, and the host with the number `peer`. */
struct envelope_ends {
    const struct nodes *nodes;
    uint32_t peer;
};

/* Appends the envelope of msg. If `name` is not NULL, it is sent in place of msg->to. ERR_NOMEM,
 * ERR_TOOLARGE. */
int envelope_encode(struct buf *out, const struct envelope_ends *ends, const struct msg *msg,
                    const char *name, size_t name_len);

struct envelope {
    struct msg *msg;  /* owned by the caller; `to` is not set if there is a name */
    const char *name; /* points into the input, like the payload */
    size_t name_len;
    const uint8_t *payload;
    size_t payload_len;
};
/* `data` starts after the frame byte. The message takes ownership of `block` if there is one
 * (net/transport.h); otherwise the bytes are copied. ERR_FORMAT: the peer violated the protocol. After
 * ERR_TOODEEP, ERR_TOOLARGE or ERR_NOMEM, out->msg has no payload, but the caller can still reply to it;
 * after other errors it is NULL. */
int envelope_decode(const struct envelope_ends *ends, const uint8_t *data, size_t len, struct buf *block,
                    struct envelope *out);

/* The key of a process's messages at the transport; never CLUSTER_KEY. */
uint64_t envelope_key(const struct msg *msg);

#endif
