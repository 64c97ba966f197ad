/* network.h - the network that a host uses: real sockets or a simulated network. Both create a transport with
 * the life cycle of net/transport_uv.h: make, open, start, close, delete.
 * Threads: the system thread.
 * Fails:   as described in transport_uv.h. */
#ifndef HOST_NETWORK_H
#define HOST_NETWORK_H

#include "net/transport_uv.h"

struct network {
    int (*make)(void *ctx, void **out, const struct transport_uv_config *config);
    void (*open)(void *transport, void (*opened)(void *ctx, int err, uint16_t port), void *ctx);
    int (*start)(void *transport, const char *node_id, uint64_t incarnation);
    struct transport *(*base)(void *transport);
    void (*close)(void *transport, void (*closed)(void *ctx), void *ctx);
    void (*delete)(void *transport);
};

extern const struct network network_sockets;

#endif
