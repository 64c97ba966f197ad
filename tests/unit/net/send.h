/* send.h - queues a message in a session in one call. link.c does this in two steps, and takes a lock between
 * them. */
#ifndef TEST_NET_SEND_H
#define TEST_NET_SEND_H

#include "net/session.h"

/* Queues a copy of the bytes. */
static inline int session_send(struct session *s, uint64_t key, const void *data, size_t len, unsigned flags)
{
    struct session_message *m;
    int err = session_prepare(&m, key, NET_WHOLE(data, len));
    if (err)
        return err;
    err = session_queue(s, &m, &(struct net_order){}, flags);
    session_drop(m);
    return err;
}

#endif
