/* session.h - the numbered message stream between two nodes; a session outlives its connections.
 * Owns:    every message that is not acknowledged yet, every message that is not complete yet.
 * Threads: one at a time (link.h has the lock); pure: no I/O, no clock.
 * Fails:   ERR_FORMAT: the peer violated the protocol. The session is unchanged, and its connection is
 *          closed.
 *
 *     queue -> a lane, by the key -> next: the lanes take turns, the frame gets its number -> wire -> acknowledged
 *
 * A frame is numbered when it is first written. After a reconnect the same frames are written again under the same
 * numbers. */
#ifndef NET_SESSION_H
#define NET_SESSION_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include "base/list.h"
#include "net/frame.h"
#include "net/reassembly.h"

struct session_lane {
    struct list messages; /* struct session_message; the first may be partly sent */
    struct list turn;     /* in session.turns while there are messages */
};

struct session_sent {
    struct session_message *message;
    uint32_t offset;
    uint32_t len;
};

struct session {
    uint64_t id;
    size_t limit;   /* upper bound of `pending` */
    size_t pending; /* bytes of all messages not acknowledged, and SESSION_OVERHEAD for each */
    size_t uncut;   /* bytes not yet split into frames */
    bool blocked;   /* a send was refused: only SEND_RESERVED is accepted until half the limit is free */
    struct session_lane lanes[FRAME_LANES];
    struct list turns;
    struct session_sent *sent; /* ring of the frames first_sent .. next_number - 1 */
    uint32_t sent_cap;         /* a power of two */
    uint64_t first_sent;
    uint64_t next_number;
    uint64_t next_write;  /* the next frame to write; below next_number after a reconnect */
    uint64_t received;    /* the last number received */
    uint64_t ack_told;    /* the last number acknowledged on the present connection */
    size_t unacked_bytes; /* received since then */
    struct reassembly reassembly;
    bool checked; /* the invariants are checked after every change */
};

#define SESSION_OVERHEAD  128u           /* bytes charged per queued message, in addition to its size */
#define SESSION_ACK_EVERY (256u * 1024u) /* received bytes after which an acknowledgement is sent at once */

void session_init(struct session *s, uint64_t id, size_t limit);
void session_fini(struct session *s);

/* True when a message of that size is accepted without SEND_RESERVED. */
bool session_has_room(const struct session *s, size_t len);
/* Copies the bytes into a message for session_queue; this needs neither the session nor its lock.
 * ERR_ARGUMENT: the message is empty. ERR_TOOLARGE, ERR_NOMEM. session_drop frees a message that was not
 * queued, and accepts NULL. */
int session_prepare(struct session_message **out, uint64_t key, const void *data, size_t len);
void session_drop(struct session_message *m);
/* Takes ownership of the message, or returns ERR_OVERLOADED. SEND_RESERVED may exceed the limit by a
 * quarter. */
int session_queue(struct session *s, struct session_message **take, unsigned flags);
/* True when session_next has a frame. */
bool session_has_next(const struct session *s);
/* Returns 1 with the next frame to write, which includes an acknowledgement; its data is valid until the next
 * call of any function in this header. Returns 0 if there is no frame. ERR_NOMEM. */
int session_next(struct session *s, struct frame *out);

/* Processes a received DATA frame. Returns 1 with a complete message that is valid until the next call, or 0
 * if there is nothing to deliver (the frame is a duplicate, or the message is incomplete). ERR_FORMAT,
 * ERR_NOMEM. */
int session_receive(struct session *s, const struct frame *frame, const uint8_t **data, size_t *len);
/* Records that the peer has received every frame up to `number`. ERR_FORMAT: that frame was never sent. */
int session_acknowledged(struct session *s, uint64_t number);
/* session_ack_due: an acknowledgement must be sent now. session_ack_pending: one is outstanding, but may wait
 * briefly for the next outgoing frame. */
bool session_ack_due(const struct session *s);
bool session_ack_pending(const struct session *s);
/* The number to acknowledge; the caller sends it. */
uint64_t session_ack(struct session *s);

/* True if all frames after `received` are still available for retransmission. */
bool session_can_resume(const struct session *s, uint64_t received);
/* Resumes on a new connection after the frame numbered `received`. Precondition: session_can_resume. */
void session_resume(struct session *s, uint64_t received);

/* The first invariant that does not hold, or NULL. */
const char *session_broken_invariant(const struct session *s);

#endif
