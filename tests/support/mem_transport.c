#include "mem_transport.h"

#include <stdio.h>
#include <string.h>
#include "base/alloc.h"
#include "base/assert.h"
#include "base/err.h"
#include "net/hello.h"

struct item {
    struct list all;
    uint64_t due_ns;
    uint64_t key;
    bool aside; /* an urgent message, sent outside the session */
    size_t len;
    uint8_t data[];
};

static struct mem_host *host_of(struct transport *t)
{
    return (struct mem_host *)(void *)t;
}

static struct mem_pair *pair_of(struct mem_net *net, int a, int b)
{
    return a < b ? &net->pairs[a][b] : &net->pairs[b][a];
}

static int side_of(int self, int other)
{
    return self < other ? 0 : 1;
}

static int find_id(struct mem_net *net, const char *id)
{
    for (int i = 0; i < MEM_HOSTS; i++)
        if (net->hosts[i].used && strcmp(net->hosts[i].id, id) == 0)
            return i;
    return -1;
}

/* Returns the index of the host at the other end of h's session `peer`, or -1. */
static int find_peer(const struct mem_host *h, uint64_t peer)
{
    for (int i = 0; peer && i < MEM_HOSTS; i++)
        if (i != h->index && pair_of(h->net, h->index, i)->peer[side_of(h->index, i)] == peer)
            return i;
    return -1;
}

static void clear_queue(struct list *queue)
{
    struct list *node;
    while ((node = list_pop_front(queue)) != NULL)
        mem_free(list_entry(node, struct item, all));
}

static void clear_queues(struct mem_pair *p)
{
    clear_queue(&p->queue[0]);
    clear_queue(&p->queue[1]);
}

static bool is_cut(const struct mem_net *net, int a, int b)
{
    return net->cut[a][b] || net->cut[b][a];
}

/* --- operations --- */

/* A real dial allocates memory, so a dial here is subject to injected allocation failures too. */
static bool has_memory(void)
{
    void *p = mem_alloc(1);
    mem_free(p);
    return p != NULL;
}

static int op_dial(struct transport *t, const char *node_id)
{
    struct mem_host *h = host_of(t);
    int other = find_id(h->net, node_id);
    if (!has_memory())
        return ERR_NOMEM;
    if (other >= 0) {
        h->wanted[other] = true;
        h->told[other] = false;
    } else if (h->unknown_count < 8) {
        snprintf(h->unknown[h->unknown_count++], 64, "%s", node_id);
    }
    return 0;
}

/* Does nothing, because a connection in this network is never dead while its path works. */
static void op_redial(struct transport *t, uint64_t peer)
{
    (void)t, (void)peer;
}

static void op_forget(struct transport *t, const char *node_id)
{
    struct mem_host *h = host_of(t);
    int other = find_id(h->net, node_id);
    if (other >= 0)
        h->wanted[other] = false;
}

static int put(struct mem_host *h, int other, uint64_t key, const struct net_parts *parts, bool aside)
{
    size_t len = parts->head_len + parts->body_len;
    struct item *item = mem_alloc(sizeof *item + len);
    if (!item)
        return ERR_NOMEM;
    *item =
        (struct item){.due_ns = h->net->now_ns + h->net->delay_ns, .key = key, .aside = aside, .len = len};
    if (parts->head_len)
        memcpy(item->data, parts->head, parts->head_len);
    if (parts->body_len)
        memcpy(item->data + parts->head_len, parts->body, parts->body_len);
    if (h->net->tap)
        h->net->tap(h->net->tap_ctx, aside, item->data, len);
    list_push_back(&pair_of(h->net, h->index, other)->queue[side_of(other, h->index)], &item->all);
    return 0;
}

static int op_send(struct transport *t, uint64_t peer, uint64_t key, const struct net_parts *parts,
                   unsigned flags)
{
    struct mem_host *h = host_of(t);
    int other = find_peer(h, peer);
    if (other < 0 || !h->alive)
        return ERR_NOCONNECTION;
    if (h->net->refuse_sends > 0) {
        h->net->refuse_sends--;
        return ERR_OVERLOADED;
    }
    size_t len = parts->head_len + parts->body_len;
    if (h->net->room && len > h->net->room && !(flags & SEND_RESERVED))
        return ERR_OVERLOADED;

    int err = put(h, other, key, parts, false);
    if (!err && parts->release)
        parts->release(parts->owner);
    return err;
}

/* Does nothing, because this transport does not batch messages. */
static void op_flush(struct transport *t, uint64_t peer)
{
    (void)t;
    (void)peer;
}

static bool op_has_room(struct transport *t, uint64_t peer, size_t len)
{
    struct mem_host *h = host_of(t);
    (void)peer;
    return !h->net->room || len <= h->net->room;
}

static int op_send_urgent(struct transport *t, uint64_t peer, const void *data, size_t len)
{
    struct mem_host *h = host_of(t);
    int other = find_peer(h, peer);
    if (other < 0 || !pair_of(h->net, h->index, other)->connected)
        return ERR_NOCONNECTION;
    return put(h, other, 0, NET_WHOLE(data, len), true);
}

static uint64_t op_last_received(struct transport *t, uint64_t peer)
{
    struct mem_host *h = host_of(t);
    int other = find_peer(h, peer);
    return other < 0 ? 0 : pair_of(h->net, h->index, other)->heard_ns[side_of(h->index, other)];
}

static void op_close_peer(struct transport *t, uint64_t peer, bool goodbye)
{
    struct mem_host *h = host_of(t);
    int other = find_peer(h, peer);
    if (other < 0)
        return;
    struct mem_pair *p = pair_of(h->net, h->index, other);
    int mine = side_of(h->index, other);
    ASSERT(!goodbye); /* the cluster says goodbye only through `stop` */
    p->peer[mine] = 0;
    h->wanted[other] = false;
    bool told = p->connected && h->net->hosts[other].alive && p->peer[!mine];
    p->connected = false;
    clear_queues(p);
    if (told)
        h->net->hosts[other].told[h->index] = false;
}

static void op_drain(struct transport *t)
{
    (void)t; /* all due messages were delivered before the timers ran */
}

static int op_set_incarnation(struct transport *t, uint64_t incarnation)
{
    struct mem_host *h = host_of(t);
    for (int i = 0; i < MEM_HOSTS; i++)
        if (i != h->index && pair_of(h->net, h->index, i)->peer[side_of(h->index, i)])
            return ERR_EXIST;
    h->incarnation = incarnation;
    return 0;
}

static void leave(struct mem_host *h, bool goodbye)
{
    h->alive = false;
    for (int i = 0; i < MEM_HOSTS; i++) {
        if (i == h->index)
            continue;
        struct mem_pair *p = pair_of(h->net, h->index, i);
        struct mem_host *other = &h->net->hosts[i];
        int theirs = side_of(i, h->index);
        uint64_t peer = p->peer[theirs];
        bool was = p->connected;
        h->wanted[i] = false;
        p->peer[!theirs] = 0;
        p->connected = false;
        p->refused_told[theirs] = false;
        clear_queues(p);
        if (goodbye && was && peer && other->alive) {
            p->peer[theirs] = 0;
            other->wanted[h->index] = false;
            other->events->peer_closed(other->ctx, peer, PEER_GOODBYE);
        } else if (was && peer && other->alive) {
            other->events->peer_closed(other->ctx, peer, PEER_EOF);
        }
    }
}

static void op_stop(struct transport *t, void (*stopped)(void *ctx), void *ctx)
{
    leave(host_of(t), true);
    if (stopped)
        stopped(ctx);
}

static const struct transport_ops ops = {
    .dial = op_dial,
    .redial = op_redial,
    .forget = op_forget,
    .send = op_send,
    .flush = op_flush,
    .has_room = op_has_room,
    .send_urgent = op_send_urgent,
    .last_received = op_last_received,
    .close_peer = op_close_peer,
    .drain = op_drain,
    .set_incarnation = op_set_incarnation,
    .stop = op_stop,
};

/* --- the net --- */

void mem_net_init(struct mem_net *net)
{
    memset(net, 0, sizeof *net);
    net->next_peer = 1;
    net->version = NET_VERSION_NEWEST;
    for (int a = 0; a < MEM_HOSTS; a++)
        for (int b = 0; b < MEM_HOSTS; b++) {
            list_init(&net->pairs[a][b].queue[0]);
            list_init(&net->pairs[a][b].queue[1]);
        }
}

void mem_net_fini(struct mem_net *net)
{
    for (int a = 0; a < MEM_HOSTS; a++)
        for (int b = 0; b < MEM_HOSTS; b++)
            clear_queues(&net->pairs[a][b]);
}

struct transport *mem_net_start(struct mem_net *net, int index, const char *id, uint64_t incarnation,
                                uint64_t host_id, const struct transport_events *events, void *ctx)
{
    struct mem_host *h = &net->hosts[index];
    *h = (struct mem_host){
        .base = {.ops = &ops}, .net = net, .index = index, .incarnation = incarnation, .host_id = host_id};
    snprintf(h->id, sizeof h->id, "%s", id);
    h->events = events;
    h->ctx = ctx;
    h->alive = h->used = true;
    for (int i = 0; i < MEM_HOSTS; i++)
        net->hosts[i].told[index] = false;
    return &h->base;
}

void mem_net_kill(struct mem_net *net, int index)
{
    leave(&net->hosts[index], false);
}

void mem_net_cut(struct mem_net *net, int a, int b, bool cut)
{
    struct mem_pair *p = pair_of(net, a, b);
    net->cut[a][b] = net->cut[b][a] = cut;
    if (!cut || !p->connected)
        return;
    p->connected = false;
    int ends[2] = {a < b ? a : b, a < b ? b : a};
    for (int side = 0; side < 2; side++)
        if (p->peer[side] && net->hosts[ends[side]].alive)
            net->hosts[ends[side]].events->peer_closed(net->hosts[ends[side]].ctx, p->peer[side], PEER_EOF);
}

void mem_net_mute(struct mem_net *net, int a, int b, bool muted)
{
    net->muted[a][b] = net->muted[b][a] = muted;
}

uint64_t mem_net_peer(struct mem_net *net, int host, int other)
{
    return pair_of(net, host, other)->peer[side_of(host, other)];
}

void mem_net_inject(struct mem_net *net, int from, int to, const void *data, size_t len)
{
    struct mem_host *h = &net->hosts[to];
    h->events->message(h->ctx, mem_net_peer(net, to, from), 1, data, len, NULL);
}

/* --- connections --- */

struct greeting {
    struct buf attributes;
    struct buf known;
};

static bool greet(struct mem_host *h, struct greeting *g)
{
    buf_init(&g->attributes);
    buf_init(&g->known);
    return h->events->hello(h->ctx, &g->attributes, &g->known) == 0;
}

static void forget_greeting(struct greeting *g)
{
    buf_fini(&g->attributes);
    buf_fini(&g->known);
}

static void introduce(struct mem_host *h, struct mem_host *other, const struct greeting *g, bool resumed,
                      uint64_t peer)
{
    struct peer_info info = {
        .id = other->id,
        .incarnation = other->incarnation,
        .host_id = other->host_id,
        .version = h->net->version,
        .attributes = g->attributes.data,
        .attributes_len = g->attributes.len,
    };
    h->events->peer_up(h->ctx, peer, &info, resumed);
}

/* Returns true if `h` admits `other`. Otherwise `other` is notified of the reason. */
static bool admits(struct mem_host *h, struct mem_host *other)
{
    uint64_t known = 0;
    struct peer_info info = {.id = other->id, .incarnation = other->incarnation, .host_id = other->host_id};
    enum refusal why = h->events->admit(h->ctx, &info, &known);
    if (why == REFUSAL_NONE)
        return true;
    h->base.turned_away++;
    if (!other->told[h->index] || why == REFUSAL_STALE) { /* the owner must act on every STALE */
        other->told[h->index] = true;
        other->events->handshake_failed(other->ctx, h->id, "mem", why, known, "");
    }
    return false;
}

static bool establish(struct mem_net *net, struct mem_host *h, struct mem_host *other,
                      const struct greeting *hello, const struct greeting *answer)
{
    struct mem_pair *p = pair_of(net, h->index, other->index);
    int mine = side_of(h->index, other->index);
    bool resumed = p->peer[0] && p->peer[1];
    if (!resumed) {
        struct mem_host *ends[2] = {mine == 0 ? h : other, mine == 0 ? other : h};
        for (int side = 0; side < 2; side++) {
            uint64_t dead = p->peer[side];
            p->peer[side] = 0;
            bool same_incarnation = ends[!side]->incarnation == p->incarnations[!side];
            if (dead)
                ends[side]->events->peer_closed(ends[side]->ctx, dead,
                                                same_incarnation ? PEER_RESET : PEER_REPLACED);
        }
        clear_queues(p);
        if (!admits(other, h) || !admits(h, other))
            return false;
        p->peer[0] = net->next_peer++;
        p->peer[1] = net->next_peer++;
        p->incarnations[mine] = h->incarnation;
        p->incarnations[!mine] = other->incarnation;
    }
    p->connected = true;
    p->heard_ns[0] = p->heard_ns[1] = net->now_ns;
    p->refused_told[0] = p->refused_told[1] = false;
    uint64_t ours = p->peer[mine], theirs = p->peer[!mine];
    introduce(other, h, hello, resumed, theirs);
    if (p->peer[mine] == ours)
        introduce(h, other, answer, resumed, ours);
    return true;
}

/* If a host cannot allocate its handshake, the connection is retried in the next step. */
static bool connect_hosts(struct mem_net *net, struct mem_host *h, struct mem_host *other)
{
    struct greeting hello, answer;
    bool greeted = greet(h, &hello), answered = greet(other, &answer);
    bool any = greeted && answered && establish(net, h, other, &hello, &answer);
    forget_greeting(&hello);
    forget_greeting(&answer);
    return any;
}

static bool nobody_there(struct mem_host *h, int other)
{
    struct mem_pair *p = pair_of(h->net, h->index, other);
    int mine = side_of(h->index, other);
    if (p->peer[mine] && !p->refused_told[mine]) {
        p->refused_told[mine] = true;
        h->events->peer_closed(h->ctx, p->peer[mine], PEER_REFUSED);
        return true;
    }
    if (!p->peer[mine] && !h->told[other]) {
        h->told[other] = true;
        h->events->handshake_failed(h->ctx, h->net->hosts[other].id, "mem", REFUSAL_CONNECT, 0, "");
        return true;
    }
    return false;
}

/* If one side has closed its session, the other side sees the connection close and redials. */
static bool notice_closed(struct mem_host *h, int other)
{
    struct mem_pair *p = pair_of(h->net, h->index, other);
    int mine = side_of(h->index, other);
    return p->peer[mine] && !p->connected;
}

static bool connect_pair(struct mem_net *net, int from, int to)
{
    struct mem_host *h = &net->hosts[from], *other = &net->hosts[to];
    struct mem_pair *p = pair_of(net, from, to);
    if (!h->alive || p->connected || !(h->wanted[to] || notice_closed(h, to)))
        return false;
    if (is_cut(net, from, to) || net->muted[from][to])
        return false;
    if (!other->alive)
        return nobody_there(h, to);
    return connect_hosts(net, h, other);
}

/* --- deliveries --- */

static void deliver(struct mem_host *h, uint64_t peer, const struct item *item)
{
    if (item->aside)
        h->events->urgent(h->ctx, peer, item->data, item->len);
    else
        h->events->message(h->ctx, peer, item->key, item->data, item->len, NULL);
}

static bool deliver_to(struct mem_net *net, int self, int other)
{
    struct mem_pair *p = pair_of(net, self, other);
    struct mem_host *h = &net->hosts[self];
    int mine = side_of(self, other);
    bool any = false;
    uint64_t peer = p->peer[mine];
    while (h->alive && p->connected && p->peer[mine] == peer && !net->muted[self][other] &&
           !list_empty(&p->queue[mine])) {
        struct item *item = list_entry(p->queue[mine].next, struct item, all);
        if (item->due_ns > net->now_ns)
            break;
        list_remove(&item->all);
        p->heard_ns[mine] = net->now_ns;
        net->delivered++;
        deliver(h, peer, item);
        mem_free(item);
        any = true;
    }
    return any;
}

static bool tell_unknown(struct mem_host *h)
{
    if (!h->alive || h->unknown_count == 0)
        return false;
    char id[64];
    memcpy(id, h->unknown[--h->unknown_count], sizeof id);
    h->events->handshake_failed(h->ctx, id, "mem", REFUSAL_CONNECT, 0, "");
    return true;
}

bool mem_net_step(struct mem_net *net, uint64_t now_ns)
{
    bool any = false;
    net->now_ns = now_ns;
    for (int a = 0; a < MEM_HOSTS; a++) {
        any |= tell_unknown(&net->hosts[a]);
        for (int b = 0; b < MEM_HOSTS; b++) {
            if (a == b)
                continue;
            any |= deliver_to(net, a, b);
            any |= connect_pair(net, a, b);
        }
    }
    return any;
}
