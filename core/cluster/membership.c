#include "cluster/membership.h"

#include <string.h>
#include "base/alloc.h"
#include "base/ascii.h"
#include "base/assert.h"
#include "base/err.h"

/* The delay before a node is dialled again in two cases: a dial ran out of memory, or a session was reset or
 * replaced and no new session has begun by itself. */
#define DIAL_ANYWAY_MS 1000u

int membership_init(struct membership *m, const char *self, const struct detector_settings *settings,
                    uint64_t now_ms)
{
    memset(m, 0, sizeof *m);
    list_init(&m->actions);
    map_init(&m->by_peer);
    m->settings = *settings;
    m->checked = CHECKS_ALWAYS;
    m->heartbeat_ms = now_ms + settings->heartbeat_ms;

    m->self = mem_strndup(self, strlen(self));
    return m->self ? 0 : ERR_NOMEM;
}

/* True if this host has stopped hearing from the node, or has lost the connection to it. Only then can a
 * report from another node end the session. */
static bool is_in_doubt(const struct node *n)
{
    return n->detector.suspect || n->detector.closed;
}

void membership_fini(struct membership *m)
{
    while (membership_next_action(m))
        ;

    for (uint32_t i = 0; i < m->count; i++)
        node_delete(m->nodes[i]);
    mem_free(m->nodes);
    mem_free(m->self);
    map_fini(&m->by_peer);

    memset(m, 0, sizeof *m);
    list_init(&m->actions);
}

/* --- actions --- */

const struct membership_action *membership_next_action(struct membership *m)
{
    mem_free(m->taken);
    m->taken = NULL;

    struct list *first = list_pop_front(&m->actions);
    if (!first) {
        const char *broken = m->checked ? membership_broken_invariant(m) : NULL;
        if (broken)
            die("membership: invariant failed: %s", broken);
        return NULL;
    }

    m->taken = list_entry(first, struct membership_action, queue);
    return m->taken;
}

static struct membership_action *queue_action(struct membership *m, enum membership_action_type type,
                                              struct node *node)
{
    struct membership_action *a = zalloc_must(1, sizeof *a);
    a->type = type;
    a->node = node;
    a->peer = node->peer;
    a->incarnation = node->incarnation;
    a->index = node->index;

    list_push_back(&m->actions, &a->queue);
    return a;
}

static void set_status(struct membership *m, struct node *n, enum node_status status, const char *reason,
                       uint64_t now_ms)
{
    if (n->status == status)
        return;

    n->status = (uint8_t)status;
    n->since_ms = now_ms;
    queue_action(m, MEMBER_CHANGED, n)->reason = reason;
}

static void dial(struct membership *m, struct node *n)
{
    n->dial_ms = 0;
    queue_action(m, MEMBER_DIAL, n);
}

/* --- the table --- */

static int compare(const struct node *n, const char *id, size_t len)
{
    size_t own = strlen(n->id);
    int order = memcmp(n->id, id, own < len ? own : len);
    return order ? order : (own > len) - (own < len);
}

/* Returns the index of the id in the sorted table, or the index at which to insert it. */
static uint32_t lower_bound(const struct membership *m, const char *id, size_t len)
{
    uint32_t from = 0, to = m->count;
    while (from < to) {
        uint32_t mid = from + (to - from) / 2;
        if (compare(m->nodes[mid], id, len) < 0)
            from = mid + 1;
        else
            to = mid;
    }
    return from;
}

struct node *membership_find(const struct membership *m, const char *id, size_t len)
{
    uint32_t at = lower_bound(m, id, len);
    return at < m->count && compare(m->nodes[at], id, len) == 0 ? m->nodes[at] : NULL;
}

struct node *membership_of_peer(const struct membership *m, uint64_t peer)
{
    return map_get(&m->by_peer, peer);
}

static int make_room(struct membership *m)
{
    if (m->count < m->cap)
        return 0;
    if (m->count >= MEMBERSHIP_NODES_MAX)
        return ERR_TOOLARGE;

    uint32_t cap = m->cap ? m->cap * 2 : 16;
    struct node **nodes = mem_realloc(m->nodes, cap * sizeof *nodes);
    if (!nodes)
        return ERR_NOMEM;

    m->nodes = nodes;
    m->cap = cap;
    return 0;
}

/* Finds or creates the node's record. *fresh is set to true if the node was unknown or had been forgotten. */
static int find_or_create(struct membership *m, const char *id, size_t len, uint64_t now_ms,
                          struct node **out, bool *fresh)
{
    *fresh = false;
    *out = membership_find(m, id, len);
    if (*out) {
        *fresh = (*out)->gone;
        (*out)->gone = false;
        return 0;
    }

    int err = make_room(m);
    if (!err)
        err = node_new(out, id, len);
    if (err)
        return err;

    uint32_t at = lower_bound(m, id, len);
    memmove(&m->nodes[at + 1], &m->nodes[at], (m->count - at) * sizeof *m->nodes);
    m->nodes[at] = *out;
    m->count++;
    (*out)->since_ms = now_ms;
    *fresh = true;
    return 0;
}

static bool is_self(const struct membership *m, const char *id, size_t len)
{
    return ascii_equals(id, len, m->self);
}

static void sweep(struct membership *m)
{
    uint32_t kept = 0;
    for (uint32_t i = 0; i < m->count; i++) {
        if (m->nodes[i]->gone)
            node_delete(m->nodes[i]);
        else
            m->nodes[kept++] = m->nodes[i];
    }
    m->count = kept;
}

static void forget(struct membership *m, struct node *n)
{
    ASSERT(!n->peer);
    n->gone = true;
    n->settled = true;
    queue_action(m, MEMBER_FORGET, n);
}

/* --- losing a node --- */

static void count_flap(struct node *n, uint64_t now_ms)
{
    if (n->flaps == 0 || now_ms > n->flap_ms + MEMBERSHIP_FLAP_WINDOW_MS) {
        n->flap_ms = now_ms;
        n->flaps = 0;
    }

    n->flaps++;
    if (n->flaps < MEMBERSHIP_FLAPS)
        return;

    /* Each further loss of the node doubles the time before the node may reconnect, up to a limit. */
    uint32_t doubled = n->flaps - MEMBERSHIP_FLAPS;
    uint64_t quiet = (uint64_t)MEMBERSHIP_QUIET_MS << (doubled < 4 ? doubled : 4);
    n->quiet_ms = now_ms + (quiet < MEMBERSHIP_QUIET_MAX_MS ? quiet : MEMBERSHIP_QUIET_MAX_MS);
}

/* Ends the session with the node. See struct membership_action for `close` and `verdict`. */
static struct membership_action *end_session(struct membership *m, struct node *n, const char *reason,
                                             bool close, bool verdict, uint64_t now_ms)
{
    ASSERT(n->peer);

    struct membership_action *a = queue_action(m, MEMBER_LOST, n);
    a->reason = reason;
    a->open = n->open;
    a->close = close;
    a->announce = node_is_met(n);
    a->verdict = verdict && a->announce;

    map_remove(&m->by_peer, n->peer);
    n->peer = 0;
    if (a->announce)
        n->lost_incarnation = n->incarnation;
    n->open = n->unreachable = n->stats.draining = false;
    buf_fini(&n->held);
    n->stats.processes = n->placed_since = 0;

    set_status(m, n, NODE_DOWN, reason, now_ms);
    return a;
}

static void end_session_and_redial(struct membership *m, struct node *n, const char *reason, bool verdict,
                                   uint64_t now_ms)
{
    end_session(m, n, reason, true, verdict, now_ms);
    count_flap(n, now_ms);
    n->dial_ms = n->quiet_ms > now_ms ? n->quiet_ms : 0;
    if (!n->dial_ms)
        dial(m, n);
}

/* --- events --- */

int membership_seed(struct membership *m, const char *id, uint64_t now_ms)
{
    struct node *n;
    bool fresh;
    if (is_self(m, id, strlen(id)))
        return 0;

    int err = find_or_create(m, id, strlen(id), now_ms, &n, &fresh);
    if (err)
        return err;

    n->seed = true;
    if (fresh)
        dial(m, n);
    return 0;
}

void membership_missed(struct membership *m, const char *id, uint64_t now_ms)
{
    struct node *n = membership_find(m, id, strlen(id));
    if (n)
        n->dial_ms = now_ms + DIAL_ANYWAY_MS;
}

int membership_learnt(struct membership *m, const char *id, size_t len, uint64_t incarnation, uint64_t now_ms)
{
    struct node *n;
    bool fresh;
    if (is_self(m, id, len))
        return 0;

    int err = find_or_create(m, id, len, now_ms, &n, &fresh);
    if (err)
        return err == ERR_NOMEM ? err : 0;

    if (fresh) {
        n->status = NODE_UNMET;
        n->since_ms = now_ms;
        dial(m, n);
    } else if (n->peer && incarnation > n->incarnation && is_in_doubt(n)) {
        end_session_and_redial(m, n, "replaced", false, now_ms);
    } else if ((n->status == NODE_DOWN || n->status == NODE_LEFT) && incarnation > n->incarnation) {
        dial(m, n); /* the node has restarted, so skip the backoff */
    }
    return 0;
}

int membership_alive(struct membership *m, const char *id, size_t len, uint64_t incarnation, uint64_t now_ms)
{
    struct node *n = membership_find(m, id, len);
    if (!n || n->gone || n->status != NODE_DOWN || n->incarnation != incarnation)
        return membership_learnt(m, id, len, incarnation, now_ms);

    if (now_ms >= n->quiet_ms)
        dial(m, n);
    return 0;
}

int membership_found(struct membership *m, const char *id, uint64_t now_ms)
{
    struct node *n = membership_find(m, id, strlen(id));
    if (!n || n->gone)
        return membership_learnt(m, id, strlen(id), 0, now_ms);

    if (!n->peer && now_ms >= n->quiet_ms)
        dial(m, n);
    return 0;
}

enum refusal membership_admit(const struct membership *m, const struct peer_info *info, uint64_t *known,
                              uint64_t now_ms)
{
    const struct node *n = membership_find(m, info->id, strlen(info->id));
    if (is_self(m, info->id, strlen(info->id)))
        return REFUSAL_SELF;
    if (!n)
        return REFUSAL_NONE;

    bool is_other_host = n->incarnation && n->host_id != info->host_id;
    bool newer = info->incarnation > n->incarnation;
    *known = n->incarnation;

    /* Two OS processes claim the same node id. The process that has the session keeps it, unless this host no
     * longer hears from that process and the newcomer has a newer incarnation. */
    if (n->peer && is_other_host && (!newer || !is_in_doubt(n)))
        return REFUSAL_TAKEN;
    if (info->incarnation < n->incarnation || (is_other_host && !newer))
        return REFUSAL_STALE;

    /* An incarnation that was lost too often in a short time is refused until `quiet_ms` (see count_flap). */
    bool quiet = n->incarnation == info->incarnation && !n->peer && now_ms < n->quiet_ms;
    return quiet ? REFUSAL_DENIED : REFUSAL_NONE;
}

static void new_incarnation(struct node *n, const struct peer_info *info)
{
    n->incarnation = info->incarnation;
    n->host_id = info->host_id;
    n->flaps = 0;
    n->quiet_ms = 0;
    n->stats.returns = 0;
}

struct node *membership_session(struct membership *m, uint64_t peer, const struct peer_info *info,
                                uint64_t now_ms)
{
    struct node *n;
    bool fresh;
    if (find_or_create(m, info->id, strlen(info->id), now_ms, &n, &fresh) ||
        node_set_attributes(n, info->attributes, info->attributes_len) || map_put(&m->by_peer, peer, n))
        return NULL;

    /* End any previous session with this node, or with the same host under a former id. */
    for (uint32_t i = 0; i < m->count; i++)
        if (m->nodes[i]->peer && (m->nodes[i] == n || m->nodes[i]->host_id == info->host_id))
            end_session(m, m->nodes[i], "replaced", true, false, now_ms);

    if (n->incarnation != info->incarnation || n->host_id != info->host_id)
        new_incarnation(n, info);
    n->peer = peer;
    n->version = info->version;
    n->has_failed = false;
    n->dial_ms = 0;

    detector_start(&n->detector, now_ms);
    set_status(m, n, NODE_JOINING, "connected", now_ms);
    return n;
}

void membership_resumed(struct membership *m, uint64_t peer, uint64_t now_ms)
{
    struct node *n = membership_of_peer(m, peer);
    if (n)
        detector_resumed(&n->detector, now_ms);
}

void membership_exchanged(struct membership *m, uint64_t peer, uint64_t now_ms)
{
    struct node *n = membership_of_peer(m, peer);
    if (!n || node_is_met(n))
        return;

    n->settled = true;
    set_status(m, n, NODE_UP, "up", now_ms);
    queue_action(m, MEMBER_UP, n)->reason = n->lost_incarnation == n->incarnation ? "healed" : "joined";
    if (n->detector.suspect)
        set_status(m, n, NODE_SUSPECT, "silent", now_ms);
}

void membership_failing(struct membership *m, uint64_t peer)
{
    struct node *n = membership_of_peer(m, peer);
    if (n)
        n->has_failed = true;
}

static void handle_goodbye(struct membership *m, struct node *n, uint64_t now_ms)
{
    const char *reason = n->has_failed ? "failed" : "goodbye";
    end_session(m, n, reason, false, true, now_ms);
    set_status(m, n, NODE_LEFT, reason, now_ms);
    if (n->seed)
        dial(m, n);
}

void membership_closed(struct membership *m, uint64_t peer, enum peer_closed why, uint64_t now_ms)
{
    struct node *n = membership_of_peer(m, peer);
    if (!n)
        return;
    switch (why) {
    case PEER_GOODBYE:
        handle_goodbye(m, n, now_ms);
        break;
    case PEER_RESET:
    case PEER_REPLACED:
        /* The transport has already closed the session, and the next one should begin by itself. A reset is
         * taken to mean that the other node declared this host lost. A replacement proves that the node's old
         * incarnation is gone, so that incarnation is reported as down to the other nodes. */
        m->returns += why == PEER_RESET;
        end_session(m, n, peer_closed_name(why), false, why == PEER_REPLACED, now_ms)->given_up =
            why == PEER_RESET;
        n->dial_ms = now_ms + DIAL_ANYWAY_MS;
        break;
    default:
        detector_closed(&n->detector, why == PEER_REFUSED);
        break;
    }
}

void membership_broken(struct membership *m, uint64_t peer, const char *reason, uint64_t now_ms)
{
    struct node *n = membership_of_peer(m, peer);
    if (n)
        end_session_and_redial(m, n, reason, false, now_ms);
}

void membership_received(struct membership *m, uint64_t peer, uint64_t at_ms)
{
    struct node *n = membership_of_peer(m, peer);
    if (n)
        detector_received(&n->detector, at_ms);
}

void membership_stats(struct membership *m, uint64_t peer, const struct node_stats *stats, uint64_t now_ms)
{
    struct node *n = membership_of_peer(m, peer);
    if (!n)
        return;

    n->stats = *stats;
    n->stats_ms = now_ms;
    n->placed_since = 0;
}

static struct node *find_incarnation(const struct membership *m, const char *id, size_t len,
                                     uint64_t incarnation)
{
    struct node *n = membership_find(m, id, len);
    return n && n->peer && n->incarnation == incarnation ? n : NULL;
}

int membership_probed(const struct membership *m, const char *id, size_t len, uint64_t incarnation,
                      uint64_t now_ms, uint64_t *age_ms)
{
    const struct node *n = find_incarnation(m, id, len, incarnation);
    if (!n || n->detector.refused)
        return ERR_NONODE;
    *age_ms = now_ms > n->detector.adjusted_ms ? now_ms - n->detector.adjusted_ms : 0;
    return 0;
}

static void set_unreachable(struct membership *m, struct node *n, bool unreachable)
{
    if (n->unreachable == unreachable)
        return;
    n->unreachable = unreachable;
    queue_action(m, MEMBER_CHANGED, n)->reason = unreachable ? "reached by others" : "back";
}

void membership_reached(struct membership *m, const char *id, size_t len, uint64_t incarnation,
                        uint64_t age_ms, uint64_t now_ms)
{
    struct node *n = find_incarnation(m, id, len, incarnation);
    if (!n || age_ms >= now_ms)
        return;

    detector_reached(&n->detector, now_ms - age_ms);
    if (detector_is_unreachable(&n->detector, &m->settings))
        set_unreachable(m, n, true);
}

void membership_verdict(struct membership *m, const char *id, size_t len, uint64_t incarnation,
                        uint64_t returns, uint64_t now_ms)
{
    struct node *n = find_incarnation(m, id, len, incarnation);
    /* `returns` counts how often the node has rejoined. If this host knows a higher count, the node has
     * rejoined since the reported loss, and the verdict is outdated. */
    if (n && returns >= n->stats.returns && is_in_doubt(n))
        end_session_and_redial(m, n, "reported", true, now_ms);
}

void membership_failed(struct membership *m, const char *id, enum refusal why, uint64_t now_ms)
{
    struct node *n = id ? membership_find(m, id, strlen(id)) : NULL;
    if (!n || n->peer || n->gone)
        return;

    n->settled = true;
    bool is_absent = why == REFUSAL_CONNECT || why == REFUSAL_SELF || why == REFUSAL_WRONG_RECEIVER;
    /* A node that has never connected and is not found at its address is forgotten, unless it is a seed. */
    if (!n->seed && n->status == NODE_UNMET && is_absent)
        forget(m, n);
    else if (refusal_is_lasting(why) || why == REFUSAL_DENIED)
        set_status(m, n, NODE_REFUSED, refusal_name(why), now_ms);
    else if (n->status == NODE_REFUSED && is_absent)
        set_status(m, n, NODE_DOWN, refusal_name(why), now_ms);
}

void membership_stalled(struct membership *m, uint64_t stall_ms, uint64_t now_ms)
{
    for (uint32_t i = 0; i < m->count; i++)
        if (m->nodes[i]->peer)
            detector_stalled(&m->nodes[i]->detector, stall_ms, now_ms);
}

/* --- time --- */

/* Asks a few other nodes when they last heard from `about`. The nodes are chosen round-robin. */
static void probe(struct membership *m, struct node *about)
{
    uint32_t probes = 0;
    for (uint32_t i = 0; i < m->count && probes < MEMBERSHIP_HELPERS; i++) {
        struct node *helper = m->nodes[(m->probe_turn + i) % m->count];
        if (helper == about || helper->status != NODE_UP)
            continue;
        queue_action(m, MEMBER_PROBE, about)->peer = helper->peer;
        probes++;
    }

    m->probe_turn += probes ? probes : 1;
}

/* Acts on the failure detector's next verdict about the node. Returns true if the caller must ask for another
 * verdict. */
static bool apply_next_verdict(struct membership *m, struct node *n, uint64_t now_ms)
{
    switch (detector_tick(&n->detector, &m->settings, now_ms)) {
    case DETECTOR_NOTHING:
        return false;
    case DETECTOR_SUSPECT:
        if (n->status == NODE_UP)
            set_status(m, n, NODE_SUSPECT, n->detector.closed ? "closed" : "silent", now_ms);
        queue_action(m, MEMBER_REDIAL, n);
        return true;
    case DETECTOR_RECOVERED:
        set_unreachable(m, n, false);
        if (n->status == NODE_SUSPECT)
            set_status(m, n, NODE_UP, "back", now_ms);
        return true;
    case DETECTOR_PROBE:
        probe(m, n);
        return true;
    case DETECTOR_DOWN:
        end_session_and_redial(m, n, "timeout", true, now_ms);
        return false;
    case DETECTOR_REFUSED:
        end_session_and_redial(m, n, "refused", true, now_ms);
        return false;
    case DETECTOR_UNREACHABLE:
        end_session_and_redial(m, n, "unreachable", false, now_ms);
        return false;
    }
    return false;
}

static uint64_t retention_ms(const struct node *n)
{
    bool is_unmet = n->status == NODE_UNMET || n->status == NODE_REFUSED;
    return is_unmet ? MEMBERSHIP_UNMET_MS : MEMBERSHIP_LOST_MS;
}

static void tick_node(struct membership *m, struct node *n, uint64_t now_ms)
{
    if (n->peer) {
        while (apply_next_verdict(m, n, now_ms))
            ;
        return;
    }

    if (n->dial_ms && now_ms >= n->dial_ms)
        dial(m, n);
    if (!n->seed && now_ms >= n->since_ms + retention_ms(n))
        forget(m, n);
    if (n->seed && n->status == NODE_UNMET && now_ms >= n->since_ms + MEMBERSHIP_SEED_MS)
        set_status(m, n, NODE_DOWN, "never met", now_ms);
}

static void gossip(struct membership *m)
{
    for (uint32_t i = 0; i < m->count; i++) {
        struct node *n = m->nodes[(m->gossip_turn + i) % m->count];
        if (n->status != NODE_UP)
            continue;
        queue_action(m, MEMBER_GOSSIP, n);
        m->gossip_turn += i + 1;
        return;
    }
}

static void send_heartbeats(struct membership *m, uint64_t now_ms)
{
    if (now_ms < m->heartbeat_ms)
        return;

    m->heartbeat_ms = now_ms + m->settings.heartbeat_ms;
    for (uint32_t i = 0; i < m->count; i++)
        if (m->nodes[i]->peer && !m->nodes[i]->detector.closed)
            queue_action(m, MEMBER_HEARTBEAT, m->nodes[i]);

    if (++m->beats % MEMBERSHIP_GOSSIP_EVERY == 0)
        gossip(m);
}

void membership_tick(struct membership *m, uint64_t now_ms)
{
    ASSERT(list_empty(&m->actions));

    sweep(m);
    send_heartbeats(m, now_ms);
    for (uint32_t i = 0; i < m->count; i++)
        tick_node(m, m->nodes[i], now_ms);
}

void membership_renounce(struct membership *m, uint64_t now_ms)
{
    for (uint32_t i = 0; i < m->count; i++) {
        if (!m->nodes[i]->peer)
            continue;
        end_session(m, m->nodes[i], "new_incarnation", true, false, now_ms);
        dial(m, m->nodes[i]);
    }
}

void membership_leave(struct membership *m, uint64_t now_ms)
{
    for (uint32_t i = 0; i < m->count; i++)
        if (m->nodes[i]->peer)
            end_session(m, m->nodes[i], "stopped", false, false, now_ms);
}

/* --- queries --- */

static const char *broken_invariant_of(const struct membership *m, const struct node *n)
{
    INVARIANT(strcmp(n->id, m->self) != 0);
    INVARIANT((n->peer != 0) == (n->status == NODE_JOINING || node_is_met(n)));
    INVARIANT(n->status != NODE_SUSPECT || n->detector.suspect);
    INVARIANT(n->status != NODE_UP || !n->detector.suspect);
    INVARIANT(!node_is_met(n) || n->settled);

    if (n->peer) {
        INVARIANT(membership_of_peer(m, n->peer) == n);
        INVARIANT(!n->gone);
    } else {
        INVARIANT(!n->open && !n->unreachable && n->held.len == 0);
    }
    return NULL;
}

const char *membership_broken_invariant(const struct membership *m)
{
    uint32_t sessions = 0;
    INVARIANT(m->count <= m->cap && m->count <= MEMBERSHIP_NODES_MAX);

    for (uint32_t i = 0; i < m->count; i++) {
        const char *broken = broken_invariant_of(m, m->nodes[i]);
        if (broken)
            return broken;
        INVARIANT(i == 0 || strcmp(m->nodes[i - 1]->id, m->nodes[i]->id) < 0);
        sessions += m->nodes[i]->peer != 0;
    }

    INVARIANT(sessions == m->by_peer.count);
    return NULL;
}

uint64_t membership_next(const struct membership *m)
{
    uint64_t next = m->heartbeat_ms;
    for (uint32_t i = 0; i < m->count; i++) {
        const struct node *n = m->nodes[i];
        uint64_t at = next;
        if (n->peer)
            at = detector_next(&n->detector, &m->settings);
        else if (n->dial_ms)
            at = n->dial_ms;
        if (at < next)
            next = at;
    }
    return next;
}

bool membership_would_judge(const struct membership *m, uint64_t now_ms)
{
    for (uint32_t i = 0; i < m->count; i++) {
        /* detector_tick changes its detector, so it runs on a copy. */
        struct detector d = m->nodes[i]->detector;
        if (!m->nodes[i]->peer)
            continue;

        enum detector_verdict v = detector_tick(&d, &m->settings, now_ms);
        while (v == DETECTOR_SUSPECT || v == DETECTOR_RECOVERED || v == DETECTOR_PROBE)
            v = detector_tick(&d, &m->settings, now_ms);
        if (v != DETECTOR_NOTHING)
            return true;
    }
    return false;
}

bool membership_tried_all(const struct membership *m)
{
    for (uint32_t i = 0; i < m->count; i++)
        if (!m->nodes[i]->settled && !m->nodes[i]->gone)
            return false;
    return true;
}
