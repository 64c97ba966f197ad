/* hubs.h - two hubs connected by an in-memory network. Each step transfers one chunk, reports one closed
 * connection, or advances to the next deadline. The network can be cut at any step, and one end can be made
 * to detect the cut later than the other.
 * Owns:    the hubs and the connections between them.
 * Threads: one. */
#ifndef TEST_NET_HUBS_H
#define TEST_NET_HUBS_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <cmocka.h>
#include "base/alloc.h"
#include "base/err.h"
#include "net/operations.h"
#include "../../support/connections.h"

#define WINDOW    700u /* bytes that one try_write accepts, so that messages are split at arbitrary points */
#define CHUNK     900u /* bytes transferred in one step */
#define MAX_CHUNK 20000u
#define MAX_CONNS 64

struct fake {
    struct conn base;
    struct net *net;
    int side;
    struct fake *other; /* the other end; NULL: not connected */
    struct buf inbox;
    struct buf out;
    bool dialling;
    bool finished;  /* the other end has finished sending */
    int notices_in; /* steps until this end detects the disconnection; -1: never */
    bool gone;
    bool stuck; /* data sent by this end is lost, and is retransmitted only after a long delay */
};

struct side {
    struct hub hub;
    struct port port;
    struct net *net;
    int number;
    char id[32];
    uint64_t wake_at;
    uint64_t peer;
    unsigned ups, resumes, closes[PEER_REPLACED + 1];
    uint32_t next;
    unsigned wrong;
    unsigned failures;
    enum refusal failure;
    char detail[NET_MAX_DETAIL];
    uint32_t sent;
    uint16_t version;
};

struct net {
    struct side side[2];
    struct fake *conns[MAX_CONNS];
    unsigned count;
    bool attention;
    bool remote;              /* the connection does not use loopback */
    uint64_t acknowledged_ms; /* the value that the port reports; 0: unknown */
    bool blocked;             /* all traffic is dropped; connections dialled during this time stay stuck */
    unsigned dials;
    unsigned turn;
    size_t chunk;
    uint64_t now_ms;
    uint64_t seed;
    struct env env;
    struct transport_events events;
};

static inline uint64_t net_now(void *ctx)
{
    return ((struct net *)ctx)->now_ms * 1000000u;
}

static inline uint64_t net_random(void *ctx)
{
    struct net *n = ctx;
    n->seed ^= n->seed << 13;
    n->seed ^= n->seed >> 7;
    n->seed ^= n->seed << 17;
    return n->seed;
}

static inline void on_up(void *ctx, uint64_t peer, const struct peer_info *info, bool resumed)
{
    struct side *s = ctx;
    s->version = info->version;
    assert_true(resumed ? peer == s->peer : peer != s->peer);
    s->peer = peer;
    s->ups += !resumed;
    s->resumes += resumed;
}

static inline void on_closed(void *ctx, uint64_t peer, enum peer_closed why)
{
    struct side *s = ctx;
    assert_int_equal(peer, s->peer);
    s->closes[why]++;
}

static inline void on_message(void *ctx, uint64_t peer, uint64_t key, const uint8_t *data, size_t len,
                              struct buf *block)
{
    struct side *s = ctx;
    uint32_t number;
    assert_true(!block || data == block->data + NET_HEADROOM);
    assert_int_equal(peer, s->peer);
    assert_int_equal(key, 1);
    assert_true(len >= sizeof(number));
    memcpy(&number, data, sizeof(number));
    s->wrong += number != s->next;
    s->next = number + 1;
}

static inline void on_bytes(void *ctx, uint64_t peer, const uint8_t *data, size_t len)
{
    (void)ctx, (void)peer, (void)data, (void)len;
}

static inline void on_failed(void *ctx, const char *id, const char *address, enum refusal why, uint64_t known,
                             const char *detail)
{
    struct side *s = ctx;
    (void)id, (void)address, (void)known;
    s->failures++;
    snprintf(s->detail, sizeof(s->detail), "%s", detail);
    s->failure = why;
}

static inline void on_probed(void *ctx, const char *address, enum refusal why, const char *text)
{
    on_failed(ctx, NULL, address, why, 0, text);
}

static inline struct fake *fake_of(struct conn *conn)
{
    return container_of(conn, struct fake, base);
}

static inline struct fake *fake_new(struct net *n, int side)
{
    struct fake *f = zalloc_must(1, sizeof(*f));
    f->net = n;
    f->side = side;
    f->notices_in = -1;
    buf_init(&f->inbox);
    buf_init(&f->out);
    assert_true(n->count < MAX_CONNS);
    n->conns[n->count++] = f;
    return f;
}

static inline struct conn *fake_dial(void *ctx, const char *host, uint16_t port)
{
    struct side *s = ctx;
    (void)host, (void)port;
    struct fake *f = fake_new(s->net, s->number);
    f->dialling = true;
    f->stuck = s->net->blocked;
    s->net->dials++;
    return &f->base;
}

static inline void deliver(struct fake *f, const void *data, size_t len)
{
    /* Retry, because the fake network must not run out of memory. An injected failure occurs only once. */
    while (f->other && buf_append(&f->other->inbox, data, len) != 0)
        ;
}

static inline void fake_write(struct conn *conn)
{
    struct fake *f = fake_of(conn);
    if (conn->writing || f->gone || !conn_take_output(conn, &f->out))
        return;
    conn->writing = true;
}

static inline void fake_finish(struct conn *conn)
{
    struct fake *f = fake_of(conn);
    if (f->other && !f->other->finished) {
        f->other->finished = true;
        f->other->notices_in = 0;
    }
}

static inline void fake_close(struct conn *conn)
{
    struct fake *f = fake_of(conn);
    fake_finish(conn);
    if (f->other)
        f->other->other = NULL;
    f->other = NULL;
    f->gone = true;
}

static inline void take_inbox(struct fake *f)
{
    uint8_t chunk[MAX_CHUNK];
    size_t len = f->inbox.len < f->net->chunk ? f->inbox.len : f->net->chunk;
    memcpy(chunk, f->inbox.data, len);
    buf_consume(&f->inbox, len);
    conn_bytes(&f->base, chunk, len);
}

static inline void fake_drain(struct conn *conn)
{
    struct fake *f = fake_of(conn);
    while (!f->gone && f->inbox.len)
        take_inbox(f);
}

static inline uint64_t fake_acknowledged_ms(struct conn *conn)
{
    uint64_t ms = fake_of(conn)->net->acknowledged_ms;
    return ms ? ms : UINT64_MAX;
}

static inline void fake_wake_in(void *ctx, uint64_t ms)
{
    struct side *s = ctx;
    s->wake_at = ms == UINT64_MAX ? UINT64_MAX : s->net->now_ms + ms;
}

static inline long fake_try_write(void *conn, const void *data, size_t len)
{
    struct fake *f = fake_of(conn);
    size_t part = len < WINDOW ? len : WINDOW;
    deliver(f, data, part);
    return (long)part;
}

static inline void fake_attention(void *conn)
{
    struct fake *f = fake_of(conn);
    atomic_store_explicit(&f->base.attention, true, memory_order_release);
    f->net->attention = true;
}

static inline void side_open(struct net *n, int number, const char *secret)
{
    struct side *s = &n->side[number];
    struct tls_context *tls = NULL;
    *s = (struct side){.net = n, .number = number, .wake_at = UINT64_MAX};
    snprintf(s->id, sizeof(s->id), "%c@127.0.0.1:%d", 'a' + number, number + 1);
    s->port = (struct port){.dial = fake_dial,
                            .write = fake_write,
                            .finish = fake_finish,
                            .close = fake_close,
                            .drain = fake_drain,
                            .acknowledged_ms = fake_acknowledged_ms,
                            .wake_in = fake_wake_in,
                            .link = {.try_write = fake_try_write, .attention = fake_attention},
                            .ctx = s};
    struct transport_uv_config config = {.env = &n->env,
                                         .events = &n->events,
                                         .ctx = s,
                                         .host_id = (uint64_t)number + 1,
                                         .redial_base_ms = 100};
    if (secret)
        assert_int_equal(tls_context_new_secret(&tls, secret, strlen(secret)), 0);
    assert_int_equal(hub_init(&s->hub, &hub_operations, &config, tls, &s->port), 0);
    assert_int_equal(hub_start(&s->hub, s->id, 1), 0);
}

static inline void net_open(struct net *n, const char *secret)
{
    memset(n, 0, sizeof(*n));
    n->seed = 42;
    n->now_ms = 1000;
    n->chunk = CHUNK;
    n->env = (struct env){.now_ns = net_now, .wall_ms = net_now, .random = net_random, .ctx = n};
    n->events = (struct transport_events){.peer_up = on_up,
                                          .peer_closed = on_closed,
                                          .message = on_message,
                                          .urgent = on_bytes,
                                          .handshake_failed = on_failed,
                                          .probed = on_probed};
    side_open(n, 0, secret);
    side_open(n, 1, secret);
}

static inline void free_gone(struct net *n)
{
    unsigned kept = 0;
    for (unsigned i = 0; i < n->count; i++) {
        struct fake *f = n->conns[i];
        if (!f->gone) {
            n->conns[kept++] = f;
            continue;
        }
        conn_fini(&f->base);
        buf_fini(&f->inbox);
        buf_fini(&f->out);
        mem_free(f);
    }
    n->count = kept;
}

static inline void net_close(struct net *n)
{
    hub_close(&n->side[0].hub);
    hub_close(&n->side[1].hub);
    free_gone(n);
    assert_int_equal(n->count, 0);
    hub_fini(&n->side[0].hub);
    hub_fini(&n->side[1].hub);
}

static inline void meet(struct fake *f)
{
    struct net *n = f->net;
    f->dialling = false;
    struct fake *other = fake_new(n, !f->side);
    f->other = other;
    other->other = f;
    conn_accepted(&n->side[other->side].hub, &other->base, "192.0.2.1:9", !n->remote);
    if (!f->gone)
        conn_connected(&f->base, !n->remote);
}

/* Performs one step on one connection. Returns false if there was nothing to do. */
static inline bool step_conn(struct fake *f)
{
    if (f->gone || f->stuck)
        return false;
    if (f->dialling) {
        meet(f);
    } else if (f->base.writing) {
        deliver(f, f->out.data, f->out.len);
        buf_fini(&f->out);
        buf_init(&f->out);
        f->base.writing = false;
        conn_written(&f->base);
    } else if (f->inbox.len) {
        take_inbox(f);
    } else if (f->notices_in == 0) {
        f->notices_in = -1;
        conn_ended(&f->base, PEER_EOF);
    } else if (f->notices_in > 0) {
        f->notices_in--;
    } else {
        return false;
    }
    return true;
}

static inline bool step(struct net *n)
{
    if (n->attention) {
        n->attention = false;
        hub_attention(&n->side[0].hub);
        hub_attention(&n->side[1].hub);
        free_gone(n);
        return true;
    }
    bool some = false;
    for (unsigned i = 0; i < n->count && !some; i++)
        some = step_conn(n->conns[n->turn++ % n->count]);
    free_gone(n);
    if (some)
        return true;
    uint64_t at = n->side[0].wake_at < n->side[1].wake_at ? n->side[0].wake_at : n->side[1].wake_at;
    if (at == UINT64_MAX)
        return false;
    n->now_ms = at > n->now_ms ? at : n->now_ms;
    for (int i = 0; i < 2; i++)
        if (n->side[i].wake_at <= n->now_ms) {
            n->side[i].wake_at = UINT64_MAX;
            hub_tick(&n->side[i].hub);
        }
    return true;
}

/* Breaks every connection and discards the data in transit. Each end detects the break after the given number
 * of steps. */
static inline void cut(struct net *n, int first_notices_in, int second_notices_in)
{
    for (unsigned i = 0; i < n->count; i++) {
        struct fake *f = n->conns[i];
        f->other = NULL;
        buf_clear(&f->inbox);
        f->notices_in = f->side == 0 ? first_notices_in : second_notices_in;
    }
}

/* Drops all traffic from now on, without notifying the existing connections. */
static inline void block(struct net *n)
{
    n->blocked = true;
    for (unsigned i = 0; i < n->count; i++)
        n->conns[i]->stuck = true;
}

static inline int dial(struct net *n, int from)
{
    struct side *s = &n->side[from];
    return s->hub.base.ops->dial(&s->hub.base, n->side[!from].id);
}

/* Returns the connection of the given side, in any phase. */
static inline struct fake *conn_of(struct net *n, int side)
{
    for (unsigned i = 0; i < n->count; i++)
        if (n->conns[i]->side == side && !n->conns[i]->gone)
            return n->conns[i];
    fail_msg("side %d has no connection", side);
    return NULL;
}

/* Runs until the dialled connection exists on both sides, before any data is transferred. */
static inline void net_met(struct net *n)
{
    assert_int_equal(dial(n, 0), 0);
    for (unsigned i = 0; i < 20 && n->count < 2; i++)
        (void)step(n);
    assert_int_equal(n->count, 2);
}

/* Sends the next number if this side has a peer. */
static inline void talk(struct side *s, uint32_t total)
{
    uint8_t data[1500] = {0};
    if (!s->peer || s->sent == total)
        return;
    memcpy(data, &s->sent, sizeof(s->sent));
    size_t len = s->sent % 3 ? 20 : sizeof(data);
    assert_int_equal(s->hub.base.ops->send(&s->hub.base, s->peer, 1, NET_WHOLE(data, len), 0), 0);
    s->sent++;
}

/* Runs the given number of steps, or until the network is idle. */
static inline void net_run(struct net *n, unsigned steps)
{
    for (unsigned i = 0; i < steps && step(n); i++) {
    }
}

/* Makes side 0 dial side 1, and runs until both sides are up. */
static inline void net_connect(struct net *n)
{
    assert_int_equal(dial(n, 0), 0);
    for (unsigned i = 0; i < 400 && (n->side[0].ups == 0 || n->side[1].ups == 0); i++)
        (void)step(n);
    assert_int_equal(n->side[0].ups, 1);
    assert_int_equal(n->side[1].ups, 1);
}

/* Returns the established connection of the given side. */
static inline struct fake *net_up(struct net *n, int side)
{
    for (unsigned i = 0; i < n->count; i++)
        if (n->conns[i]->side == side && n->conns[i]->base.phase == CONN_UP)
            return n->conns[i];
    fail_msg("side %d is not up", side);
    return NULL;
}

#endif
