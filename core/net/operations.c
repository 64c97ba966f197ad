#include "net/operations.h"
#include <stdio.h>
#include <string.h>
#include "base/assert.h"
#include "base/err.h"

/* --- frames of established connections --- */

/* A session ends after this many malformed frames with no valid message in between. */
#define MAX_VIOLATIONS 3u

static const unsigned allowed = CHANNEL_ALLOW(FRAME_DATA) | CHANNEL_ALLOW(FRAME_ACK) |
                                CHANNEL_ALLOW(FRAME_URGENT) | CHANNEL_ALLOW(FRAME_GOODBYE);

static void end_session(struct conn *conn, enum peer_closed why)
{
    struct hub *hub = conn->hub;
    struct link *link = conn->link;
    uint64_t number = link_peer_no(link);

    conn_close(conn);
    link_over(link);
    link->violations = 0;
    link->wanted = why == PEER_RESET;
    dial_plan(hub, link);

    if (number)
        hub->config.events->peer_closed(hub->config.ctx, number, why);
}

static void lose_connection(struct conn *conn, enum peer_closed why)
{
    struct hub *hub = conn->hub;
    struct link *link = conn->link;
    uint64_t number = conn->number;
    bool up = conn->phase == CONN_UP;

    conn_close(conn);
    if (!up)
        return;

    link->lost = true;
    link->attempts = link->inconclusive = 0;
    dial_plan(hub, link);
    hub->config.events->peer_closed(hub->config.ctx, number, why);
}

static void on_protocol_violation(struct conn *conn)
{
    conn->hub->base.turned_away++;
    if (++conn->link->violations >= MAX_VIOLATIONS)
        end_session(conn, PEER_RESET);
    else
        lose_connection(conn, PEER_PROTOCOL);
}

/* Handles a DATA or ACK frame. */
static void receive_numbered(struct conn *conn, const struct frame *frame)
{
    const struct transport_uv_config *config = &conn->hub->config;
    const uint8_t *data;
    size_t len;
    struct buf big;
    buf_init(&big);

    int got = link_receive(conn->link, frame, &data, &len, &big);
    if (got == ERR_FORMAT) {
        on_protocol_violation(conn);
    } else if (got < 0) {
        lose_connection(conn, PEER_ERROR);
    } else if (got == 1) {
        conn->link->violations = 0;
        config->events->message(config->ctx, conn->number, frame->key, data, len, big.data ? &big : NULL);
    }

    buf_fini(&big);
}

static void receive_frame(struct conn *conn, const struct frame *frame)
{
    const struct transport_uv_config *config = &conn->hub->config;
    switch (frame->type) {
    case FRAME_DATA:
    case FRAME_ACK:
        receive_numbered(conn, frame);
        break;
    case FRAME_URGENT:
        config->events->urgent(config->ctx, conn->number, frame->data, frame->len);
        break;
    default:
        end_session(conn, PEER_GOODBYE);
        break;
    }
}

static void send_ack(struct deadline *deadline)
{
    link_flush_acks(container_of(deadline, struct link, ack));
}

static void acknowledge(struct conn *conn)
{
    struct hub *hub = conn->hub;
    struct link *link = conn->link;
    if (link_ack(link) && !heap_holds(&link->ack.node))
        hub_set_deadline(hub, &link->ack, LINK_ACK_DELAY_MS, send_ack);
}

/* An event handler may close the peer, so the phase is checked again after each frame. */
static void receive_frames(struct conn *conn)
{
    struct frame frame;
    while (conn_is_up(conn)) {
        int got = channel_next(&conn->channel, allowed, &frame);
        if (got == 0)
            break;

        /* While parting, frames are read and discarded. Closing a socket with unread input would reset the
         * connection, and the peer could lose our last frames. */
        if (got < 0 && conn->phase == CONN_PARTING)
            conn_close(conn);
        else if (got < 0)
            on_protocol_violation(conn);
        else if (conn->phase == CONN_UP)
            receive_frame(conn, &frame);
    }

    if (conn->phase == CONN_UP)
        acknowledge(conn);
}

static void receive(struct conn *conn, const uint8_t *data, size_t len)
{
    conn->link->last_received_ns = env_now_ns(conn->hub->config.env);
    if (conn->link->silent)
        dial_on_received(conn->hub, conn->link);

    int err = link_feed(conn->link, data, len);
    receive_frames(conn); /* frames that were decrypted before an error are still valid */
    if (err && (conn_is_up(conn)))
        lose_connection(conn, err == ERR_CLOSED ? PEER_EOF : PEER_ERROR);
}

/* --- connection events --- */

void conn_bytes(struct conn *conn, const uint8_t *data, size_t len)
{
    ASSERT(!conn->reading);
    conn->reading = true;

    if (conn->phase == CONN_HANDSHAKE || conn->phase == CONN_OFFERED) {
        handshake_bytes(conn, data, len);
        /* The session's first frames may have arrived together with the end of the handshake. */
        if (conn_is_up(conn))
            receive_frames(conn);
    } else if (conn_is_up(conn)) {
        receive(conn, data, len);
    }

    conn->reading = false;
}

void conn_ended(struct conn *conn, enum peer_closed why)
{
    if (conn_is_up(conn))
        lose_connection(conn, why);
    else if (conn->phase == CONN_LEAVING)
        conn_close(conn);
    else if (conn->phase != CONN_CLOSED)
        handshake_fail(conn, REFUSAL_CLOSED, false, 0);
}

static void serve_attention(struct conn *conn)
{
    /* Pairs with the release in port_attention. */
    if (!atomic_exchange_explicit(&conn->attention, false, memory_order_acquire))
        return;

    if (link_failed(conn->link))
        lose_connection(conn, PEER_ERROR);
    else if (conn->phase == CONN_PARTING && link_goodbye_out(conn->link))
        conn_leave(conn);
    else { /* there are bytes that the socket did not accept, or frames beyond LINK_TURN */
        conn->hub->port->write(conn);
        link_pump(conn->link);
    }
}

void hub_attention(struct hub *hub)
{
    for (uint32_t i = 0; i < hub->slots_used; i++)
        if (hub_slot(hub, i)->conn)
            serve_attention(hub_slot(hub, i)->conn);
}

/* --- operations --- */

static struct hub *hub_of(struct transport *t)
{
    return container_of(t, struct hub, base);
}

/* Any thread. The peer number may be stale; the functions in link.c check that under the link's lock. */
static struct link *find(struct transport *t, uint64_t peer)
{
    struct hub *hub = container_of(t, struct hub, base);
    uint64_t i = peer & ((1u << HUB_SLOT_BITS) - 1);
    if (!peer || i >= hub->config.max_peers)
        return NULL;
    return atomic_load_explicit(&hub->slots[i], memory_order_acquire); /* pairs with new_slot */
}

static struct link *find_open(struct transport *t, uint64_t peer)
{
    struct link *l = find(t, peer);
    return l && link_peer_no(l) == peer ? l : NULL;
}

static int op_dial(struct transport *t, const char *node_id)
{
    struct hub *hub = hub_of(t);
    struct link *l;
    if (hub->stopping || hub->closed || !hub->self.id[0])
        return ERR_CLOSED;

    int err = hub_link(hub, node_id, &l);
    if (err)
        return err;

    l->wanted = !l->conn;
    if (!link_should_dial(l))
        return 0;

    hub_cancel(hub, &l->redial);
    if (l->attempts == 0)
        l->attempts = 1; /* count this dial, so that the next one backs off */
    dial_now(hub, l);
    return 0;
}

static unsigned count_probes(struct hub *hub)
{
    unsigned count = 0;
    list_each(&hub->conns, it) count += list_entry(it, struct conn, node)->is_probe;
    return count;
}

/* The probe uses the link of a node that does not exist. That link is not `wanted`, so it is never
 * redialled. */
static int op_probe(struct transport *t, const char *address)
{
    struct hub *hub = hub_of(t);
    struct link *l;
    char id[NET_MAX_NODE_ID + 1];
    if (hub->stopping || hub->closed || !hub->self.id[0])
        return ERR_CLOSED;
    if ((size_t)snprintf(id, sizeof id, HELLO_ANY_NODE "%s", address) >= sizeof id)
        return ERR_NODEID;

    /* Probes must leave most of the table of peers to real nodes. */
    int err = count_probes(hub) < hub->config.max_peers / 4 ? hub_link(hub, id, &l) : ERR_OVERLOADED;
    if (err || l->dialling || l->accepting || l->wanted || l->open)
        return err;

    dial_now(hub, l);
    struct conn *conn = l->dialling;
    if (conn)
        conn->is_probe = true;
    return conn ? 0 : ERR_NOMEM;
}

static void op_redial(struct transport *t, uint64_t peer)
{
    struct hub *hub = hub_of(t);
    struct link *l = find_open(t, peer);
    if (!l || !l->conn)
        return;

    l->silent = true;
    l->attempts = 0;
    dial_plan(hub, l);
}

static void op_forget(struct transport *t, const char *node_id)
{
    struct hub *hub = hub_of(t);
    struct link *l = smap_get(&hub->by_id, node_id, strlen(node_id));
    if (l && !l->open)
        dial_stop(hub, l);
    else if (l)
        l->wanted = false;
}

static int op_send(struct transport *t, uint64_t peer, uint64_t key, const struct net_parts *parts,
                   unsigned flags)
{
    struct link *l = find(t, peer);
    return l ? link_send(l, peer, key, parts, flags) : ERR_NOCONNECTION;
}

static void op_flush(struct transport *t, uint64_t peer)
{
    struct link *l = find(t, peer);
    if (l)
        link_pump(l);
}

static bool op_has_room(struct transport *t, uint64_t peer, size_t len)
{
    struct link *l = find(t, peer);
    return !l || link_has_room(l, peer, len);
}

static int op_send_urgent(struct transport *t, uint64_t peer, const void *data, size_t len)
{
    struct link *l = find(t, peer);
    return l ? link_send_urgent(l, peer, data, len) : ERR_NOCONNECTION;
}

static uint64_t op_last_received(struct transport *t, uint64_t peer)
{
    const struct link *l = find_open(t, peer);
    return l ? l->last_received_ns : 0;
}

static void end_peer(struct hub *hub, struct link *l, bool goodbye)
{
    dial_stop(hub, l);
    if (goodbye && l->conn) {
        conn_goodbye(l->conn);
        return;
    }

    if (l->conn)
        conn_close(l->conn);
    link_over(l);
}

static void op_close_peer(struct transport *t, uint64_t peer, bool goodbye)
{
    struct link *l = find_open(t, peer);
    if (l)
        end_peer(hub_of(t), l, goodbye);
}

static void op_drain(struct transport *t)
{
    struct hub *hub = hub_of(t);
    for (uint32_t i = 0; i < hub->slots_used && !hub->closed; i++) {
        struct conn *conn = hub_slot(hub, i)->conn;
        if (conn && !conn->reading)
            hub->port->drain(conn);
    }
}

static void drop_handshakes(struct hub *hub, struct link *l)
{
    if (l->accepting)
        conn_close(l->accepting);
    struct conn *dialled = l->dialling;
    if (dialled && dialled->hello_sent)
        conn_close(dialled);

    l->tentative = 0;
    dial_plan(hub, l);
}

static int op_set_incarnation(struct transport *t, uint64_t incarnation)
{
    struct hub *hub = hub_of(t);
    for (uint32_t i = 0; i < hub->slots_used; i++)
        if (hub_slot(hub, i)->open)
            return ERR_EXIST;

    hub->self.incarnation = incarnation;
    /* A hello that was already sent carries the old incarnation, so those handshakes start again. */
    for (uint32_t i = 0; i < hub->slots_used; i++)
        drop_handshakes(hub, hub_slot(hub, i));
    return 0;
}

static void op_stop(struct transport *t, void (*stopped)(void *ctx), void *ctx)
{
    struct hub *hub = hub_of(t);
    if (hub->stopping || hub->closed)
        return;

    hub->stopping = true;
    hub->stopped = stopped;
    hub->stopped_ctx = ctx;
    hub_stop_in(hub, HUB_PARTING_MS);

    for (uint32_t i = 0; i < hub->slots_used; i++) {
        struct link *l = hub_slot(hub, i);
        if (l->accepting)
            conn_close(l->accepting);
        if (!l->parting)
            end_peer(hub, l, true);
    }

    if (list_empty(&hub->conns))
        hub_quiet(hub);
}

static uint32_t op_certificates(struct transport *t, const struct tls_certificate **chain)
{
    struct hub *hub = hub_of(t);
    return hub->tls ? tls_context_chain(hub->tls, chain) : 0;
}

const struct transport_ops hub_operations = {
    .dial = op_dial,
    .probe = op_probe,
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
    .certificates = op_certificates,
    .stop = op_stop,
};
