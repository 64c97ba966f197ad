/* A sent frame refers to a range of its message; the bytes are not copied. A message counts towards `pending`
 * until its last frame is acknowledged. */
#include "net/session.h"
#include <string.h>
#include "base/alloc.h"
#include "base/assert.h"
#include "base/err.h"

struct session_message {
    struct list node;
    uint64_t key;
    struct order_wait *wait; /* NULL unless the message waits for other lanes */
    uint32_t len;
    uint32_t cut;    /* number of bytes already split into frames */
    uint32_t frames; /* number of unacknowledged frames */
    uint32_t copied; /* number of bytes in `data`; the others are in `lent` */
    const uint8_t *lent;
    void (*release)(void *owner);
    void *owner;
    uint8_t data[];
};

#define FIRST_RING      64u
#define RETURNED_LIMITS 32u /* how many times its limit the queue may hold with SEND_RETURNED */

void session_init(struct session *s, uint64_t id, size_t limit)
{
    *s = (struct session){.id = id, .limit = limit, .first_sent = 1, .next_number = 1, .next_write = 1};
    s->checked = CHECKS_ALWAYS;

    for (size_t i = 0; i < FRAME_LANES; i++) {
        list_init(&s->lanes[i].messages);
        list_init(&s->lanes[i].turn);
    }
    list_init(&s->turns);

    /* The peer keeps each message until it is fully acknowledged, so the peer's queue limit also bounds the
     * incomplete messages on this side. */
    reassembly_init(&s->reassembly, limit + limit / 4 + NET_MAX_MESSAGE);
}

static struct session_sent *sent_at(const struct session *s, uint64_t number)
{
    ASSERT(number >= s->first_sent && number < s->next_number);
    return &s->sent[number & (s->sent_cap - 1)];
}

static size_t cost(const struct session_message *m)
{
    return m->len + SESSION_OVERHEAD;
}

/* The byte counters are verified only for queues up to this length, to avoid quadratic running time. */
#define RECOUNT_MAX 256u

static const char *check_byte_counters(const struct session *s)
{
    size_t pending = 0, uncut = 0, seen = 0;
    for (struct list *it = s->turns.next; it != &s->turns; it = it->next) {
        const struct list *messages = &list_entry(it, struct session_lane, turn)->messages;
        INVARIANT(!list_empty(messages));
        for (struct list *at = messages->next; at != messages; at = at->next) {
            const struct session_message *m = list_entry(at, struct session_message, node);
            if (++seen > RECOUNT_MAX)
                return NULL;
            INVARIANT(m->cut < m->len && (m->cut == 0 || at == messages->next));
            pending += cost(m);
            uncut += m->len - m->cut;
        }
    }

    for (uint64_t n = s->first_sent; n < s->next_number; n++) {
        const struct session_sent *f = sent_at(s, n);
        if (++seen > RECOUNT_MAX)
            return NULL;
        INVARIANT(f->message->frames > 0 && f->len > 0 && f->offset + f->len <= f->message->cut);
        /* A message that has left its lane is counted once, with its last frame. */
        pending += f->offset + f->len == f->message->len ? cost(f->message) : 0;
    }

    INVARIANT(pending == s->pending && uncut == s->uncut);
    return NULL;
}

const char *session_broken_invariant(const struct session *s)
{
    INVARIANT(s->first_sent >= 1 && s->first_sent <= s->next_write && s->next_write <= s->next_number);
    INVARIANT(s->next_number - s->first_sent <= s->sent_cap && (s->sent_cap & (s->sent_cap - 1)) == 0);
    INVARIANT(s->ack_sent <= s->received);
    INVARIANT((s->uncut == 0) == list_empty(&s->turns));
    return check_byte_counters(s);
}

static void check(const struct session *s)
{
    const char *broken = s->checked ? session_broken_invariant(s) : NULL;
    if (broken)
        die("session: invariant failed: %s", broken);
}

static void free_queued(struct session_message *m)
{
    if (m->release)
        m->release(m->owner);
    if (m->wait)
        mem_free(m->wait);
    mem_free(m);
}

static void release_first(struct session *s)
{
    struct session_message *m = sent_at(s, s->first_sent)->message;
    s->first_sent++;
    /* Another core has written these messages, and an acknowledgement releases hundreds of them. */
    __builtin_prefetch(s->sent[(s->first_sent + 8) & (s->sent_cap - 1)].message, 1);

    ASSERT(m->frames > 0);
    if (--m->frames == 0 && m->cut == m->len) {
        ASSERT(s->pending >= cost(m));
        s->pending -= cost(m);
        free_queued(m);
    }
}

void session_fini(struct session *s)
{
    while (s->first_sent < s->next_number)
        release_first(s);

    for (size_t i = 0; i < FRAME_LANES; i++) {
        struct list *node;
        while ((node = list_pop_front(&s->lanes[i].messages)))
            free_queued(list_entry(node, struct session_message, node));
    }

    mem_free(s->sent);
    reassembly_fini(&s->reassembly);
}

static bool fits(const struct session *s, size_t len, size_t limit)
{
    /* An empty queue accepts a message of any size. */
    return s->pending == 0 || s->pending + len + SESSION_OVERHEAD <= limit;
}

/* A full queue stays blocked until half of it is free. Otherwise small messages would take all space as it
 * became free, and a large message would starve. */
bool session_has_room(const struct session *s, size_t len)
{
    return fits(s, len, s->limit) && (!s->blocked || s->pending <= s->limit / 2);
}

int session_prepare(struct session_message **out, uint64_t key, const struct net_parts *parts)
{
    size_t len = parts->head_len + parts->body_len;
    if (len == 0 || len > NET_MAX_MESSAGE)
        return len ? ERR_TOOLARGE : ERR_ARGUMENT;

    size_t copied = parts->release ? parts->head_len : len;
    struct session_message *m = mem_alloc(sizeof(*m) + copied);
    if (!m)
        return ERR_NOMEM;

    m->key = key;
    m->len = (uint32_t)len;
    m->cut = 0;
    m->frames = 0;
    m->copied = (uint32_t)copied;
    m->lent = parts->body;
    m->release = parts->release;
    m->owner = parts->owner;

    memcpy(m->data, parts->head, parts->head_len);
    if (copied > parts->head_len)
        memcpy(m->data + parts->head_len, parts->body, parts->body_len);

    *out = m;
    return 0;
}

void session_drop(struct session_message *m)
{
    mem_free(m);
}

static bool accepts(const struct session *s, size_t len, unsigned flags)
{
    if (flags & SEND_RETURNED)
        return fits(s, len, s->limit * RETURNED_LIMITS);
    if (flags & SEND_RESERVED)
        return fits(s, len, s->limit + s->limit / 4 + s->returned);
    return session_has_room(s, len);
}

int session_queue(struct session *s, struct session_message **take, const struct net_order *order,
                  unsigned flags)
{
    struct session_message *m = *take;
    if (s->returned > s->pending)
        s->returned = s->pending;
    if (!accepts(s, m->len, flags)) {
        s->blocked = true;
        return ERR_OVERLOADED;
    }

    unsigned index = frame_lane(m->key);
    int err = order_add(&s->order, index, order, &m->wait);
    if (err)
        return err;

    s->blocked = s->blocked && flags & (SEND_RESERVED | SEND_RETURNED);
    if (flags & SEND_RETURNED)
        s->returned += cost(m);

    struct session_lane *lane = &s->lanes[index];
    if (list_empty(&lane->messages))
        list_push_back(&s->turns, &lane->turn);
    list_push_back(&lane->messages, &m->node);

    s->pending += cost(m);
    s->uncut += m->len;
    *take = NULL;

    check(s);
    return 0;
}

bool session_has_next(const struct session *s)
{
    return s->next_write < s->next_number || !list_empty(&s->turns);
}

static int grow_ring(struct session *s)
{
    uint32_t cap = s->sent_cap ? s->sent_cap * 2 : FIRST_RING;
    struct session_sent *ring = mem_zalloc(cap, sizeof(*ring));
    if (!ring)
        return ERR_NOMEM;

    for (uint64_t n = s->first_sent; n < s->next_number; n++)
        ring[n & (cap - 1)] = *sent_at(s, n);
    mem_free(s->sent);
    s->sent = ring;
    s->sent_cap = cap;
    return 0;
}

static struct session_message *first_of(const struct session_lane *lane)
{
    return list_entry(lane->messages.next, struct session_message, node);
}

/* Finds the first lane in `turns` whose next message need not wait, removes that lane from `turns`, and
 * returns it. The lanes that are skipped move to the back of `turns`. */
static struct session_lane *take_turn(struct session *s)
{
    for (unsigned skipped = 0;; skipped++) {
        ASSERT(skipped < FRAME_LANES); /* the oldest message never waits */
        struct list *turn = list_pop_front(&s->turns);
        struct session_lane *lane = list_entry(turn, struct session_lane, turn);
        const struct order_wait *wait = first_of(lane)->wait;
        if (!wait || !order_must_wait(&s->order, wait))
            return lane;
        list_push_back(&s->turns, turn);
    }
}

/* Takes the lane whose turn it is, and cuts the next frame from that lane's first message. If the lane still
 * has data to send, moves the lane to the back of `turns`. */
static int cut_next(struct session *s)
{
    if (s->next_number - s->first_sent == s->sent_cap) {
        int err = grow_ring(s);
        if (err)
            return err;
    }

    struct session_lane *lane = take_turn(s);
    struct session_message *m = first_of(lane);
    uint32_t len = (m->cut < m->copied ? m->copied : m->len) - m->cut; /* a frame's bytes are contiguous */
    if (len > FRAME_MAX_PAYLOAD)
        len = FRAME_MAX_PAYLOAD;

    uint64_t number = s->next_number++;
    *sent_at(s, number) = (struct session_sent){.message = m, .offset = m->cut, .len = len};
    m->cut += len;
    s->uncut -= len;
    m->frames++;

    if (m->cut == m->len) {
        list_remove(&m->node);
        order_finish(&s->order, (unsigned)(lane - s->lanes));
    }
    if (!list_empty(&lane->messages))
        list_push_back(&s->turns, &lane->turn);
    return 0;
}

int session_next(struct session *s, struct frame *out)
{
    if (s->next_write == s->next_number) {
        if (list_empty(&s->turns))
            return 0;
        int err = cut_next(s);
        if (err)
            return err;
    }

    uint64_t number = s->next_write++;
    const struct session_sent *sent = sent_at(s, number);
    const struct session_message *m = sent->message;
    bool is_lent = sent->offset >= m->copied;
    *out = (struct frame){.type = FRAME_DATA,
                          .number = number,
                          .acknowledged = session_ack(s),
                          .key = m->key,
                          .total = m->len,
                          .data = is_lent ? m->lent + (sent->offset - m->copied) : m->data + sent->offset,
                          .len = sent->len};

    check(s);
    return 1;
}

int session_receive(struct session *s, const struct frame *frame, const uint8_t **data, size_t *len)
{
    int err = session_acknowledged(s, frame->acknowledged);
    if (err)
        return err;

    s->unacked_bytes += frame->len + SESSION_OVERHEAD;
    if (frame->number <= s->received)
        return 0; /* a retransmission; our acknowledgement was lost with the previous connection */
    if (frame->number != s->received + 1)
        return ERR_FORMAT;

    int whole = reassembly_add(&s->reassembly, frame, data, len);
    if (whole >= 0)
        s->received++;
    check(s);
    return whole;
}

int session_acknowledged(struct session *s, uint64_t number)
{
    if (number >= s->next_number)
        return ERR_FORMAT;

    while (s->first_sent <= number)
        release_first(s);

    /* After a reconnect, the peer may acknowledge frames that are still waiting to be retransmitted. */
    if (s->next_write < s->first_sent)
        s->next_write = s->first_sent;

    check(s);
    return 0;
}

bool session_ack_due(const struct session *s)
{
    return s->unacked_bytes >= SESSION_ACK_EVERY;
}

bool session_ack_pending(const struct session *s)
{
    return s->ack_sent < s->received;
}

uint64_t session_ack(struct session *s)
{
    s->ack_sent = s->received;
    s->unacked_bytes = 0;
    return s->received;
}

bool session_can_resume(const struct session *s, uint64_t received)
{
    return received + 1 >= s->first_sent && received < s->next_number;
}

void session_resume(struct session *s, uint64_t received)
{
    ASSERT(received < s->next_number);

    /* `received` may be out of date, because the old connection may have acknowledged later frames since the
     * handshake began. */
    while (s->first_sent <= received)
        release_first(s);

    s->next_write = s->first_sent;
    s->ack_sent = 0;
    s->unacked_bytes = 0;
    check(s);
}
