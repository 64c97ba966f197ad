/* operations.h - implements the transport operations on a hub, and handles connection events.
 * Threads: the functions here run on the loop's thread; transport.h gives the rules for the operations.
 * Fails:   a connection is closed if it runs out of memory. A malformed frame closes the connection
 *          (PROTOCOL); MAX_VIOLATIONS of them in a row also end the session (RESET). */
#ifndef NET_OPERATIONS_H
#define NET_OPERATIONS_H

#include "net/admission.h"
#include "net/handshake.h"

extern const struct transport_ops hub_operations;

/* Called by the port after link_port.attention: services the connections that requested attention. */
void hub_attention(struct hub *hub);
/* Called by the port with received bytes, and when the connection has ended: PEER_EOF or PEER_ERROR. */
void conn_bytes(struct conn *conn, const uint8_t *data, size_t len);
void conn_ended(struct conn *conn, enum peer_closed why);

#endif
