/* hello.h - the first frames of a connection: they identify the nodes and decide whether to proceed.
 * Threads: any; pure.
 *
 *     dialler                                   acceptor
 *     HELLO (who, to whom, session, received) ->
 *                                            <- HELLO_ACK (who, session: the same = resumed, received,
 *                                            challenge)
 *                                               or REFUSE
 *     READY (challenge)                      ->  the acceptor uses the session only now
 *
 * The challenge is a random number. It prevents the replay of a recorded handshake, even without TLS.
 *
 * Two nodes may dial each other at once. Each node numbers its dials in increasing order. A dial implies that
 * the dialler has no working connection to the other node and has abandoned its earlier dials.
 * `accepted_dial` is the last dial from the other node that the dialler had accepted. */
#ifndef NET_HELLO_H
#define NET_HELLO_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include "base/buf.h"
#include "net/transport.h"

#define NET_VERSION 4u

struct node_identity {
    char id[NET_MAX_NODE_ID + 1];
    uint64_t incarnation;
    uint64_t birth;
};

struct hello {
    uint16_t version;
    const char *id; /* the sender's node id; not zero-terminated, like `to` */
    size_t id_len;
    uint64_t incarnation;
    uint64_t birth;
    const char *to; /* the intended receiver */
    size_t to_len;
    uint64_t to_incarnation; /* 0: not known */
    uint64_t dial;           /* the number of this dial; HELLO_ACK repeats it */
    uint64_t accepted_dial;  /* the last of the receiver's dials that the sender accepted; 0: none */
    uint64_t session;        /* HELLO: the session to resume (0: none). HELLO_ACK: the session to use */
    uint64_t received;       /* the last number that the sender has received in that session */
    uint64_t challenge;      /* HELLO_ACK: the READY must repeat it */
    const uint8_t *attributes;
    size_t attributes_len;
    const uint8_t *known;
    size_t known_len;
};

/* Splits "name@host:port". The host has no brackets around an IPv6 address. ERR_NODEID. */
int hello_parse_id(const char *id, char host[256], uint16_t *port);

/* Appends a whole frame; `type` is FRAME_HELLO or FRAME_HELLO_ACK. ERR_NOMEM, ERR_TOOLARGE. */
int hello_encode(struct buf *out, uint8_t type, const struct hello *hello);
/* Decodes the body of such a frame; *out points into it. ERR_FORMAT. ERR_VERSION: only out->version is set. */
int hello_decode(const uint8_t *data, size_t len, struct hello *out);

/* Checks that a hello is addressed to this node and comes from a different node. Returns REFUSAL_NONE, SELF,
 * WRONG_RECEIVER, or TAKEN (the sender has this node's id). */
enum refusal hello_check_receiver(const struct hello *hello, const struct node_identity *self);

/* Checks that a hello comes from the known incarnation of its sender (0: none is known) or from a newer one.
 * Returns REFUSAL_NONE or STALE. */
enum refusal hello_check_life(const struct hello *hello, uint64_t known_incarnation, uint64_t known_birth);

/* The connections that already exist between the acceptor of a HELLO and its sender. */
struct crossing {
    bool established;      /* an established connection exists */
    bool established_ours; /* this node dialled that connection */
    bool dialling;         /* our HELLO is on its way */
    uint64_t our_dial;     /* the number of the dial of that connection or attempt */
    bool we_are_lower;     /* our node id sorts before the sender's */
};

/* True: the new connection is kept, and the existing one is closed without an event. False: the new
 * connection is refused (BUSY). */
bool crossing_accepts(const struct crossing *at, uint64_t accepted_dial);

#endif
