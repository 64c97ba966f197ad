#include "host/events.h"

#include <string.h>

#include "base/alloc.h"
#include "base/ascii.h"
#include "base/err.h"
#include "base/map.h"
#include "host/ended_roots.h"
#include "host/history.h"
#include "proc/links.h"
#include "proc/system_process.h"
#include "proc/request.h"
#include "proc/send.h"
#include "term/build.h"
#include "term/read.h"

struct subscriber {
    struct list all; /* linked into hub.subscribers, in order of subscription */
    struct pid pid;
    uint64_t ref; /* the ref of the hub's monitor on the subscriber */
    bool cluster;
    uint32_t type_count; /* 0: all types */
    char *types[EVENTS_MAX_TYPES];
};

struct peer {
    struct list all; /* linked into hub.peers */
    uint32_t node;   /* the node's number (proc/pid.h) */
    bool subscribed;
    size_t len;
    char id[NODE_ID_MAX];
};

struct hub {
    struct system_process *process;
    struct list subscribers;
    struct smap by_pid; /* the bytes of a pid -> struct subscriber */
    struct map by_ref;  /* ref of the monitor -> struct subscriber */
    struct list peers;
    uint32_t cluster_subscribers;
    uint64_t seq;
    struct history history;
    struct ended_roots ended_roots;
};

static void subscriber_delete(struct subscriber *s)
{
    for (uint32_t i = 0; i < s->type_count; i++)
        mem_free(s->types[i]);
    mem_free(s);
}

/* --- publishing --- */

static bool matches(const void *subscriber, const char *type, size_t len)
{
    const struct subscriber *s = subscriber;
    if (s->type_count == 0)
        return true;

    for (uint32_t i = 0; i < s->type_count; i++)
        if (ascii_equals(type, len, s->types[i]))
            return true;
    return false;
}

static void publish(struct thread *t, struct hub *h, const uint8_t *event, size_t len, bool from_peer)
{
    const char *type;
    size_t type_len;
    struct blob *blob = NULL;
    if (!read_find_string(event, len, "type", &type, &type_len))
        return;

    /* These go to local subscribers only; otherwise a cluster-wide subscriber would receive the same loss
     * from every node. */
    bool stays = event_is_view_of_a_node(type, type_len);
    list_each(&h->subscribers, it)
    {
        struct subscriber *s = list_entry(it, struct subscriber, all);
        if ((from_peer && !s->cluster) || !matches(s, type, type_len))
            continue;
        if (stays && !nodes_is_self(&t->rt->nodes, s->pid.node))
            continue;

        /* All subscribers share one copy of the event, which is made for the first of them. */
        if (!blob && !(blob = blob_new(event, len)))
            return;
        struct msg *m = msg_new_blob(MSG_SEND, blob);
        if (!m)
            break;

        m->from = h->process->proc.pid;
        m->to = s->pid;
        proc_send(t, &m);
        msg_free(m); /* if the mailbox is full, the subscriber misses the event */
    }

    blob_unref(blob);
}

static int on_event(struct thread *t, struct hub *h, const struct msg *m, enum event_use use)
{
    struct event event = {m->data, m->len, rt_wall_ms(t->rt), use == EVENT_KEEP ? h->seq : ++h->seq};
    const char *type, *path;
    size_t type_len, path_len;
    struct build b = BUILD_EMPTY;
    if (!read_find_string(m->data, m->len, "type", &type, &type_len))
        return ERR_ARGUMENT;

    if (ascii_equals(type, type_len, "supervisor_started") &&
        read_find_string(m->data, m->len, "path", &path, &path_len))
        ended_roots_remove(&h->ended_roots, path, path_len);

    if (use != EVENT_PUBLISH)
        history_add(&h->history, type, type_len, &event);
    if (use == EVENT_KEEP || list_empty(&h->subscribers))
        return OK;

    event_build(&b, &event);
    int err = build_done(&b);
    if (!err)
        publish(t, h, b.buf->data, b.buf->len, false);
    build_fini(&b);
    return err;
}

/* --- other nodes' hubs --- */

/* Publishes an event from another node, after adding a `node` field with that node's id. */
static void on_peer_event(struct thread *t, struct hub *h, const struct msg *m)
{
    const struct node_entry *peer = nodes_get(&t->rt->nodes, m->from.node);
    struct read r;
    struct build b = BUILD_EMPTY;
    uint32_t count;
    read_init(&r, m->data, m->len);
    if (!peer || read_map(&r, &count))
        return;

    build_map(&b, count + 1);
    build_raw(&b, r.at, (size_t)(r.end - r.at));
    build_kstring(&b, "node", peer->id);

    if (build_done(&b) == OK)
        publish(t, h, b.buf->data, b.buf->len, true);
    build_fini(&b);
}

/* Sends a request to a peer's hub, and returns whether it was sent. The reply is ignored. */
static bool send_to_peer(struct thread *t, struct hub *h, const struct peer *peer, uint16_t code,
                         const uint8_t *data, size_t len)
{
    struct ports *ports = &t->rt->ports;
    struct msg *m = ports->wire_named ? msg_new_copy(MSG_REQUEST, data, len) : NULL;
    if (!m)
        return false;

    m->operation = code;
    m->from = h->process->proc.pid;
    m->ref = rt_next_ref(t->rt);

    int err =
        ports->wire_named(ports->remote, t, peer->id, peer->len, EVENTS_NAME, sizeof EVENTS_NAME - 1, &m);
    msg_free(m);
    return err == OK;
}

/* Sends SUBSCRIBE or UNSUBSCRIBE to a peer's hub. If the peer is lost, its subscription disappears, and the
 * next NODE_UP renews it. */
static void send_subscription(struct thread *t, struct hub *h, struct peer *peer, uint16_t code)
{
    struct build b = BUILD_EMPTY;
    build_map(&b, 1);
    build_kbool(&b, "cluster", false);
    if (build_done(&b) == OK && send_to_peer(t, h, peer, code, b.buf->data, b.buf->len))
        peer->subscribed = code == REQ_SUBSCRIBE;
    build_fini(&b);
}

/* Records the exit of a root supervisor. A named one may have run on other nodes before, and they would
 * report its earlier exit again now that the name is free, so they get the new record. */
static void on_root_ended(struct thread *t, struct hub *h, const struct msg *m)
{
    struct read r;
    const uint8_t *record;
    size_t len;
    uint32_t count;
    ended_roots_put(&h->ended_roots, m->data, m->len);

    read_init(&r, m->data, m->len);
    if (read_array(&r, &count) || read_skip(&r, &record, &len))
        return;
    if (!read_field_is_true(record, len, "named") || read_field_is(record, len, "reason", "superseded"))
        return;

    list_each(&h->peers, it)
    {
        (void)send_to_peer(t, h, list_entry(it, struct peer, all), REQ_ROOT_ENDED, record, len);
    }
}

/* Handles an event of this node's core. A missed save goes to every peer, because an operation on any node may
 * have caused it. */
static void on_own_event(struct thread *t, struct hub *h, const struct msg *m)
{
    (void)on_event(t, h, m, (enum event_use)m->ref);
    if (m->ref != EVENT_KEEP || !read_field_is(m->data, m->len, "type", EVENT_SAVE_MISSED))
        return;

    list_each(&h->peers, it)
    {
        (void)send_to_peer(t, h, list_entry(it, struct peer, all), REQ_EVENT, m->data, m->len);
    }
}

/* Ensures that this hub is subscribed to its peers only while there is a cluster-wide subscriber. */
static void update_peers(struct thread *t, struct hub *h)
{
    bool wanted = h->cluster_subscribers > 0;
    list_each(&h->peers, it)
    {
        struct peer *peer = list_entry(it, struct peer, all);
        if (peer->subscribed != wanted)
            send_subscription(t, h, peer, wanted ? REQ_SUBSCRIBE : REQ_UNSUBSCRIBE);
    }
}

static void forget_peer(struct hub *h, uint32_t node, const char *id, size_t len)
{
    list_each_safe(&h->peers, it)
    {
        struct peer *peer = list_entry(it, struct peer, all);
        if (peer->node != node && !(id && peer->len == len && memcmp(peer->id, id, len) == 0))
            continue;
        list_remove(&peer->all);
        mem_free(peer);
    }
}

static void on_node_up(struct thread *t, struct hub *h, const struct msg *m)
{
    const struct node_entry *entry = nodes_get(&t->rt->nodes, (uint32_t)m->ref);
    size_t len = entry ? strlen(entry->id) : 0;
    if (!entry || len >= NODE_ID_MAX)
        return;
    forget_peer(h, (uint32_t)m->ref, entry->id, len);

    struct peer *peer = mem_zalloc(1, sizeof *peer);
    if (!peer)
        return;

    peer->node = (uint32_t)m->ref;
    peer->len = len;
    memcpy(peer->id, entry->id, len);
    list_push_back(&h->peers, &peer->all);

    update_peers(t, h);
}

/* --- subscribers --- */

static struct subscriber *find_subscriber(struct hub *h, struct pid pid)
{
    return smap_get(&h->by_pid, (const char *)&pid, sizeof pid);
}

/* Adds a subscriber to both maps. In by_pid, it replaces any earlier subscription of the same process. */
static int index_subscriber(struct hub *h, struct subscriber *s)
{
    int err = map_put(&h->by_ref, s->ref, s);
    err = err ? err : smap_put(&h->by_pid, (const char *)&s->pid, sizeof s->pid, s);
    if (err)
        map_remove(&h->by_ref, s->ref);
    return err;
}

static void drop_subscriber(struct thread *t, struct hub *h, struct subscriber *s)
{
    process_demonitor(t, &h->process->proc, s->ref);
    list_remove(&s->all);
    map_remove(&h->by_ref, s->ref);
    if (find_subscriber(h, s->pid) == s)
        smap_remove(&h->by_pid, (const char *)&s->pid, sizeof s->pid);

    atomic_fetch_sub_explicit(&t->rt->event_listeners, 1, memory_order_release);
    h->cluster_subscribers -= s->cluster;

    subscriber_delete(s);
    update_peers(t, h);
}

static int read_types(struct subscriber *s, struct read *r)
{
    uint32_t count;
    if (read_array(r, &count) || count > EVENTS_MAX_TYPES)
        return ERR_ARGUMENT;

    for (uint32_t i = 0; i < count; i++) {
        const char *type;
        size_t len;
        if (read_string(r, &type, &len) || memchr(type, 0, len))
            return ERR_ARGUMENT;
        s->types[i] = mem_strndup(type, len);
        if (!s->types[i])
            return ERR_NOMEM;
        s->type_count++;
    }
    return OK;
}

static int read_subscription(struct subscriber *s, const struct msg *m)
{
    struct read r;
    s->cluster = read_field_is_true(m->data, m->len, "cluster");
    if (!read_find(m->data, m->len, "types", &r))
        return OK;

    struct value v;
    if (read_peek(&r, &v) == OK && v.type == TERM_NIL)
        return OK;
    return read_types(s, &r);
}

static int subscribe(struct thread *t, struct hub *h, const struct msg *m, bool counted)
{
    struct subscriber *s = mem_zalloc(1, sizeof *s);
    if (!s)
        return ERR_NOMEM;
    s->pid = m->from;

    struct subscriber *old = find_subscriber(h, m->from);
    int err = read_subscription(s, m);
    if (!err)
        err = process_monitor(t, &h->process->proc, m->from, &s->ref);
    if (!err && (err = index_subscriber(h, s)) != OK)
        process_demonitor(t, &h->process->proc, s->ref);
    if (err) {
        subscriber_delete(s);
        return err;
    }

    if (!counted)
        atomic_fetch_add_explicit(&t->rt->event_listeners, 1, memory_order_release);
    list_push_back(&h->subscribers, &s->all);
    h->cluster_subscribers += s->cluster;

    /* The old subscription is dropped last, so that the subscriptions to the peers do not lapse in
     * between. */
    if (old)
        drop_subscriber(t, h, old);
    update_peers(t, h);
    return OK;
}

/* True if the sender has already incremented rt.event_listeners for this subscription. */
static bool is_counted(const struct thread *t, const struct msg *m)
{
    return nodes_is_self(&t->rt->nodes, m->from.node) && read_field_is_true(m->data, m->len, "counted");
}

static int build_history(struct hub *h, const struct msg *m, struct build *b)
{
    struct subscriber *filter = mem_zalloc(1, sizeof *filter);
    struct read r;
    int64_t since = 0, missed_after;
    if (!filter)
        return ERR_NOMEM;

    int err = read_subscription(filter, m);
    (void)read_find_int(m->data, m->len, "since", &since);
    uint64_t since_ms = since > 0 ? (uint64_t)since : 0;

    if (!err && read_find_int(m->data, m->len, "missed_after", &missed_after))
        history_build_missed_saves(&h->history, b, missed_after < 0 ? UINT64_MAX : (uint64_t)missed_after);
    else if (!err && read_find(m->data, m->len, "counts", &r))
        history_build_counts(&h->history, b, since_ms);
    else if (!err)
        history_build(&h->history, b, since_ms, matches, filter);

    subscriber_delete(filter);
    return err;
}

static void build_ended_roots(struct hub *h, const struct msg *m, struct build *b)
{
    const char *path;
    size_t len;
    struct read r;
    read_init(&r, m->data, m->len);
    if (read_string(&r, &path, &len) == OK)
        ended_roots_build_spec(&h->ended_roots, b, path, len);
    else
        ended_roots_build(&h->ended_roots, b);
}

/* The reply is nil if the request builds no value. */
static void on_request(struct thread *t, struct hub *h, const struct msg *m)
{
    struct pid self = h->process->proc.pid;
    struct build b = BUILD_EMPTY;
    int err = OK;
    if (m->operation == REQ_SUBSCRIBE) {
        bool counted = is_counted(t, m);
        err = subscribe(t, h, m, counted);
        if (err && counted)
            atomic_fetch_sub_explicit(&t->rt->event_listeners, 1, memory_order_release);
    } else if (m->operation == REQ_UNSUBSCRIBE) {
        struct subscriber *s = find_subscriber(h, m->from);
        if (s)
            drop_subscriber(t, h, s);
    } else if (m->operation == REQ_EVENT && read_field_is(m->data, m->len, "type", EVENT_SAVE_MISSED)) {
        err = on_event(t, h, m, EVENT_KEEP);
    } else if (m->operation == REQ_EVENT) {
        /* As in supervisor/info_events.c, the history has only the events of the affected children. */
        bool is_repeated = read_field_is(m->data, m->len, "type", "node_failure_detected");
        err = on_event(t, h, m, is_repeated ? EVENT_PUBLISH : EVENT_PUBLISH_AND_STORE);
    } else if (m->operation == REQ_HISTORY) {
        err = build_history(h, m, &b);
    } else if (m->operation == REQ_ENDED_ROOTS) {
        build_ended_roots(h, m, &b);
    } else if (m->operation == REQ_ROOT_ENDED) {
        ended_roots_remove_earlier(&h->ended_roots, m->data, m->len);
    } else {
        err = ERR_ARGUMENT;
    }

    if (err) /* a request that fails has built nothing */
        proc_send_error(t, self, m->from, m->ref, err, NULL);
    else
        proc_send_built_reply(t, self, m->from, m->ref, &b);
}

static void on_down(struct thread *t, struct hub *h, const struct msg *m)
{
    struct subscriber *s = map_get(&h->by_ref, m->ref);
    if (s)
        drop_subscriber(t, h, s);
}

/* --- the process --- */

static void handle(struct thread *t, struct system_process *n, struct msg *m)
{
    struct hub *h = n->data;
    h->process = n;

    if (m->kind == MSG_NOTICE && m->operation == REQ_EVENT)
        on_own_event(t, h, m);
    else if (m->kind == MSG_NOTICE && m->operation == REQ_ROOT_ENDED)
        on_root_ended(t, h, m);
    else if (m->kind == MSG_NOTICE && m->operation == REQ_NODE_UP)
        on_node_up(t, h, m);
    else if (m->kind == MSG_REQUEST)
        on_request(t, h, m);
    else if (m->kind == MSG_SEND && !nodes_is_self(&t->rt->nodes, m->from.node))
        on_peer_event(t, h, m);
    else if (m->kind == MSG_DOWN)
        on_down(t, h, m);
    else if (m->kind == MSG_NODE_LOST)
        forget_peer(h, (uint32_t)m->ref, NULL, 0);
    else if (m->kind == MSG_STOP) {
        calls_add(&n->proc.calls, m);
        m = NULL;
        system_process_finish(t, n, t->rt->reasons[REASON_SHUTDOWN]);
    }

    msg_free(m);
}

static void end(struct thread *t, struct system_process *n)
{
    struct hub *h = n->data;
    struct list *node;
    (void)t;

    while ((node = list_pop_front(&h->subscribers)) != NULL)
        subscriber_delete(list_entry(node, struct subscriber, all));
    smap_fini(&h->by_pid);
    map_fini(&h->by_ref);

    history_fini(&h->history);
    ended_roots_fini(&h->ended_roots);

    while ((node = list_pop_front(&h->peers)) != NULL)
        mem_free(list_entry(node, struct peer, all));
    mem_free(h);
}

static const struct system_process_ops hub_ops = {.name = EVENTS_NAME, .handle = handle, .end = end};

int events_start(struct thread *t)
{
    struct hub *h = mem_zalloc(1, sizeof *h);
    if (!h)
        return ERR_NOMEM;

    list_init(&h->subscribers);
    list_init(&h->peers);
    smap_init(&h->by_pid);
    map_init(&h->by_ref);
    history_init(&h->history);
    ended_roots_init(&h->ended_roots);

    int err = system_process_new(t, &hub_ops, h, RANK_ESSENTIAL, NULL, &t->rt->events, NULL, NULL);
    if (err) {
        mem_free(h);
        return err;
    }

    struct pid owner;
    return names_register(&t->rt->names, &t->rt->table, EVENTS_NAME, sizeof EVENTS_NAME - 1, t->rt->events,
                          &owner);
}

void events_stop(struct thread *t)
{
    struct blob *reason = t->rt->reasons[REASON_SHUTDOWN];
    proc_send_signal(t, MSG_STOP, PID_NONE, t->rt->events, 0, reason);
}
