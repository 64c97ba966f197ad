#include "host/network.h"

static int uv_make(void *ctx, void **out, const struct transport_uv_config *config)
{
    struct transport_uv *t = NULL;
    (void)ctx;
    int err = transport_uv_new(&t, config);
    *out = t;
    return err;
}

static void uv_open(void *transport, void (*opened)(void *ctx, int err, uint16_t port), void *ctx)
{
    transport_uv_open(transport, opened, ctx);
}

static int uv_start(void *transport, const char *node_id, uint64_t incarnation)
{
    return transport_uv_start(transport, node_id, incarnation);
}

static struct transport *uv_base(void *transport)
{
    return transport_uv_base(transport);
}

static void uv_close_it(void *transport, void (*closed)(void *ctx), void *ctx)
{
    transport_uv_close(transport, closed, ctx);
}

static void uv_delete(void *transport)
{
    transport_uv_delete(transport);
}

const struct network network_sockets = {
    .make = uv_make,
    .open = uv_open,
    .start = uv_start,
    .base = uv_base,
    .close = uv_close_it,
    .delete = uv_delete,
};
