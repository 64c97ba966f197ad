/* order.h - keeps messages to the same receiver in order when they are in different lanes of a session.
 * Owns:    nothing. The caller frees each struct order_wait with mem_free.
 * Threads: any, under the lock that protects the session.
 * Fails:   ERR_NOMEM; the order is then unchanged.
 *
 * There are two kinds of message: most travel in their sender's lane, and some in their receiver's lane
 * (struct net_order). A message waits for the earlier messages of the other kind that have a receiver in
 * common with it. It does not wait for anything that was queued after those messages. A large message to
 * another receiver therefore delays it only if that large message precedes one of the awaited messages in its
 * lane. The oldest message of a session never waits, so lanes cannot deadlock.
 *
 * The messages of each lane are numbered from 1. The numbers wrap around, which is harmless: an outdated number
 * can only make a message wait for an earlier one unnecessarily. */
#ifndef NET_ORDER_H
#define NET_ORDER_H

#include <stdint.h>
#include "net/frame.h"
#include "net/transport.h"

/* The messages of one kind: those in their senders' lanes, or those in their receivers'. */
struct order_kind {
    /* The receiver bits of all messages of this kind since the lanes were last empty. */
    uint64_t receivers;
    uint32_t last[NET_RECEIVERS][FRAME_LANES]; /* the number of the newest message to a receiver in a lane */
};

/* Initialised by zeroing. */
struct order {
    uint32_t unfinished; /* the number of unfinished messages in all lanes */
    uint32_t added[FRAME_LANES];
    uint32_t finished[FRAME_LANES];
    struct order_kind by_sender, by_receiver;
};

/* For each lane, the number of the last message that must be finished first. */
struct order_wait {
    uint32_t after[FRAME_LANES];
};

/* Records a message that joins the end of `lane`. Sets *wait to what the message must wait for, or to NULL. */
int order_add(struct order *o, unsigned lane, const struct net_order *message, struct order_wait **wait);
/* Records that the last frame of the first message in `lane` has been numbered. */
void order_finish(struct order *o, unsigned lane);
/* True while one of the messages in `wait` is unfinished. */
bool order_must_wait(const struct order *o, const struct order_wait *wait);

#endif
