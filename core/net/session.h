/* session.h - the numbered message stream between two nodes; a session outlives its connections.
 * Owns:    outgoing messages until they are acknowledged, and incoming messages until they are complete.
 * Threads: one at a time; the lock is in struct link. This module performs no I/O and reads no clock.
 * Fails:   ERR_FORMAT if the peer violated the protocol. The session is then unchanged, and its connection is
 *          closed.
 *
 *     session_queue -> lane (chosen by key) -> session_next (round-robin over lanes) -> sent -> acknowledged
 *
 * A lane misses its turns while its first message waits for a message in another lane (order.h).
 *
 * A frame is numbered when it is first written. After a reconnect, the frames that the peer has not received
 * are retransmitted with their original numbers. */
#ifndef NET_SESSION_H
#define NET_SESSION_H

#include <stddef.h>
#include <stdint.h>
#include "base/list.h"
#include "net/frame.h"
#include "net/order.h"
#include "net/reassembly.h"

struct session_lane {
    struct list messages; /* struct session_message; the first may be partly sent */
    struct list turn;     /* in session.turns while the lane has messages */
};

struct session_sent {
    struct session_message *message;
    uint32_t offset;
    uint32_t len;
};

struct session {
    uint64_t id;
    size_t limit;    /* maximum value of `pending` */
    size_t pending;  /* total size of unacknowledged messages, plus SESSION_OVERHEAD for each */
    size_t returned; /* at least the part of `pending` that was queued with SEND_RETURNED */
    size_t uncut;    /* bytes not yet split into frames */
    /* A send was refused; until half the limit is free, only SEND_RESERVED sends are accepted. */
    bool blocked;
    struct session_lane lanes[FRAME_LANES];
    struct list turns;
    struct session_sent *sent; /* ring buffer of the frames first_sent .. next_number - 1 */
    uint32_t sent_cap;         /* a power of two */
    uint64_t first_sent;
    uint64_t next_number;
    uint64_t next_write;  /* the next frame to write; below next_number after a reconnect */
    uint64_t received;    /* the number of the last frame received */
    uint64_t ack_sent;    /* the last frame acknowledged on the current connection */
    size_t unacked_bytes; /* bytes received since the last acknowledgement */
    struct reassembly reassembly;
    bool checked; /* if true, the invariants are checked after every change */
    struct order order;
};

#define SESSION_OVERHEAD  128u           /* bytes charged per queued message, in addition to its size */
#define SESSION_ACK_EVERY (256u * 1024u) /* received bytes after which an acknowledgement is sent at once */

void session_init(struct session *s, uint64_t id, size_t limit);
void session_fini(struct session *s);

/* True if a message of `len` bytes would be accepted without SEND_RESERVED. */
bool session_has_room(const struct session *s, size_t len);
/* Puts the parts into a new message for session_queue. The caller does not need to hold the session's lock.
 * Errors: ERR_ARGUMENT (empty message), ERR_TOOLARGE, ERR_NOMEM. Use session_drop, which accepts NULL, to
 * free a message that was not queued; it does not release a lent body. */
int session_prepare(struct session_message **out, uint64_t key, const struct net_parts *parts);
void session_drop(struct session_message *m);
/* Queues the message and takes ownership of it, or returns ERR_OVERLOADED or ERR_NOMEM. With SEND_RESERVED,
 * the queue may exceed its limit by 25%. */
int session_queue(struct session *s, struct session_message **take, const struct net_order *order,
                  unsigned flags);
/* True if session_next would return a frame. */
bool session_has_next(const struct session *s);
/* Gets the next frame to write, which also carries an acknowledgement. Returns 1 if there is a frame, 0 if
 * there is none, or ERR_NOMEM. The frame's data is valid until the next call to any function in this
 * header. */
int session_next(struct session *s, struct frame *out);

/* Processes a received DATA frame. Returns 1 if a message is complete. The message is valid until the next
 * call. Returns 0 if the frame is a duplicate or the message is still incomplete. Errors: ERR_FORMAT,
 * ERR_NOMEM. */
int session_receive(struct session *s, const struct frame *frame, const uint8_t **data, size_t *len);
/* Records that the peer has received every frame up to `number`. Returns ERR_FORMAT if that frame was never
 * sent. */
int session_acknowledged(struct session *s, uint64_t number);
/* session_ack_due is true if an acknowledgement must be sent now. session_ack_pending is true if an
 * acknowledgement is owed. An acknowledgement that is not yet due may wait briefly to go out with the next
 * frame. */
bool session_ack_due(const struct session *s);
bool session_ack_pending(const struct session *s);
/* Returns the frame number to acknowledge. The caller must send the acknowledgement. */
uint64_t session_ack(struct session *s);

/* True if all frames after `received` are still available for retransmission. */
bool session_can_resume(const struct session *s, uint64_t received);
/* Resumes the session on a new connection after the frame numbered `received`. session_can_resume must be
 * true. */
void session_resume(struct session *s, uint64_t received);

/* Returns the first violated invariant, or NULL. */
const char *session_broken_invariant(const struct session *s);

#endif
