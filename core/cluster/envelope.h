/* envelope.h - the bytes of a message between processes of two nodes.
 * Threads: any; pure.
 *
 *     u8 frame, u8 kind, u8 flags, u16 code, u64 ref, from, to, payload (one term, or nothing)
 *
 * A process of one of the two nodes is a byte that says which node, then slot u32 and gen u32. Any other process is its
 * text. A receiver that is given by its local name is that name. */
#ifndef CLUSTER_ENVELOPE_H
#define CLUSTER_ENVELOPE_H

#include "base/buf.h"
#include "proc/message.h"
#include "proc/rt.h"

/* The first byte of every message to another node. */
enum frame_kind {
    CLUSTER_MESSAGE = 1, /* an envelope; it keeps its order with others of the same process */
    /* All below keep their order with each other. */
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

/* Appends the envelope of msg. `name` stands for msg->to; NULL: none. ERR_NOMEM, ERR_TOOLARGE. */
int envelope_encode(struct buf *out, const struct envelope_ends *ends, const struct msg *msg,
                    const char *name, size_t name_len);

struct envelope {
    struct msg *msg;  /* the caller's; without `to` when there is a name */
    const char *name; /* in the bytes read, like the payload */
    size_t name_len;
    const uint8_t *payload;
    size_t payload_len;
};
/* `data` begins behind the frame byte. The message takes `block` over, if there is one (net/transport.h), else it is a
 * copy. ERR_FORMAT: an honest peer cannot have sent that. After ERR_TOODEEP, ERR_TOOLARGE and ERR_NOMEM out->msg has no
 * payload, and the caller can still answer it; after other errors it is NULL. */
int envelope_decode(const struct envelope_ends *ends, const uint8_t *data, size_t len, struct buf *block,
                    struct envelope *out);

/* The key of a process's messages at the transport; never CLUSTER_KEY. */
uint64_t envelope_key(const struct msg *msg);

#endif
