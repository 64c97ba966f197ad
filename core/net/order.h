/* order.h - keeps messages to the same receiver in order when they are in different lanes of a session.
 * Owns:    nothing. The caller frees each struct order_wait with mem_free.
 * Threads: any, under the lock that protects the session.
 * Fails:   ERR_NOMEM; the struct order is then unchanged.
 *
 * A *lane* is one of a session's queues of outgoing messages. A message's key selects the lane (frame_lane).
 * There are two kinds of message (struct net_order): most have a key that is derived from their sender, and
 * some have a key that is derived from their receiver. A message waits for an earlier message if the two are
 * of different kinds, have the same receiver, and the earlier one is in a lane that net_order.follows lists.
 * The message does not wait for the rest of that lane. A large message to another receiver therefore causes a
 * delay only if it is queued ahead of the earlier message. The oldest message of a session never waits, so
 * lanes cannot deadlock.
 *
 * The messages of each lane are numbered from 1. The numbers wrap around, which is harmless: at worst, an
 * outdated number makes a message wait unnecessarily for an earlier message. */
#ifndef NET_ORDER_H
#define NET_ORDER_H

#include <stdint.h>
#include "net/frame.h"
#include "net/transport.h"

/* Tracks the messages of one kind: either those whose key is derived from their sender, or those whose key is
 * derived from their receiver. */
struct order_kind {
    /* The bitwise OR of net_order.receivers (one bit per receiver, chosen by a hash) for all messages of this
     * kind that were added since the lanes were last empty. */
    uint64_t receivers;
    /* last[bit][lane] is the number of the newest message of this kind in `lane` that has `bit` set in
     * net_order.receivers. */
    uint32_t last[NET_RECEIVERS][FRAME_LANES];
};

/* Initialised by zeroing. */
struct order {
    uint32_t unfinished; /* the number of unfinished messages in all lanes */
    uint32_t added[FRAME_LANES];
    uint32_t finished[FRAME_LANES];
    struct order_kind by_sender, by_receiver;
};

/* What a message waits for. For each lane, `after` has the number of the last message that must be finished
 * (see order_finish) before the waiting message is sent. */
struct order_wait {
    uint32_t after[FRAME_LANES];
};

/* Records a message that joins the end of `lane`. Sets *wait to what the message must wait for, or to NULL if
 * the message need not wait. */
int order_add(struct order *o, unsigned lane, const struct net_order *message, struct order_wait **wait);
/* Records that the first message in `lane` is finished, which means that the session has given the message's
 * last frame its place in the outgoing stream (a frame number; see session.h). */
void order_finish(struct order *o, unsigned lane);
/* True while one of the messages in `wait` is unfinished. */
bool order_must_wait(const struct order *o, const struct order_wait *wait);

#endif
