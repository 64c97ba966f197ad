/* transport_uv.h - sessions over TCP on a libuv loop. No other module of the transport uses TCP sockets.
 * Owns:    the listener, every connection, the timer and wake-up handles, and a copy of the settings.
 * Threads: the functions here run on the event loop's thread. See transport.h for the threading rules of
 *          transport_ops.
 * Fails:   as documented for each function. After `open`, `close` must be called even if `open` failed. The
 *          callback of `close` runs once. No events are delivered after that, and `delete` frees the memory.
 *          Until `delete`, a `send` from another thread is safe and returns ERR_NOCONNECTION.
 *
 *     new -> open -> start(id) -> ... -> ops->stop (optional: sends GOODBYE) -> close(callback) -> delete */
#ifndef NET_TRANSPORT_UV_H
#define NET_TRANSPORT_UV_H

#include <stddef.h>
#include <stdint.h>
#include "net/config.h"

struct transport_uv;

/* Creates the transport without opening any handles. Returns ERR_CONFIG if the secret, the files or the
 * limits are unusable; the explanation is written to config->why or to the log. May also return ERR_NOMEM. */
int transport_uv_new(struct transport_uv **out, const struct transport_uv_config *config);
/* Starts listening. `opened` receives the port number or an error: ERR_ADDRINUSE, ERR_CONFIG (the address is
 * unusable), ERR_IO or ERR_NOMEM. On error, the system's message is in config->why. `opened` runs before this
 * function returns, unless listen_host is a name that must be resolved first. `opened` never runs after
 * transport_uv_close. */
void transport_uv_open(struct transport_uv *t, void (*opened)(void *ctx, int err, uint16_t port), void *ctx);
/* Starts accepting connections. Errors: ERR_NODEID. */
int transport_uv_start(struct transport_uv *t, const char *node_id, uint64_t incarnation);
void transport_uv_close(struct transport_uv *t, void (*closed)(void *ctx), void *ctx);
/* Precondition: the callback of `close` has run or is running, or `open` was never called. */
void transport_uv_delete(struct transport_uv *t);

struct transport *transport_uv_base(struct transport_uv *t);

#endif
