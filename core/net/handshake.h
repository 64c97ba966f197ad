/* handshake.h - dials other nodes, and runs the handshake in which two nodes agree on a session.
 * Threads: the event loop's thread.
 * Fails:   every failure is handled by handshake_fail, which refuses the peer, notifies the transport's owner
 *          and schedules the next dial. */
#ifndef NET_HANDSHAKE_H
#define NET_HANDSHAKE_H

#include "net/hub.h"

/* Dials the link's node immediately. link_should_dial must be true. */
void dial_now(struct hub *hub, struct link *link);
/* Schedules the next dial, if the link needs one. */
void dial_plan(struct hub *hub, struct link *link);
void dial_stop(struct hub *hub, struct link *link);
/* Call when a silent connection turns out to be alive. Stops redialling the node. */
void dial_on_received(struct hub *hub, struct link *link);

/* Called by the I/O backend when a dial has succeeded or failed. `detail` is the operating system's error
 * message. */
void conn_connected(struct conn *conn, bool loopback);
void conn_dial_failed(struct conn *conn, enum refusal why, const char *detail);
/* Sets the handshake timeout to `ms` from now. */
void conn_expect(struct conn *conn, uint32_t ms);

/* Processes bytes received during the handshake. Afterwards the connection may be established, with more
 * frames waiting in its channel. */
void handshake_bytes(struct conn *conn, const uint8_t *data, size_t len);
void handshake_fail(struct conn *conn, enum refusal why, bool must_notify, uint64_t known_incarnation);

#endif
