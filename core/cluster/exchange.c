#include "cluster/exchange.h"

#include <string.h>
#include "base/err.h"

#define BATCH_MAX 512u /* the maximum number of names, and of placements, in one EXCHANGE message */

static uint64_t now_ms(const struct exchange *x)
{
    return env_now_ms(x->rt->env);
}

/* --- lists of nodes --- */

/* Lists every node that has a session, even if that node's initial EXCHANGE messages have not arrived yet.
 * This lets two nodes that join simultaneously discover each other. */
static void build_nodes(const struct exchange *x, struct build *b)
{
    const struct membership *m = x->membership;
    build_array(b, m->by_peer.count);
    for (uint32_t i = 0; i < m->count; i++) {
        if (!m->nodes[i]->peer)
            continue;
        build_array(b, 2);
        build_cstring(b, m->nodes[i]->id);
        build_uint(b, m->nodes[i]->incarnation);
    }
}

/* Identifies one incarnation of a node. */
struct node_incarnation {
    const char *id;
    size_t len;
    uint64_t incarnation;
};

/* Reads the header of an array of `count` elements, then the node id and incarnation that begin the array. */
static int read_incarnation(struct read *r, uint32_t count, struct node_incarnation *subject)
{
    int err = frame_read_array(r, count);
    err = err ? err : frame_read_text(r, NODE_ID_MAX - 1, &subject->id, &subject->len);
    return err ? err : read_uint(r, &subject->incarnation);
}

static int read_nodes(const struct exchange *x, struct read *r)
{
    uint32_t count;
    struct node_incarnation subject;
    int err = read_array(r, &count);
    for (uint32_t i = 0; !err && i < count; i++) {
        err = read_incarnation(r, 2, &subject);
        err = err ? err
                  : membership_learnt(x->membership, subject.id, subject.len, subject.incarnation, now_ms(x));
    }
    return err;
}

int exchange_learn_names(const struct exchange *x, struct node *n, const struct buf *former)
{
    struct nodes *nodes = &x->rt->nodes;
    struct read r;
    uint32_t count = 0;
    int err = former->len ? term_check(former->data, former->len, 0) : 0;
    read_init(&r, former->data, former->len);
    if (!err && former->len)
        err = read_array(&r, &count);

    for (uint32_t i = 0; !err && i < count; i++) {
        const char *id;
        size_t len;
        err = frame_read_text(&r, NODE_ID_MAX - 1, &id, &len);
        err = err ? err : node_id_parse(id, len, NULL, NULL, NULL, NULL);
        err = err ? err : nodes_learn(nodes, n->host_id, id, len, &n->index);
    }

    return err ? err : nodes_learn(nodes, n->host_id, n->id, strlen(n->id), &n->index);
}

/* --- statistics --- */

static void build_stats(const struct exchange *x, uint64_t peer, struct build *b)
{
    struct node_stats stats = view_own_stats(x->view);
    const struct node *n = stats.load > 0 ? membership_of_peer(x->membership, peer) : NULL;
    bool has_load = n && n->version >= WEIGHT_VERSION;

    build_array(b, has_load ? 5 : 4);
    build_uint(b, stats.processes);
    build_uint(b, stats.uptime_ms);
    build_uint(b, stats.returns);
    build_bool(b, stats.draining);
    if (has_load)
        build_uint(b, (uint64_t)stats.load);
}

static int read_stats(const struct exchange *x, uint64_t peer, struct read *r)
{
    struct node_stats stats = {};
    uint32_t count = 0;
    int err = read_array(r, &count) == OK && (count == 4 || count == 5) ? OK : ERR_FORMAT;
    err = err ? err : read_uint(r, &stats.processes);
    err = err ? err : read_uint(r, &stats.uptime_ms);
    err = err ? err : read_uint(r, &stats.returns);
    err = err ? err : read_bool(r, &stats.draining);
    if (!err && count == 5 && (read_int(r, &stats.load) || stats.load < 0 || stats.load > INT64_MAX / 2))
        err = ERR_FORMAT;

    if (!err)
        membership_stats(x->membership, peer, &stats, now_ms(x));
    return err;
}

/* --- the first exchange --- */

struct batch {
    const struct exchange *x;
    uint64_t peer;
    struct buf places; /* placements collected for the next message, one term each */
    uint32_t count;    /* number of terms in `places` */
    uint32_t names;    /* iterator over the table of names */
    bool begun;        /* true after the first message, which carries the list of nodes */
    int err;
};

/* Sends one EXCHANGE message with the collected placements and the next batch of names. `last` is true if no
 * more placements follow. Returns true if more names remain to be sent. */
static bool send_batch(struct batch *p, bool last)
{
    const struct exchange *x = p->x;
    struct frame_out f;
    struct buf names;
    struct build b;
    buf_init(&names);
    build_init(&b, &names);

    /* The table of names stays locked until the message is queued. Otherwise a process could exit meanwhile,
     * and the FREE frame for its name could reach the peer first. The peer would then keep the name of a dead
     * process. */
    globals_hold(x->globals);
    uint32_t count = globals_export(x->globals, &p->names, BATCH_MAX, &b);
    bool more = count == BATCH_MAX;

    frame_begin(&f, CLUSTER_EXCHANGE);
    build_array(&f.build, 5);
    build_bool(&f.build, last && !more);
    build_stats(x, p->peer, &f.build);
    if (p->begun)
        build_array(&f.build, 0);
    else
        build_nodes(x, &f.build);
    build_array(&f.build, count);
    build_raw(&f.build, names.data, names.len);
    build_array(&f.build, p->count);
    build_raw(&f.build, p->places.data, p->places.len);
    if (build_done(&b) && !f.build.err)
        f.build.err = build_done(&b);

    p->err = frame_send(&f, x->routes, p->peer);
    globals_release(x->globals);

    buf_fini(&names);
    buf_clear(&p->places);
    p->count = 0;
    p->begun = true;
    return more && !p->err;
}

static void add_placement(void *ctx, const struct place_key *key)
{
    struct batch *p = ctx;
    struct build b;
    if (p->err)
        return;
    if (p->count == BATCH_MAX)
        (void)send_batch(p, false);

    build_init(&b, &p->places);
    build_array(&b, 2);
    build_string(&b, key->path, key->path_len);
    build_string(&b, key->epoch, key->epoch_len);
    p->count++;
    p->err = p->err ? p->err : build_done(&b);
}

int exchange_send(const struct exchange *x, uint64_t peer)
{
    struct batch p = {.x = x, .peer = peer};
    buf_init(&p.places);
    placement_each(x->placement, add_placement, &p);

    while (!p.err && send_batch(&p, true))
        ;

    buf_fini(&p.places);
    return p.err;
}

static int read_names(const struct exchange *x, struct read *r)
{
    uint32_t count;
    int err = read_array(r, &count);
    for (uint32_t i = 0; !err && i < count; i++)
        err = globals_merge(x->globals, r);
    return err;
}

/* Reads the paths and epochs of the children that run on the peer, and stops the older copies of those
 * children on this node. If two epochs are equal, the copy on the node with the lower id survives. */
static int read_placements(const struct exchange *x, const char *peer_id, struct read *r)
{
    uint32_t count, older;
    bool lose_ties = strcmp(peer_id, nodes_self_id(&x->rt->nodes)) < 0;

    int err = read_array(r, &count);
    for (uint32_t i = 0; !err && i < count; i++) {
        struct place_key key;
        err = frame_read_array(r, 2);
        err = err ? err : frame_read_text(r, PLACEMENT_PATH_MAX, &key.path, &key.path_len);
        err = err ? err : frame_read_text(r, PLACEMENT_DEPTH_MAX * 8, &key.epoch, &key.epoch_len);
        err = err ? err : placement_check_key(&key);
        err = err ? err : placement_supersede(x->placement, &key, lose_ties, &older);
    }
    return err;
}

int exchange_receive(const struct exchange *x, uint64_t peer, const uint8_t *data, size_t len)
{
    struct read r;
    bool last;
    const struct node *n = membership_of_peer(x->membership, peer);

    read_init(&r, data, len);
    int err = frame_read_array(&r, 5);
    err = err ? err : read_bool(&r, &last);
    err = err ? err : read_stats(x, peer, &r);
    err = err ? err : read_nodes(x, &r);
    err = err ? err : read_names(x, &r);
    if (!err && n)
        err = read_placements(x, n->id, &r);

    if (!err && last)
        membership_exchanged(x->membership, peer, now_ms(x));
    return err;
}

/* --- verdicts --- */

void exchange_send_verdict(const struct exchange *x, const char *id, uint64_t incarnation, uint64_t returns)
{
    struct frame_out f;
    frame_begin(&f, CLUSTER_VERDICT);
    build_array(&f.build, 3);
    build_cstring(&f.build, id);
    build_uint(&f.build, incarnation);
    build_uint(&f.build, returns);
    frame_broadcast(&f, x->routes, 0);
}

int exchange_receive_verdict(const struct exchange *x, const uint8_t *data, size_t len)
{
    struct read r;
    struct node_incarnation subject;
    uint64_t returns;
    read_init(&r, data, len);
    int err = read_incarnation(&r, 3, &subject);
    err = err ? err : read_uint(&r, &returns);

    if (!err)
        membership_verdict(x->membership, subject.id, subject.len, subject.incarnation, returns, now_ms(x));
    return err;
}

/* --- urgent messages --- */

void exchange_heartbeat(const struct exchange *x, uint64_t peer)
{
    struct frame_out f;
    frame_begin(&f, CLUSTER_STATS);
    build_stats(x, peer, &f.build);
    frame_send_urgent(&f, x->routes, peer);
}

void exchange_gossip(const struct exchange *x, uint64_t peer)
{
    struct frame_out f;
    frame_begin(&f, CLUSTER_NODES);
    build_nodes(x, &f.build);
    frame_send_urgent(&f, x->routes, peer);
}

void exchange_probe(const struct exchange *x, uint64_t peer, const struct node *about)
{
    struct frame_out f;
    frame_begin(&f, CLUSTER_PROBE);
    build_array(&f.build, 2);
    build_cstring(&f.build, about->id);
    build_uint(&f.build, about->incarnation);
    frame_send_urgent(&f, x->routes, peer);
}

static int reply_to_probe(const struct exchange *x, uint64_t peer, struct read *r)
{
    struct node_incarnation subject;
    uint64_t age_ms;
    struct frame_out f;
    int err = read_incarnation(r, 2, &subject);
    if (err ||
        membership_probed(x->membership, subject.id, subject.len, subject.incarnation, now_ms(x), &age_ms))
        return err;

    frame_begin(&f, CLUSTER_REACHED);
    build_array(&f.build, 3);
    build_string(&f.build, subject.id, subject.len);
    build_uint(&f.build, subject.incarnation);
    build_uint(&f.build, age_ms);
    frame_send_urgent(&f, x->routes, peer);
    return 0;
}

static int read_reached(const struct exchange *x, struct read *r)
{
    struct node_incarnation subject;
    uint64_t age_ms;
    int err = read_incarnation(r, 3, &subject);
    err = err ? err : read_uint(r, &age_ms);

    if (!err)
        membership_reached(x->membership, subject.id, subject.len, subject.incarnation, age_ms, now_ms(x));
    return err;
}

int exchange_receive_urgent(const struct exchange *x, uint64_t peer, const uint8_t *data, size_t len)
{
    struct read r;
    int err = len ? term_check(data + 1, len - 1, 0) : ERR_FORMAT;
    if (err)
        return err;

    read_init(&r, data + 1, len - 1);
    switch (data[0]) {
    case CLUSTER_STATS:
        return read_stats(x, peer, &r);
    case CLUSTER_NODES:
        return read_nodes(x, &r);
    case CLUSTER_PROBE:
        return reply_to_probe(x, peer, &r);
    case CLUSTER_REACHED:
        return read_reached(x, &r);
    default:
        return ERR_FORMAT;
    }
}
