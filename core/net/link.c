/* The thread that holds the wire lock repeats three steps until the queue is empty or the socket is full. It
 * fills `plain` with frames, seals them into the channel's `out` buffer, and writes that buffer to the
 * socket. */
#include "net/link.h"
#include <string.h>
#include "base/assert.h"
#include "base/err.h"

int link_init(struct link *l, const char *node_id)
{
    *l = (struct link){0};
    if (strlen(node_id) > NET_MAX_NODE_ID || hello_parse_id(node_id, l->host, &l->port))
        return ERR_NODEID;

    memcpy(l->peer.id, node_id, strlen(node_id) + 1);
    heap_node_init(&l->redial.node);
    heap_node_init(&l->ack.node);
    pthread_mutex_init(&l->queue, NULL);
    pthread_mutex_init(&l->wire, NULL);
    buf_init(&l->urgent);
    l->urgent.limit = LINK_MAX_URGENT;
    buf_init(&l->plain);
    return 0;
}

void link_fini(struct link *l)
{
    ASSERT(!l->conn);
    link_over(l);
    buf_fini(&l->urgent);
    buf_fini(&l->plain);
    pthread_mutex_destroy(&l->queue);
    pthread_mutex_destroy(&l->wire);
}

int link_rename(struct link *l, const char *node_id)
{
    ASSERT(!l->open && !l->conn && !l->dialling && !l->accepting);
    char host[256];
    uint16_t port;
    if (strlen(node_id) > NET_MAX_NODE_ID || hello_parse_id(node_id, host, &port))
        return ERR_NODEID;

    memset(&l->peer, 0, sizeof(l->peer));
    memcpy(l->peer.id, node_id, strlen(node_id) + 1);
    memcpy(l->host, host, sizeof(host));
    l->port = port;

    l->wanted = l->lost = l->silent = l->dial_got_no_reply = false;
    l->round_trip_ms = 0;
    l->accepted_dial = l->tentative = 0;
    l->attempts = l->violations = 0;
    l->reported = REFUSAL_NONE;
    return 0;
}

void link_open(struct link *l, uint64_t peer_no, uint64_t session, size_t limit, bool checked)
{
    ASSERT(peer_no && session && !l->open);
    pthread_mutex_lock(&l->queue);
    session_init(&l->session, session, limit);
    l->session.checked |= checked;
    l->peer_no = peer_no;
    l->open = true;
    l->parting = l->goodbye_said = false;
    pthread_mutex_unlock(&l->queue);
}

void link_resume(struct link *l, uint64_t received)
{
    pthread_mutex_lock(&l->queue);
    session_resume(&l->session, received);
    pthread_mutex_unlock(&l->queue);
}

void link_over(struct link *l)
{
    pthread_mutex_lock(&l->queue);
    if (l->open)
        session_fini(&l->session);
    l->open = l->parting = false;
    l->peer_no = 0;
    buf_clear(&l->urgent);
    pthread_mutex_unlock(&l->queue);
}

void link_goodbye(struct link *l)
{
    pthread_mutex_lock(&l->queue);
    ASSERT(l->open);
    l->parting = true;
    l->peer_no = 0;
    pthread_mutex_unlock(&l->queue);
    link_pump(l);
}

bool link_goodbye_out(struct link *l)
{
    pthread_mutex_lock(&l->wire);
    pthread_mutex_lock(&l->queue);
    bool out = l->goodbye_said && !l->busy && (!l->channel || l->channel->out.len == 0);
    pthread_mutex_unlock(&l->queue);
    pthread_mutex_unlock(&l->wire);
    return out;
}

uint64_t link_peer_no(struct link *l)
{
    pthread_mutex_lock(&l->queue);
    uint64_t no = l->peer_no;
    pthread_mutex_unlock(&l->queue);
    return no;
}

void link_attach(struct link *l, void *conn, const struct link_port *port_ops, struct channel *channel,
                 bool busy)
{
    ASSERT(conn && channel->open);
    pthread_mutex_lock(&l->wire);
    ASSERT(!l->conn);
    l->conn = conn;
    l->port_ops = port_ops;
    l->channel = channel;
    l->busy = busy;
    l->failed = false;

    pthread_mutex_lock(&l->queue);
    l->connected = true;
    pthread_mutex_unlock(&l->queue);
    pthread_mutex_unlock(&l->wire);

    link_pump(l);
}

void link_detach(struct link *l)
{
    pthread_mutex_lock(&l->wire);
    l->conn = NULL;
    l->channel = NULL;
    l->busy = l->failed = false;

    pthread_mutex_lock(&l->queue);
    l->connected = false;
    buf_clear(&l->urgent); /* urgent frames would be stale on the next connection */
    pthread_mutex_unlock(&l->queue);
    pthread_mutex_unlock(&l->wire);
}

void link_idle(struct link *l)
{
    pthread_mutex_lock(&l->wire);
    l->busy = false;
    pthread_mutex_unlock(&l->wire);
    link_pump(l);
}

bool link_take_output(struct link *l, struct buf *into)
{
    pthread_mutex_lock(&l->wire);
    bool some = l->channel && !l->busy && !l->failed && l->channel->out.len > 0;
    if (some) {
        *into = l->channel->out;
        buf_init(&l->channel->out);
        l->busy = true;
    }
    pthread_mutex_unlock(&l->wire);
    return some;
}

bool link_failed(struct link *l)
{
    pthread_mutex_lock(&l->wire);
    bool failed = l->failed;
    pthread_mutex_unlock(&l->wire);
    return failed;
}

int link_feed(struct link *l, const uint8_t *data, size_t len)
{
    /* Pairs with the load in reader_waits. A writer that sees the count releases the lock early, and
     * link_pump below writes the remaining frames. */
    atomic_fetch_add_explicit(&l->reader_waits, 1, memory_order_relaxed);
    pthread_mutex_lock(&l->wire);
    atomic_fetch_sub_explicit(&l->reader_waits, 1, memory_order_relaxed);

    ASSERT(l->channel);
    int err = channel_feed(l->channel, data, len);
    pthread_mutex_unlock(&l->wire);

    link_pump(l);
    return err;
}

/* Moves urgent frames, then messages, then the GOODBYE into `plain`. The caller must hold both locks. */
static int fill_locked(struct link *l)
{
    struct frame frame;
    int got, err = 0;

    if (l->urgent.len) {
        err = buf_append(&l->plain, l->urgent.data, l->urgent.len);
        if (!err)
            buf_clear(&l->urgent);
    }

    while (!err && l->open && l->plain.len < LINK_FILL) {
        got = session_next(&l->session, &frame);
        if (got <= 0) {
            err = got;
            break;
        }
        err = frame_encode(&l->plain, &frame);
    }

    if (!err && l->parting && !l->goodbye_said && !session_has_next(&l->session)) {
        err = frame_encode(&l->plain, &(struct frame){.type = FRAME_GOODBYE});
        l->goodbye_said = !err;
    }
    return err;
}

static int fill(struct link *l)
{
    pthread_mutex_lock(&l->queue);
    int err = fill_locked(l);
    pthread_mutex_unlock(&l->queue);
    return err;
}

/* Marks the connection as failed, because the peer would otherwise see a gap in the numbered frames. The next
 * connection retransmits the missing frames. The caller must hold the wire lock. */
static void fail(struct link *l)
{
    l->failed = true;
    l->port_ops->attention(l->conn);
}

/* Returns true if all of `out` was written. The caller must hold the wire lock. */
static bool flush(struct link *l)
{
    struct buf *out = &l->channel->out;
    if (out->len == 0)
        return true;

    long written = l->port_ops->try_write(l->conn, out->data, out->len);
    if (written < 0) {
        fail(l);
        return false;
    }
    if ((size_t)written < out->len) {
        buf_consume(out, (size_t)written);
        l->port_ops->attention(l->conn);
        return false;
    }

    buf_clear(out);
    return true;
}

static bool has_queued_output(struct link *l)
{
    pthread_mutex_lock(&l->queue);
    bool some =
        l->urgent.len || (l->open && session_has_next(&l->session)) || (l->parting && !l->goodbye_said);
    pthread_mutex_unlock(&l->queue);
    return some;
}

static bool reader_waits(struct link *l)
{
    return atomic_load_explicit(&l->reader_waits, memory_order_relaxed) > 0;
}

/* Writes the queued frames, including those of other threads, up to LINK_TURN bytes. Without that limit, a
 * fast reader could keep this thread writing forever. Returns true if the remaining frames are left to the
 * event loop. The caller must hold the wire lock. */
static bool write_turn(struct link *l)
{
    size_t sealed = 0;
    while (flush(l) && !reader_waits(l)) {
        if (sealed >= LINK_TURN) {
            l->port_ops->attention(l->conn);
            return true;
        }

        buf_clear(&l->plain);
        int err = fill(l);
        if (!err && l->plain.len == 0)
            break;

        sealed += l->plain.len;
        if (!err)
            err = channel_seal_buf(l->channel, &l->plain);
        if (err) {
            fail(l);
            return false;
        }
    }

    if (l->goodbye_said)
        l->port_ops->attention(l->conn);
    return false;
}

void link_pump(struct link *l)
{
    /* A thread that fails to get the lock has already queued its frame. The lock holder checks the queue
     * again after unlocking, so one of the two threads always writes that frame. */
    while (pthread_mutex_trylock(&l->wire) == 0) {
        bool left = l->channel && !l->busy && !l->failed && write_turn(l);
        bool stuck = left || !l->channel || l->busy || l->failed || l->channel->out.len > 0;
        pthread_mutex_unlock(&l->wire);
        if (stuck || reader_waits(l) || !has_queued_output(l))
            break;
    }
}

int link_send(struct link *l, uint64_t peer_no, uint64_t key, const struct net_parts *parts, unsigned flags)
{
    struct session_message *m;
    int err = session_prepare(&m, key, parts);
    if (err)
        return err;

    err = ERR_NOCONNECTION;
    pthread_mutex_lock(&l->queue);
    if (peer_no && l->peer_no == peer_no)
        err = session_queue(&l->session, &m, &parts->order, flags);
    bool much = l->session.uncut >= LINK_DEFERRED;
    pthread_mutex_unlock(&l->queue);

    session_drop(m);
    if (!err && (much || !(flags & SEND_LATER)))
        link_pump(l);
    return err;
}

int link_send_urgent(struct link *l, uint64_t peer_no, const void *data, size_t len)
{
    struct frame frame = {.type = FRAME_URGENT, .data = data, .len = len};
    pthread_mutex_lock(&l->queue);
    int err = ERR_NOCONNECTION;
    if (peer_no && l->peer_no == peer_no && l->connected)
        err = frame_encode(&l->urgent, &frame);
    /* If the frame has a valid size, ERR_TOOLARGE means that the queue of urgent frames is full. */
    if (err == ERR_TOOLARGE && len <= FRAME_MAX_PAYLOAD)
        err = ERR_OVERLOADED;
    pthread_mutex_unlock(&l->queue);

    if (!err)
        link_pump(l);
    return err;
}

bool link_has_room(struct link *l, uint64_t peer_no, size_t len)
{
    pthread_mutex_lock(&l->queue);
    bool room = !peer_no || l->peer_no != peer_no || session_has_room(&l->session, len);
    pthread_mutex_unlock(&l->queue);
    return room;
}

int link_receive(struct link *l, const struct frame *frame, const uint8_t **data, size_t *len,
                 struct buf *big)
{
    int got = 0;
    pthread_mutex_lock(&l->queue);
    if (l->open && frame->type == FRAME_DATA)
        got = session_receive(&l->session, frame, data, len);
    else if (l->open)
        got = session_acknowledged(&l->session, frame->acknowledged);

    /* The caller takes ownership of a reassembled message's block. */
    if (got == 1) {
        *big = l->session.reassembly.done;
        buf_init(&l->session.reassembly.done);
    }
    pthread_mutex_unlock(&l->queue);
    return got;
}

/* If memory runs out, a later frame carries the acknowledgement. The caller must hold the queue lock. */
static void queue_ack(struct link *l)
{
    struct frame ack = {.type = FRAME_ACK, .acknowledged = l->session.received};
    if (frame_encode(&l->urgent, &ack) == 0)
        (void)session_ack(&l->session);
}

bool link_ack(struct link *l)
{
    pthread_mutex_lock(&l->queue);
    bool due = l->open && session_ack_due(&l->session);
    if (due)
        queue_ack(l);
    bool pending = l->open && session_ack_pending(&l->session);
    pthread_mutex_unlock(&l->queue);

    if (due)
        link_pump(l);
    return pending;
}

void link_flush_acks(struct link *l)
{
    pthread_mutex_lock(&l->queue);
    bool pending = l->open && session_ack_pending(&l->session);
    if (pending)
        queue_ack(l);
    pthread_mutex_unlock(&l->queue);

    if (pending)
        link_pump(l);
}

bool link_should_dial(struct link *l)
{
    return (!l->conn || l->silent) && !l->dialling && !l->accepting &&
           (l->wanted || (l->open && !l->parting));
}

uint32_t link_patience_ms(const struct link *l, uint32_t most_ms)
{
    uint32_t ms = LINK_PATH_MS + 3 * l->round_trip_ms;
    return l->open && ms < most_ms ? ms : most_ms;
}

uint64_t link_next_delay_ms(struct link *l, uint32_t base_ms, uint32_t max_ms, const struct env *env)
{
    if (l->open && l->dial_got_no_reply) {
        uint64_t since = env_now_ms(env) - l->dialled_ms;
        return since < LINK_PATH_MS ? LINK_PATH_MS - since : 0;
    }

    /* A connection that closes without a byte does not show whether the node is gone, so the next dial
     * follows within 16 ms. */
    if (l->lost && l->attempts > 0 && l->inconclusive > 0 && l->inconclusive <= LINK_QUICK_REDIALS)
        return 1u << (l->inconclusive < 5 ? l->inconclusive - 1 : 4);

    uint32_t n = l->attempts++;
    if (n == 0)
        return 0;

    /* The backoff is exponential, and jitter shortens it by up to a half. */
    unsigned shift = n - 1 < 20 ? n - 1 : 20;
    uint64_t delay = (uint64_t)base_ms << shift;
    if (delay > max_ms)
        delay = max_ms;
    return delay - env_random(env) % (delay / 2 + 1);
}

void link_describe(struct link *l, struct hello *hello)
{
    hello->to = l->peer.id;
    hello->to_len = strlen(l->peer.id);
    hello->to_incarnation = l->peer.incarnation;
    hello->accepted_dial = l->accepted_dial;

    /* An offered session takes precedence over the open one, which the peer can no longer resume. The peer
     * may have accepted the offer even though its READY never arrived. */
    hello->session = l->tentative;
    if (l->tentative)
        return;

    pthread_mutex_lock(&l->queue);
    if (l->open && !l->parting) {
        hello->session = l->session.id;
        hello->received = l->session.received;
    }
    pthread_mutex_unlock(&l->queue);
}

bool link_can_resume(struct link *l, const struct hello *hello)
{
    pthread_mutex_lock(&l->queue);
    bool can = l->open && !l->parting && hello->session == l->session.id &&
               hello->incarnation == l->peer.incarnation && hello->host_id == l->peer.host_id &&
               session_can_resume(&l->session, hello->received);
    pthread_mutex_unlock(&l->queue);
    return can;
}
