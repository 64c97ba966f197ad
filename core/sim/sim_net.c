#include "sim/sim_net.h"

#include <stdio.h>
#include <string.h>
#include "base/alloc.h"
#include "base/assert.h"
#include "base/err.h"
#include "net/operations.h"

#define WINDOW      60000u /* maximum bytes in flight in one direction of a connection */
#define ADDRESS_MAX 300
#define NOWHERE     SIM_HOSTS_MAX /* the peer index for an address that belongs to no host */

enum parcel_kind { PARCEL_ACCEPT, PARCEL_CONNECTED, PARCEL_REFUSED, PARCEL_BYTES, PARCEL_EOF, PARCEL_ERROR };

struct parcel {
    struct list all;
    enum parcel_kind kind;
    uint64_t due_ns;
    size_t len;
    uint8_t data[];
};

/* One end of a connection. */
struct end {
    struct conn base;
    struct sim_station *station;
    struct list all;   /* linked into station.ends */
    struct list queue; /* parcels in flight to this end */
    struct end *other; /* the opposite end, or NULL if not connected */
    int peer;
    uint64_t last_due_ns;
    size_t queued;
    struct buf out; /* the bytes being written */
    bool syn;       /* a SYN to `peer` is in flight */
    uint64_t syn_due_ns;
    bool finished;
    bool gone;
};

struct sim_station {
    struct hub hub;
    struct port port;
    struct sim_net *net;
    const struct sim_clock *clock;
    int index;
    char address[ADDRESS_MAX]; /* "host:port" */
    uint64_t wake_local_ns;
    bool attention;
    bool muted;
    void (*closed)(void *ctx); /* to be called in the next step */
    void *closed_ctx;
    struct list ends;
    struct list all; /* linked into net.stations */
};

struct sim_net {
    struct sim_rand *rand;
    const uint64_t *now_ns;
    struct sim_station *listening[SIM_HOSTS_MAX + 1];
    struct sim_net_way ways[SIM_HOSTS_MAX + 1][SIM_HOSTS_MAX + 1];
    char last_address[SIM_HOSTS_MAX][ADDRESS_MAX]; /* where each host listened last */
    struct list stations;
    uint32_t syns; /* number of SYNs in flight */
    uint64_t carried;
};

static struct end *end_of(struct conn *conn)
{
    return container_of(conn, struct end, base);
}

static uint64_t travel(struct sim_net *net, int from, int to)
{
    const struct sim_net_way *w = &net->ways[from][to];
    return w->delay_ns + (w->jitter_ns ? sim_rand_below(net->rand, w->jitter_ns) : 0);
}

/* --- parcels --- */

static void put(struct end *to, enum parcel_kind kind, uint64_t due_ns, const void *data, size_t len)
{
    struct parcel *p = alloc_must(sizeof *p + len);
    *p = (struct parcel){.kind = kind, .len = len};

    /* As in TCP, a parcel never overtakes an earlier one. */
    p->due_ns = due_ns > to->last_due_ns ? due_ns : to->last_due_ns;
    to->last_due_ns = p->due_ns;

    if (len)
        memcpy(p->data, data, len);
    to->queued += len;
    list_push_back(&to->queue, &p->all);
}

static void post(struct end *from, enum parcel_kind kind, const void *data, size_t len)
{
    struct sim_net *net = from->station->net;
    if (from->other)
        put(from->other, kind, *net->now_ns + travel(net, from->station->index, from->peer), data, len);
}

static void drop_queue(struct end *e)
{
    struct list *node;
    while ((node = list_pop_front(&e->queue)) != NULL)
        mem_free(list_entry(node, struct parcel, all));
    e->queued = 0;
}

static struct end *end_new(struct sim_station *s, int peer)
{
    struct end *e = zalloc_must(1, sizeof *e);
    e->station = s;
    e->peer = peer;
    list_init(&e->queue);
    buf_init(&e->out);
    list_push_back(&s->ends, &e->all);
    return e;
}

static void end_delete(struct end *e)
{
    ASSERT(!e->syn);
    list_remove(&e->all);
    drop_queue(e);
    conn_fini(&e->base);
    buf_fini(&e->out);
    mem_free(e);
}

/* --- the port --- */

static int index_of(const struct sim_net *net, const char *host, uint16_t port)
{
    char address[ADDRESS_MAX];
    snprintf(address, sizeof address, "%s:%u", host, port);
    for (int i = 0; i < SIM_HOSTS_MAX; i++)
        if (net->listening[i] && strcmp(net->listening[i]->address, address) == 0)
            return i;

    /* No host listens there now. Use the last host that did, because the way to it may be blocked. */
    for (int i = 0; i < SIM_HOSTS_MAX; i++)
        if (strcmp(net->last_address[i], address) == 0)
            return i;
    return NOWHERE;
}

static void set_syn(struct end *e, bool syn)
{
    struct sim_net *net = e->station->net;
    if (e->syn != syn)
        net->syns += syn ? 1u : -1u;
    e->syn = syn;
}

static struct conn *port_dial(void *ctx, const char *host, uint16_t port)
{
    struct sim_station *s = ctx;
    struct end *e = end_new(s, index_of(s->net, host, port));
    set_syn(e, !s->muted);
    e->syn_due_ns = *s->net->now_ns + travel(s->net, s->index, e->peer);
    return &e->base;
}

static long port_try_write(void *conn, const void *data, size_t len)
{
    struct end *e = end_of(conn);
    if (!e->other || e->station->muted)
        return (long)len;

    size_t room = e->other->queued < WINDOW ? WINDOW - e->other->queued : 0;
    size_t n = len < room ? len : room;
    /* An occasional write is short, even though there is room. */
    if (n > 1 && sim_rand_percent(e->station->net->rand, 2))
        n = 1 + sim_rand_below(e->station->net->rand, n);

    if (n)
        post(e, PARCEL_BYTES, data, n);
    return (long)n;
}

static void port_attention(void *conn)
{
    struct end *e = end_of(conn);
    atomic_store_explicit(&e->base.attention, true, memory_order_release);
    e->station->attention = true;
}

static void port_write(struct conn *conn)
{
    struct end *e = end_of(conn);
    if (conn->writing || e->gone || !conn_take_output(conn, &e->out))
        return;
    conn->writing = true;
}

static void port_finish(struct conn *conn)
{
    struct end *e = end_of(conn);
    if (!e->finished && !e->station->muted)
        post(e, PARCEL_EOF, NULL, 0);
    e->finished = true;
}

/* Closes one end of a connection, as the kernel does. */
static void hang_up(struct end *e)
{
    if (e->other) {
        if (!e->finished)
            /* Closing a socket with unread input resets the connection. */
            post(e, e->queued ? PARCEL_ERROR : PARCEL_EOF, NULL, 0);
        e->other->other = NULL;
    }

    e->other = NULL;
    e->finished = true;
    set_syn(e, false);
}

static void port_close(struct conn *conn)
{
    hang_up(end_of(conn));
    end_of(conn)->gone = true;
}

static void port_wake_in(void *ctx, uint64_t ms)
{
    struct sim_station *s = ctx;
    s->wake_local_ns = ms == UINT64_MAX ? SIM_NEVER : sim_clock_local(s->clock) + ms * SIM_MS;
}

/* --- arrivals --- */

static bool is_blocked(const struct end *e)
{
    return e->station->net->ways[e->peer][e->station->index].blocked;
}

static struct parcel *arrived(const struct end *e)
{
    if (e->gone || list_empty(&e->queue) || is_blocked(e))
        return NULL;
    struct parcel *p = list_entry(e->queue.next, struct parcel, all);
    return p->due_ns <= *e->station->net->now_ns ? p : NULL;
}

static void open_parcel(struct end *e, struct parcel *p)
{
    struct hub *hub = &e->station->hub;
    char address[32];
    switch (p->kind) {
    case PARCEL_ACCEPT:
        snprintf(address, sizeof address, "127.0.0.1:%d", 50000 + e->peer);
        conn_accepted(hub, &e->base, address, true);
        break;
    case PARCEL_CONNECTED:
        conn_connected(&e->base, true);
        break;
    case PARCEL_REFUSED:
        conn_dial_failed(&e->base, REFUSAL_CONNECT, "connection refused");
        break;
    case PARCEL_BYTES:
        conn_bytes(&e->base, p->data, p->len);
        break;
    case PARCEL_EOF:
        conn_ended(&e->base, PEER_EOF);
        break;
    case PARCEL_ERROR:
        conn_ended(&e->base, PEER_ERROR);
        break;
    }
}

static bool take_parcel(struct end *e)
{
    struct parcel *p = arrived(e);
    if (!p)
        return false;

    list_remove(&p->all);
    e->queued -= p->len;
    e->station->net->carried++;

    open_parcel(e, p);
    mem_free(p);
    return true;
}

static void port_drain(struct conn *conn)
{
    while (take_parcel(end_of(conn)))
        ;
}

static bool can_write(const struct end *e)
{
    return !e->gone && e->base.writing &&
           (e->out.len == 0 || !e->other || e->station->muted || e->other->queued < WINDOW);
}

static bool continue_writing(struct end *e)
{
    if (!can_write(e))
        return false;

    long n = e->out.len ? port_try_write(e, e->out.data, e->out.len) : 0;
    buf_consume(&e->out, (size_t)n);
    if (e->out.len)
        return n > 0;

    buf_fini(&e->out);
    e->base.writing = false;
    conn_written(&e->base);
    return true;
}

/* --- stations --- */

/* Closes the ends that have not been accepted yet, which hub_close does not know about. */
static void forget_unaccepted(struct sim_station *s)
{
    list_each_safe(&s->ends, it)
    {
        struct end *e = list_entry(it, struct end, all);
        if (e->base.hub)
            continue;
        port_close(&e->base);
        e->base.phase = CONN_CLOSED;
    }
}

struct sim_station *sim_station_new(struct sim_net *net, int index, const struct sim_clock *clock,
                                    const struct transport_uv_config *config)
{
    struct sim_station *s = zalloc_must(1, sizeof *s);
    s->net = net;
    s->index = index;
    s->clock = clock;
    s->wake_local_ns = SIM_NEVER;
    list_init(&s->ends);

    s->port = (struct port){.dial = port_dial,
                            .write = port_write,
                            .finish = port_finish,
                            .close = port_close,
                            .drain = port_drain,
                            .wake_in = port_wake_in,
                            .link = {.try_write = port_try_write, .attention = port_attention},
                            .ctx = s};

    struct transport_uv_config plain = *config;
    plain.insecure = true;
    int err = hub_init(&s->hub, &hub_operations, &plain, NULL, &s->port);
    ASSERT(!err);

    list_push_back(&net->stations, &s->all);
    return s;
}

int sim_station_start(struct sim_station *s, const char *id, uint64_t incarnation)
{
    const char *at = strchr(id, '@');
    int err = hub_start(&s->hub, id, incarnation);
    if (err || !at)
        return err ? err : ERR_NODEID;

    for (int i = 0; i < SIM_HOSTS_MAX; i++)
        if (i != s->index && s->net->listening[i] && strcmp(s->net->listening[i]->address, at + 1) == 0)
            return ERR_ADDRINUSE;

    ASSERT(!s->net->listening[s->index]);
    snprintf(s->address, sizeof s->address, "%s", at + 1);
    snprintf(s->net->last_address[s->index], ADDRESS_MAX, "%s", at + 1);
    s->net->listening[s->index] = s;
    return 0;
}

void sim_station_close(struct sim_station *s, void (*closed)(void *ctx), void *ctx)
{
    if (s->net->listening[s->index] == s)
        s->net->listening[s->index] = NULL;

    forget_unaccepted(s);
    hub_close(&s->hub);
    s->closed = closed;
    s->closed_ctx = ctx;
}

struct transport *sim_station_transport(struct sim_station *s)
{
    return &s->hub.base;
}

static void free_gone(struct sim_station *s)
{
    list_each_safe(&s->ends, it)
    {
        struct end *e = list_entry(it, struct end, all);
        if (e->gone && e->base.phase == CONN_CLOSED)
            end_delete(e);
    }
}

void sim_station_mute(struct sim_station *s)
{
    if (s->net->listening[s->index] == s)
        s->net->listening[s->index] = NULL;
    list_each(&s->ends, it) hang_up(list_entry(it, struct end, all));
    s->muted = true;
}

void sim_station_delete(struct sim_station *s)
{
    sim_station_mute(s);
    forget_unaccepted(s);
    if (!s->hub.closed)
        hub_close(&s->hub);
    free_gone(s);

    hub_fini(&s->hub);
    list_remove(&s->all);
    mem_free(s);
}

static bool step_ends(struct sim_station *s)
{
    struct end *ready[256];
    size_t n = 0;
    list_each(&s->ends, it)
    {
        struct end *e = list_entry(it, struct end, all);
        if (n < sizeof ready / sizeof ready[0] && (arrived(e) || can_write(e)))
            ready[n++] = e;
    }
    if (n == 0)
        return false;

    struct end *e = ready[sim_rand_below(s->net->rand, n)];
    if (!take_parcel(e))
        continue_writing(e);
    return true;
}

bool sim_station_step(struct sim_station *s)
{
    bool any = false;
    if (s->closed) {
        void (*closed)(void *) = s->closed;
        s->closed = NULL;
        closed(s->closed_ctx); /* may delete the station */
        return true;
    }

    if (s->attention) {
        s->attention = false;
        any = true;
        hub_attention(&s->hub);
    }

    if (s->wake_local_ns <= sim_clock_local(s->clock)) {
        s->wake_local_ns = SIM_NEVER;
        any = true;
        hub_tick(&s->hub);
    }

    for (int i = 0; i < 16 && step_ends(s); i++)
        any = true;
    free_gone(s);
    return any;
}

uint64_t sim_station_next(const struct sim_station *s)
{
    uint64_t next = s->attention || s->closed ? *s->net->now_ns : sim_clock_true(s->clock, s->wake_local_ns);
    list_each(&s->ends, it)
    {
        const struct end *e = list_entry(it, struct end, all);
        uint64_t due = SIM_NEVER;
        if (can_write(e))
            due = *s->net->now_ns;
        else if (!e->gone && !list_empty(&e->queue) && !is_blocked(e))
            due = list_entry(e->queue.next, struct parcel, all)->due_ns;
        next = due < next ? due : next;
    }
    return next;
}

/* --- the net --- */

struct sim_net *sim_net_new(struct sim_rand *rand, const uint64_t *now_ns)
{
    struct sim_net *net = zalloc_must(1, sizeof *net);
    net->rand = rand;
    net->now_ns = now_ns;
    list_init(&net->stations);

    for (int a = 0; a <= SIM_HOSTS_MAX; a++)
        for (int b = 0; b <= SIM_HOSTS_MAX; b++)
            net->ways[a][b] =
                (struct sim_net_way){.delay_ns = sim_rand_between(rand, 20000, 300000), .jitter_ns = 200000};
    return net;
}

void sim_net_delete(struct sim_net *net)
{
    ASSERT(list_empty(&net->stations));
    mem_free(net);
}

struct sim_net_way *sim_net_way(struct sim_net *net, int from, int to)
{
    return &net->ways[from][to];
}

uint64_t sim_net_carried(const struct sim_net *net)
{
    return net->carried;
}

static void break_end(struct end *e)
{
    if (!e->other)
        return;

    e->other->other = NULL;
    drop_queue(e->other);
    put(e->other, PARCEL_ERROR, *e->station->net->now_ns, NULL, 0);

    e->other = NULL;
    drop_queue(e);
    put(e, PARCEL_ERROR, *e->station->net->now_ns, NULL, 0);
}

/* A connection that is still being established is not cut, because its first parcel must not be lost. */
void sim_net_cut(struct sim_net *net, int a, int b)
{
    struct sim_station *s = net->listening[a];
    if (!s)
        return;

    list_each(&s->ends, it)
    {
        struct end *e = list_entry(it, struct end, all);
        bool known = e->base.hub && e->base.phase != CONN_DIALLING && e->other && e->other->base.hub &&
                     e->other->base.phase != CONN_DIALLING;
        if (e->peer == b && known && !e->gone && !e->other->gone)
            break_end(e);
    }
}

/* Delivers the connection's SYN. Returns false if no SYN is due. */
static bool arrive(struct sim_net *net, struct end *e)
{
    int here = e->station->index;
    if (!e->syn || e->gone || e->syn_due_ns > *net->now_ns || net->ways[here][e->peer].blocked)
        return false;

    struct sim_station *there = net->listening[e->peer]; /* NULL for NOWHERE */
    set_syn(e, false);
    uint64_t back = *net->now_ns + travel(net, e->peer, here);
    if (!there || e->station->muted) {
        put(e, PARCEL_REFUSED, back, NULL, 0);
        return true;
    }

    struct end *other = end_new(there, here);
    other->other = e;
    e->other = other;
    put(other, PARCEL_ACCEPT, *net->now_ns, NULL, 0);
    put(e, PARCEL_CONNECTED, back, NULL, 0);
    return true;
}

bool sim_net_step(struct sim_net *net)
{
    bool any = false;
    list_each(&net->stations, it)
    {
        struct sim_station *s = list_entry(it, struct sim_station, all);
        list_each(&s->ends, node) any |= arrive(net, list_entry(node, struct end, all));
    }
    return any;
}

uint64_t sim_net_next(const struct sim_net *net)
{
    uint64_t next = SIM_NEVER;
    if (net->syns == 0)
        return next;

    list_each(&net->stations, it)
    {
        const struct sim_station *s = list_entry(it, struct sim_station, all);
        list_each(&s->ends, node)
        {
            const struct end *e = list_entry(node, struct end, all);
            if (e->syn && !net->ways[s->index][e->peer].blocked && e->syn_due_ns < next)
                next = e->syn_due_ns;
        }
    }
    return next;
}
