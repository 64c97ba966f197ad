/* admission.h - limits how many accepted connections may be handshaking at once, and closes any beyond the
 * limit.
 * Threads: the event loop's thread. */
#ifndef NET_ADMISSION_H
#define NET_ADMISSION_H

#include "net/hub.h"

/* Called by the I/O backend for each accepted connection. This function may close the connection, in which
 * case it increments transport.turned_away. */
void conn_accepted(struct hub *hub, struct conn *conn, const char *address, bool loopback);

#endif
