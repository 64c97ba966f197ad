/* handshake.h - dials other nodes, and runs the handshake in which two nodes agree on a session.
 * Threads: the loop's thread.
 * Fails:   every failure ends in handshake_fail, which refuses the peer, notifies the owner and schedules the
 *          next dial. */
#ifndef NET_HANDSHAKE_H
#define NET_HANDSHAKE_H

#include "net/hub.h"

/* Precondition: link_wants_dial. */
void dial_now(struct hub *hub, struct link *link);
/* Schedules the next dial, if the link needs one. */
void dial_plan(struct hub *hub, struct link *link);
void dial_stop(struct hub *hub, struct link *link);
/* Call when a silent connection turns out to be alive; stops dialling its node. */
void dial_heard(struct hub *hub, struct link *link);

/* Called by the port when a dial has ended. `detail` is the system's reason. */
void conn_connected(struct conn *conn, bool loopback);
void conn_dial_failed(struct conn *conn, enum refusal why, const char *detail);
/* Sets the handshake timeout to `ms` from now. */
void conn_expect(struct conn *conn, uint32_t ms);

/* Processes bytes received during the handshake. Afterwards the connection may be established, with more
 * frames waiting in its channel. */
void handshake_bytes(struct conn *conn, const uint8_t *data, size_t len);
void handshake_fail(struct conn *conn, enum refusal why, bool tell, uint64_t known_incarnation);

#endif
