/* admission.h - limits how many accepted connections may be in their handshake, and closes the excess.
 * Threads: the loop's thread. */
#ifndef NET_ADMISSION_H
#define NET_ADMISSION_H

#include "net/hub.h"

/* Called by the port. The connection may be closed when this returns; then it is counted in transport.turned_away. */
void conn_accepted(struct hub *hub, struct conn *conn, const char *address, bool loopback);

#endif
