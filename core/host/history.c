#include "host/history.h"

#include <string.h>
#include "base/alloc.h"
#include "base/ascii.h"
#include "proc/request.h"
#include "term/read.h"

#define FIRST_CAP 64u

enum node_change { NODE_JOINED, NODE_LEFT, NODE_LOST };

struct history_event {
    struct event event;
    /* The next three fields are set only in history.nodes. */
    const char *node_id; /* points into `bytes` */
    size_t node_id_len;
    enum node_change change;
    uint8_t bytes[];
};

void event_build(struct build *b, const struct event *event)
{
    struct read r;
    uint32_t count;
    read_init(&r, event->data, event->len);
    if (read_map(&r, &count)) {
        build_nil(b);
        return;
    }

    build_map(b, count + 2);
    build_kint(b, "timestamp", (int64_t)event->at_ms);
    build_kint(b, "seq", (int64_t)event->seq);
    build_raw(b, r.at, (size_t)(r.end - r.at));
}

void history_init(struct history *h)
{
    memset(h, 0, sizeof *h);
    h->children.most = HISTORY_CHILDREN;
    h->others.most = HISTORY_OTHERS;
    h->nodes.most = HISTORY_NODES;
    h->missed_saves.most = HISTORY_MISSED_SAVES;
}

static struct history_event *nth(const struct history_ring *r, uint32_t n)
{
    return r->events[(r->first + n) % r->cap];
}

static void drop(struct history_ring *r, uint32_t n)
{
    struct history_event *e = nth(r, n);
    /* The older events move up to close the gap, so dropping the oldest event moves nothing. */
    for (; n > 0; n--)
        r->events[(r->first + n) % r->cap] = nth(r, n - 1);

    r->bytes -= e->event.len;
    r->first = (r->first + 1) % r->cap;
    r->count--;
    mem_free(e);
}

static void ring_fini(struct history_ring *r)
{
    while (r->count > 0)
        drop(r, 0);
    mem_free(r->events);
}

void history_fini(struct history *h)
{
    ring_fini(&h->children);
    ring_fini(&h->others);
    ring_fini(&h->nodes);
    ring_fini(&h->missed_saves);
}

static bool grow(struct history_ring *r)
{
    uint32_t cap = r->cap ? r->cap * 2 : FIRST_CAP;
    struct history_event **events = mem_alloc(cap * sizeof *events);
    if (!events)
        return false;

    for (uint32_t i = 0; i < r->count; i++)
        events[i] = nth(r, i);
    mem_free(r->events);

    r->events = events;
    r->cap = cap;
    r->first = 0;
    return true;
}

static void read_node_change(struct history_event *e)
{
    size_t len = e->event.len;
    if (!read_find_string(e->bytes, len, "node_id", &e->node_id, &e->node_id_len)) {
        e->node_id = "";
        e->node_id_len = 0;
    }

    if (read_field_is(e->bytes, len, "type", "node_up"))
        e->change = NODE_JOINED;
    else
        e->change = read_field_is(e->bytes, len, "reason", "goodbye") ? NODE_LEFT : NODE_LOST;
}

/* Returns the position of the event that undoes event `n`, or 0. A return undoes a node_down. A graceful leave
 * undoes a join, unless a node was lost in between: the leave then decides whether that node has been replaced
 * (lua/dozor/inspect/losses.lua). */
static uint32_t find_undoing(const struct history_ring *r, uint32_t n)
{
    const struct history_event *e = nth(r, n);
    for (uint32_t i = n + 1; i < r->count; i++) {
        const struct history_event *later = nth(r, i);
        if (e->change == NODE_JOINED && later->change == NODE_LOST)
            return 0;
        if (later->node_id_len == e->node_id_len && memcmp(later->node_id, e->node_id, e->node_id_len) == 0)
            return (e->change == NODE_JOINED) != (later->change == NODE_JOINED) ? i : 0;
    }
    return 0;
}

/* Drops the oldest two events that cancel out, so that nodes that come and go do not evict a loss. */
static void drop_undone(struct history_ring *r)
{
    for (uint32_t i = 0; i < r->count; i++) {
        uint32_t undoing = find_undoing(r, i);
        if (undoing) {
            drop(r, undoing);
            drop(r, i);
            return;
        }
    }
}

bool event_is_view_of_a_node(const char *type, size_t len)
{
    return ascii_equals(type, len, "node_up") || ascii_equals(type, len, "node_down");
}

static bool is_of_a_child(const char *type, size_t len)
{
    return (len > 6 && memcmp(type, "child_", 6) == 0) || (len > 8 && memcmp(type, "process_", 8) == 0);
}

static struct history_slot *slot_at(struct history *h, uint64_t ms)
{
    struct history_slot *slot = &h->slots[ms / HISTORY_SLOT_MS % HISTORY_SLOTS];
    uint64_t at_ms = ms - ms % HISTORY_SLOT_MS;
    if (slot->at_ms != at_ms)
        *slot = (struct history_slot){.at_ms = at_ms};
    return slot;
}

void history_add(struct history *h, const char *type, size_t type_len, const struct event *event)
{
    struct history_ring *r = is_of_a_child(type, type_len) ? &h->children : &h->others;
    if (event_is_view_of_a_node(type, type_len))
        r = &h->nodes;
    if (ascii_equals(type, type_len, EVENT_SAVE_MISSED)) {
        r = &h->missed_saves;
        h->missed_count++;
    }

    if (ascii_equals(type, type_len, "child_restarted"))
        slot_at(h, event->at_ms)->restarts++;
    if (ascii_equals(type, type_len, "child_migrated"))
        slot_at(h, event->at_ms)->moves++;

    /* Make room for the event. */
    if (r == &h->nodes && r->count >= r->most)
        drop_undone(r);
    while (r->count > 0 && (r->count >= r->most || r->bytes + event->len > HISTORY_BYTES))
        drop(r, 0);
    if (r->count == r->cap && !grow(r))
        return;

    struct history_event *e = mem_alloc(sizeof *e + event->len);
    if (!e)
        return;

    e->event = *event;
    e->event.data = e->bytes;
    memcpy(e->bytes, event->data, event->len);
    if (r == &h->nodes)
        read_node_change(e);

    r->events[(r->first + r->count++) % r->cap] = e;
    r->bytes += event->len;
}

static bool is_wanted(const struct history_event *e, uint64_t since_ms,
                      bool (*matches)(const void *ctx, const char *type, size_t len), const void *ctx)
{
    const char *type;
    size_t len;
    return e->event.at_ms >= since_ms &&
           (!matches ||
            (read_find_string(e->bytes, e->event.len, "type", &type, &len) && matches(ctx, type, len)));
}

void history_build(const struct history *h, struct build *b, uint64_t since_ms,
                   bool (*matches)(const void *ctx, const char *type, size_t len), const void *ctx)
{
    const struct history_ring *rings[] = {&h->nodes, &h->others, &h->children};
    uint32_t count = 0;
    for (unsigned k = 0; k < 3; k++)
        for (uint32_t i = 0; i < rings[k]->count; i++)
            count += is_wanted(nth(rings[k], i), since_ms, matches, ctx);

    build_array(b, count);
    for (unsigned k = 0; k < 3; k++)
        for (uint32_t i = 0; i < rings[k]->count; i++) {
            const struct history_event *e = nth(rings[k], i);
            if (is_wanted(e, since_ms, matches, ctx))
                event_build(b, &e->event);
        }
}

void history_build_missed_saves(const struct history *h, struct build *b, uint64_t after)
{
    const struct history_ring *r = &h->missed_saves;
    uint64_t wanted = after < h->missed_count ? h->missed_count - after : 0;
    uint32_t count = wanted < r->count ? (uint32_t)wanted : r->count;

    build_map(b, 2);
    build_kint(b, "count", (int64_t)h->missed_count);
    build_key(b, "list");
    build_array(b, count);
    for (uint32_t i = r->count - count; i < r->count; i++)
        event_build(b, &nth(r, i)->event);
}

static bool has_counts(const struct history_slot *slot, uint64_t since_ms)
{
    return slot->at_ms >= since_ms && (slot->restarts > 0 || slot->moves > 0);
}

void history_build_counts(const struct history *h, struct build *b, uint64_t since_ms)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < HISTORY_SLOTS; i++)
        count += has_counts(&h->slots[i], since_ms);

    build_array(b, count);
    for (const struct history_slot *slot = h->slots; slot < h->slots + HISTORY_SLOTS; slot++) {
        if (!has_counts(slot, since_ms))
            continue;

        build_map(b, 3);
        build_kint(b, "at", (int64_t)slot->at_ms);
        build_kint(b, "restarts", slot->restarts);
        build_kint(b, "moves", slot->moves);
    }
}
