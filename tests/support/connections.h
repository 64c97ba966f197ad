/* connections.h - counts the established connections of a hub.
 * Owns:    nothing.
 * Threads: the event loop's thread. */
#ifndef TESTS_CONNECTIONS_H
#define TESTS_CONNECTIONS_H

#include "net/hub.h"

static inline unsigned connections_of(const struct hub *hub)
{
    unsigned count = 0;
    list_each(&hub->conns, it) count += conn_is_up(list_entry(it, struct conn, node));
    return count;
}

#endif
