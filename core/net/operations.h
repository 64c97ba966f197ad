/* operations.h - a hub as a transport: its operations, and the events of its connections.
 * Threads: the operations: transport.h. The functions here: the loop's thread.
 * Fails:   a connection without memory is closed. Malformed frames close the connection (PROTOCOL), and after
 *          MAX_VIOLATIONS in a row the session (RESET). */
#ifndef NET_OPERATIONS_H
#define NET_OPERATIONS_H

#include "net/admission.h"
#include "net/handshake.h"

extern const struct transport_ops hub_operations;

/* Called by the port after link_port.attention: looks at the connections that asked for it. */
void hub_attention(struct hub *hub);
/* Called by the port with received bytes, and when the connection has ended: PEER_EOF or PEER_ERROR. */
void conn_bytes(struct conn *conn, const uint8_t *data, size_t len);
void conn_ended(struct conn *conn, enum peer_closed why);

#endif
