/* transport_uv.h - sessions over TCP on a libuv loop: the only part of net with sockets.
 * Owns:    the listener, every connection, the timer and the wake-up handle of its loop; a copy of its settings.
 * Threads: the functions here run on the loop's thread; transport.h gives the rules for the operations.
 * Fails:   as documented for each function. After `open`, successful or not, `close` must be called; its
 *          callback runs once. No events are delivered after that, and `delete` frees the memory. Until
 *          `delete`, a `send` from another thread is safe and returns ERR_NOCONNECTION.
 *
 *     new -> open -> start(id) -> ... -> ops->stop (optional: says goodbye) -> close(callback) -> delete */
#ifndef NET_TRANSPORT_UV_H
#define NET_TRANSPORT_UV_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include "net/config.h"

struct transport_uv;

/* Opens no handles yet. ERR_CONFIG: the secret, the files or the limits are unusable; config->why, or the log, has the
 * reason. ERR_NOMEM. */
int transport_uv_new(struct transport_uv **out, const struct transport_uv_config *config);
/* Listens. `opened` gets the port, or ERR_ADDRINUSE, ERR_CONFIG (the address is unusable), ERR_IO or ERR_NOMEM, with
 * the system's reason in config->why. It runs before this returns, unless listen_host is a name that has to be looked
 * up, and never after transport_uv_close. */
void transport_uv_open(struct transport_uv *t, void (*opened)(void *ctx, int err, uint16_t port), void *ctx);
/* Connections are accepted from now on. ERR_NODEID. */
int transport_uv_start(struct transport_uv *t, const char *node_id, uint64_t incarnation);
void transport_uv_close(struct transport_uv *t, void (*closed)(void *ctx), void *ctx);
/* Precondition: the callback of `close` has run or is running, or `open` was never called. */
void transport_uv_delete(struct transport_uv *t);

struct transport *transport_uv_base(struct transport_uv *t);

#endif
