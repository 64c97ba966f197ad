/* recorded_routes.h - routes over a fake transport that records the messages sent through it.
 * Owns:    nothing.
 * Threads: one. */
#ifndef TESTS_CLUSTER_RECORDED_ROUTES_H
#define TESTS_CLUSTER_RECORDED_ROUTES_H

#include "../base/check.h"
#include <stdio.h>
#include <string.h>
#include "base/err.h"
#include "cluster/frames.h"
#include "net/hello.h"
#include "cluster/routes.h"

/* A fake transport that records the messages sent through it. */
struct recording_transport {
    struct transport base;
    char text[256];
    int answer;
};

static inline int record_send(struct transport *t, uint64_t peer, uint64_t key, const struct net_parts *parts,
                              unsigned flags)
{
    struct recording_transport *n = (struct recording_transport *)(void *)t;
    size_t at = strlen(n->text);
    size_t len = parts->head_len + parts->body_len;
    snprintf(n->text + at, sizeof n->text - at, "%u/%u/%u%s;", (unsigned)peer, (unsigned)key, (unsigned)len,
             flags & SEND_LATER      ? "..."
             : flags & SEND_RESERVED ? "!"
                                     : "");
    if (!n->answer && parts->release)
        parts->release(parts->owner);
    return n->answer;
}

static inline void record_flush(struct transport *t, uint64_t peer)
{
    struct recording_transport *n = (struct recording_transport *)(void *)t;
    size_t at = strlen(n->text);
    snprintf(n->text + at, sizeof n->text - at, "flush %u;", (unsigned)peer);
}

static const struct transport_ops ops = {.send = record_send, .flush = record_flush};

struct recorded_routes {
    struct nodes nodes;
    struct routes routes;
    struct recording_transport transport;
    uint32_t b, c;
    int woken;
};

static inline void woken(void *ctx, struct thread *from)
{
    (void)from;
    ((struct recorded_routes *)ctx)->woken++;
}

static inline void begin(struct recorded_routes *r)
{
    memset(r, 0, sizeof *r);
    assert_int_equal(nodes_init(&r->nodes, 1), 0);
    routes_init(&r->routes, &r->nodes, woken, r);
    r->transport.base.ops = &ops;
    routes_attach(&r->routes, &r->transport.base);
    assert_int_equal(nodes_learn(&r->nodes, 7, "b@h:2", 5, &r->b), 0);
    assert_int_equal(nodes_learn(&r->nodes, 8, "c@h:3", 5, &r->c), 0);
}

static inline void end(struct recorded_routes *r)
{
    routes_fini(&r->routes);
    nodes_fini(&r->nodes);
}

#endif
