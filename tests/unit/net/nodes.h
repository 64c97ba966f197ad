/* nodes.h - test nodes whose transports share one event loop, with counters for their events.
 * Owns:    each node owns its transport.
 * Threads: the test's thread.
 * A message consists of the sender's 4-byte sequence number, followed by arbitrary padding. */
#ifndef TEST_NET_NODES_H
#define TEST_NET_NODES_H

#include <setjmp.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <uv.h>
#include <cmocka.h>
#include "base/alloc.h"
#include "base/env.h"
#include "base/err.h"
#include "base/log.h"
#include "net/operations.h"
#include "../../support/connections.h"
#include "net/transport_uv.h"
#include "../../support/waiting.h"

#define KEYS 8

struct world {
    uv_loop_t loop;
    uv_timer_t guard;
    bool late;
    struct env env;
    _Atomic uint64_t stopped_ns; /* if not 0, the time that the clock of `env` shows */
    struct log log;
    unsigned lines; /* number of lines logged */
};

struct node {
    struct world *world;
    struct transport_uv *t;
    struct transport *base;
    char id[64];
    uint16_t port;
    bool closed;
    bool stopped;
    uint64_t peer; /* the last peer that connected */
    char peer_id[64];
    char peer_attributes[64];
    char peer_known[64];
    uint64_t peer_incarnation;
    unsigned ups, resumes;
    unsigned closes[PEER_REPLACED + 1];
    unsigned failures;
    enum refusal failure;
    uint64_t known_incarnation;
    char detail[NET_MAX_DETAIL];
    uint32_t next[KEYS]; /* the next sequence number expected for each key */
    unsigned messages;
    unsigned disorder; /* number of messages with an unexpected sequence number */
    size_t last_len;
    unsigned rumours;
    enum refusal admit;
};

static int node_hello(void *ctx, struct buf *attributes, struct buf *known)
{
    const struct node *n = ctx;
    int err = buf_append(attributes, n->id, strlen(n->id));
    return err ? err : buf_append(known, "known", 5);
}

static enum refusal node_admit(void *ctx, const struct peer_info *info, uint64_t *known_incarnation)
{
    const struct node *n = ctx;
    (void)info;
    *known_incarnation = n->admit == REFUSAL_STALE ? 77 : 0;
    return n->admit;
}

static void node_peer_up(void *ctx, uint64_t peer, const struct peer_info *info, bool resumed)
{
    struct node *n = ctx;
    assert_true(!resumed || peer == n->peer);
    assert_true(resumed || peer != n->peer);
    if (!resumed) /* on a resume the value is unchanged, and other threads may be reading it */
        n->peer = peer;
    n->peer_incarnation = info->incarnation;
    snprintf(n->peer_id, sizeof(n->peer_id), "%s", info->id);
    snprintf(n->peer_attributes, sizeof(n->peer_attributes), "%.*s", (int)info->attributes_len,
             (const char *)info->attributes);
    snprintf(n->peer_known, sizeof(n->peer_known), "%.*s", (int)info->known_len, (const char *)info->known);
    n->resumes += resumed;
    n->ups += !resumed;
}

static void node_peer_closed(void *ctx, uint64_t peer, enum peer_closed why)
{
    struct node *n = ctx;
    assert_int_not_equal(peer, 0);
    n->closes[why]++;
}

static void node_message(void *ctx, uint64_t peer, uint64_t key, const uint8_t *data, size_t len,
                         struct buf *block)
{
    (void)block;
    struct node *n = ctx;
    uint32_t number;
    (void)peer;
    assert_true(len >= sizeof(number));
    memcpy(&number, data, sizeof(number));
    n->disorder += number != n->next[key % KEYS];
    n->next[key % KEYS] = number + 1;
    for (size_t i = sizeof(number); i < len; i += 997)
        n->disorder += data[i] != (uint8_t)(number + i);
    n->last_len = len;
    n->messages++;
}

static void node_urgent(void *ctx, uint64_t peer, const uint8_t *data, size_t len)
{
    struct node *n = ctx;
    (void)peer;
    assert_int_equal(len, 6);
    assert_memory_equal(data, "rumour", 6);
    n->rumours++;
}

static void node_failed(void *ctx, const char *node_id, const char *address, enum refusal why,
                        uint64_t known_incarnation, const char *detail)
{
    struct node *n = ctx;
    (void)node_id;
    assert_non_null(address);
    snprintf(n->detail, sizeof(n->detail), "%s", detail);
    n->failures++;
    n->failure = why;
    n->known_incarnation = known_incarnation;
}

static const struct transport_events node_events = {
    .hello = node_hello,
    .admit = node_admit,
    .peer_up = node_peer_up,
    .peer_closed = node_peer_closed,
    .message = node_message,
    .urgent = node_urgent,
    .handshake_failed = node_failed,
};

static void count_line(void *ctx, enum log_level level, const char *text, const struct log_field *fields,
                       size_t count)
{
    (void)level, (void)text, (void)fields, (void)count;
    ((struct world *)ctx)->lines++;
}

static uint64_t world_now(void *ctx)
{
    struct world *w = ctx;
    uint64_t stopped_ns = atomic_load(&w->stopped_ns);
    return stopped_ns ? stopped_ns : uv_hrtime();
}

/* Keeps the transports' timeouts from expiring until world_resume_clock. */
static inline void world_stop_clock(struct world *w)
{
    atomic_store(&w->stopped_ns, uv_hrtime());
}

static inline void world_resume_clock(struct world *w)
{
    atomic_store(&w->stopped_ns, 0);
}

static void world_open(struct world *w)
{
    memset(w, 0, sizeof(*w));
    assert_int_equal(uv_loop_init(&w->loop), 0);
    uv_timer_init(&w->loop, &w->guard);
    w->guard.data = w;
    env_system(&w->env);
    w->env.now_ns = world_now;
    w->env.ctx = w;
    w->log = (struct log){.sink = count_line, .ctx = w, .level = LOG_ERROR};
}

/* Closes everything and checks that nothing has leaked. */
static void world_close(struct world *w)
{
    uv_close((uv_handle_t *)&w->guard, NULL);
    uv_run(&w->loop, UV_RUN_DEFAULT);
    assert_int_equal(uv_loop_close(&w->loop), 0);
}

static void on_guard(uv_timer_t *timer)
{
    ((struct world *)timer->data)->late = true;
}

/* Runs the loop until the condition is true. The timer wakes an idle loop at the time limit. */
#define run_until(w, cond)                                                                                   \
    do {                                                                                                     \
        uv_update_time(&(w)->loop);                                                                          \
        uv_timer_start(&(w)->guard, on_guard, time_limit_ms(), 100);                                         \
        wait_stepping(cond, uv_run(&(w)->loop, UV_RUN_ONCE));                                                \
        uv_timer_stop(&(w)->guard);                                                                          \
    } while (0)

/* Runs the loop for a fixed time, to check that something does not happen. */
static inline void run_for(struct world *w, unsigned ms)
{
    w->late = false;
    uv_update_time(&w->loop);
    uv_timer_start(&w->guard, on_guard, ms, 0);
    while (!w->late)
        uv_run(&w->loop, UV_RUN_ONCE);
}

static inline struct transport_uv_config node_config(struct world *w, struct node *n)
{
    return (struct transport_uv_config){.loop = &w->loop,
                                        .env = &w->env,
                                        .log = &w->log,
                                        .events = &node_events,
                                        .ctx = n,
                                        .listen_host = "127.0.0.1",
                                        .host_id = env_random(&w->env),
                                        .handshake_timeout_ms = AN_HOUR_MS,
                                        .redial_base_ms = 20,
                                        .redial_max_ms = 100};
}

struct opened {
    struct world *world;
    bool done;
    int err;
    uint16_t port;
};

static inline void node_opened(void *ctx, int err, uint16_t port)
{
    struct opened *o = ctx;
    assert_false(o->done);
    *o = (struct opened){.world = o->world, .done = true, .err = err, .port = port};
}

static inline int node_listen(struct world *w, struct transport_uv *t, uint16_t *port)
{
    struct opened o = {.world = w};
    transport_uv_open(t, node_opened, &o);
    run_until(w, o.done);
    *port = o.port;
    return o.err;
}

static inline void node_open_with(struct world *w, struct node *n, const char *name,
                                  const struct transport_uv_config *config, uint64_t incarnation)
{
    memset(n, 0, sizeof(*n));
    n->world = w;
    assert_int_equal(transport_uv_new(&n->t, config), 0);
    assert_int_equal(node_listen(w, n->t, &n->port), 0);
    snprintf(n->id, sizeof(n->id), "%s@127.0.0.1:%u", name, (unsigned)n->port);
    assert_int_equal(transport_uv_start(n->t, n->id, incarnation), 0);
    n->base = transport_uv_base(n->t);
}

static inline void node_open(struct world *w, struct node *n, const char *name, const char *secret)
{
    struct transport_uv_config config = node_config(w, n);
    config.secret = secret;
    config.secret_len = secret ? strlen(secret) : 0;
    node_open_with(w, n, name, &config, 1);
}

static void node_closed(void *ctx)
{
    struct node *n = ctx;
    assert_false(n->closed);
    n->closed = true;
}

static inline void node_close(struct node *n)
{
    transport_uv_close(n->t, node_closed, n);
    run_until(n->world, n->closed);
    transport_uv_delete(n->t);
}

static inline int node_dial(struct node *from, const struct node *to)
{
    return from->base->ops->dial(from->base, to->id);
}

static inline int node_send_sized(struct node *from, uint64_t key, uint32_t number, size_t len)
{
    uint8_t *data = mem_alloc(len);
    assert_non_null(data);
    memcpy(data, &number, sizeof(number));
    for (size_t i = sizeof(number); i < len; i++)
        data[i] = (uint8_t)(number + i);
    int err = from->base->ops->send(from->base, from->peer, key, NET_WHOLE(data, len), 0);
    mem_free(data);
    return err;
}

static inline int node_send(struct node *from, uint64_t key, uint32_t number)
{
    return node_send_sized(from, key, number, 64);
}

static inline void node_connect(struct node *a, struct node *b)
{
    unsigned ups = b->ups;
    assert_int_equal(node_dial(a, b), 0);
    run_until(a->world, a->ups > 0 && b->ups > ups);
}

static inline const struct hub *node_hub(const struct node *n)
{
    return container_of(n->base, struct hub, base);
}

/* Returns the number of bytes that the peer has not acknowledged. */
static inline size_t node_backlog(const struct node *n)
{
    struct link *l = hub_slot(node_hub(n), n->peer & ((1u << HUB_SLOT_BITS) - 1));
    pthread_mutex_lock(&l->queue);
    size_t bytes = l->session.pending;
    pthread_mutex_unlock(&l->queue);
    return bytes;
}

/* Dials the node at a different address from the one in its id. */
static inline int node_dial_at(struct node *from, const char *id, const char *host, uint16_t port)
{
    struct link *l;
    assert_int_equal(hub_link(container_of(from->base, struct hub, base), id, &l), 0);
    snprintf(l->host, sizeof l->host, "%s", host);
    l->port = port;
    return from->base->ops->dial(from->base, id);
}

/* Cuts the current connection to the peer, as a network failure would. The session survives. */
static inline void node_cut(struct node *n)
{
    struct hub *hub = container_of(n->base, struct hub, base);
    for (uint32_t i = 0; i < hub->slots_used; i++) {
        struct link *l = atomic_load(&hub->slots[i]);
        if (l->conn && link_peer_no(l) == n->peer) {
            conn_ended(l->conn, PEER_ERROR);
            return;
        }
    }
    fail_msg("%s has no connection", n->id);
}

#endif
