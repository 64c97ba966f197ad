/* operations.h - implements the transport operations on a hub, and handles connection events.
 * Threads: the functions here run on the event loop's thread. See transport.h for the threading rules of
 *          transport_ops.
 * Fails:   a connection is closed if it runs out of memory. A malformed frame closes the connection
 *          (PEER_PROTOCOL). After MAX_VIOLATIONS consecutive malformed frames, the session ends too
 *          (PEER_RESET). */
#ifndef NET_OPERATIONS_H
#define NET_OPERATIONS_H

#include "net/admission.h"
#include "net/handshake.h"

extern const struct transport_ops hub_operations;

/* Called by the I/O backend after link_port.attention. Services the connections that requested attention. */
void hub_attention(struct hub *hub);
/* The I/O backend calls conn_bytes when data arrives, and conn_ended (with PEER_EOF or PEER_ERROR) when the
 * connection ends. */
void conn_bytes(struct conn *conn, const uint8_t *data, size_t len);
void conn_ended(struct conn *conn, enum peer_closed why);

#endif
