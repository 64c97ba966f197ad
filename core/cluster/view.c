#include "cluster/view.h"

#include <string.h>
#include "base/alloc.h"
#include "base/err.h"
#include "cluster/envelope.h"

/* When REQ_SELECT_NODE (supervisor/choice.h) chooses this host, the new process counts towards the host's
 * load even before it exists. If the process never starts, the choice stops counting after this time. A
 * choice of another node counts until that node's next heartbeat. */
#define OWN_CHOICE_MS 500u

void view_init(struct view *v, struct rt *rt, const struct membership *m)
{
    *v = (struct view){.rt = rt, .membership = m, .started_ms = env_now_ms(rt->env)};
}

void view_fini(struct view *v)
{
    mem_free(v->attributes);
}

/* --- this host --- */

int view_set_self(struct view *v, const uint8_t *attributes, size_t len, uint64_t incarnation)
{
    mem_free(v->attributes);
    v->attributes = len ? mem_alloc(len) : NULL;
    v->attributes_len = v->attributes ? len : 0;
    v->incarnation = incarnation;
    if (v->attributes)
        memcpy(v->attributes, attributes, len);

    /* relaxed: see table_capacity. */
    atomic_store_explicit(&v->rt->table.capacity, selector_capacity_in(v->attributes, len),
                          memory_order_relaxed);
    return len && !v->attributes ? ERR_NOMEM : 0;
}

void view_set_draining(struct view *v, bool draining)
{
    /* relaxed: a concurrent reader may see either value. */
    atomic_store_explicit(&v->draining, draining, memory_order_relaxed);
}

bool view_is_draining(const struct view *v)
{
    return atomic_load_explicit(&((struct view *)(uintptr_t)v)->draining, memory_order_relaxed);
}

static uint32_t own_processes(const struct view *v)
{
    return atomic_load_explicit(&v->rt->table.count, memory_order_relaxed);
}

/* Returns the estimate of this host's load that selectors see. The load is the sum of the weights of the
 * host's children. */
static int64_t own_load(const struct view *v)
{
    return env_now_ms(v->rt->env) < v->expected_until_ms ? v->expected_load : table_weights(&v->rt->table);
}

struct node_stats view_own_stats(const struct view *v)
{
    return (struct node_stats){
        .processes = own_processes(v),
        .load = table_weights(&v->rt->table),
        .uptime_ms = env_now_ms(v->rt->env) - v->started_ms,
        .returns = v->membership->returns,
        .draining = v->leaving || view_is_draining(v),
    };
}

/* --- candidates --- */

/* True if the node was connected earlier, but is neither up nor suspect now. A node that went down still
 * counts as lost during the first exchange of its next session. */
static bool is_lost(const struct node *n)
{
    if (!n->incarnation || !n->index || n->gone || node_is_met(n))
        return false;
    return !n->peer || n->lost_incarnation;
}

/* Returns the number of children for which REQ_SELECT_NODE recently chose this host, and which have not
 * started yet. `processes` is the host's current number of processes. */
static uint32_t own_pending_starts(const struct view *v, uint32_t processes)
{
    if (v->promised <= processes || env_now_ms(v->rt->env) >= v->promised_until_ms)
        return 0;
    return v->promised - processes;
}

static struct candidate own_candidate(const struct view *v)
{
    uint32_t processes = own_processes(v);
    return (struct candidate){
        .id = nodes_self_id(&v->rt->nodes),
        .local = true,
        .connected = true,
        .draining = view_is_draining(v),
        .process_count = processes,
        .placed_since = own_pending_starts(v, processes),
        .load = own_load(v),
        .attributes = v->attributes,
        .attributes_len = v->attributes_len,
    };
}

static struct candidate candidate_of(const struct node *n)
{
    return (struct candidate){
        .node = n->index,
        .id = n->id,
        .connected = n->status == NODE_UP,
        .draining = n->stats.draining,
        .process_count = (uint32_t)n->stats.processes,
        .placed_since = n->placed_since,
        .load = n->stats.load,
        .is_before_weights = n->version < WEIGHT_VERSION,
        .down = !node_is_met(n),
        .attributes = n->attributes,
        .attributes_len = n->attributes_len,
    };
}

size_t view_candidates(const struct view *v, struct candidate *out, size_t cap)
{
    const struct membership *m = v->membership;
    size_t count = 1;
    if (cap > 0)
        out[0] = own_candidate(v);

    /* The current members come first, and then the lost nodes. Candidates beyond `cap` are only counted. */
    for (int lost = 0; lost < 2; lost++)
        for (uint32_t i = 0; i < m->count; i++)
            if ((lost ? is_lost(m->nodes[i]) : node_is_met(m->nodes[i])) && count++ < cap)
                out[count - 1] = candidate_of(m->nodes[i]);
    return count;
}

static void count_own_choice(struct view *v)
{
    uint32_t processes = own_processes(v), pending = own_pending_starts(v, processes);
    if (pending == 0)
        v->promised_until_ms = env_now_ms(v->rt->env) + OWN_CHOICE_MS;
    v->promised = processes + pending + 1;
}

void view_count_placed(struct view *v, uint32_t node)
{
    if (node == 0)
        count_own_choice(v);
    for (uint32_t i = 0; i < v->membership->count; i++)
        if (node && v->membership->nodes[i]->index == node)
            v->membership->nodes[i]->placed_since++;
}

/* Returns `load` plus `change`, which is the weight of a child that arrives (positive) or leaves (negative).
 * If an arriving child would raise the load above `capacity`, returns `load` unchanged, because the node will
 * probably decline the child. */
static int64_t changed_load(int64_t load, int64_t change, int64_t capacity)
{
    if (change > 0 && load + change > capacity)
        return load;
    return load + change > 0 ? load + change : 0;
}

void view_count_weight(struct view *v, uint32_t node, int64_t change)
{
    if (node == 0) {
        uint64_t now_ms = env_now_ms(v->rt->env);
        v->expected_load = changed_load(own_load(v), change, table_capacity(&v->rt->table));
        if (now_ms >= v->expected_until_ms)
            v->expected_until_ms = now_ms + OWN_CHOICE_MS;
        return;
    }

    for (uint32_t i = 0; i < v->membership->count; i++) {
        struct node *n = v->membership->nodes[i];
        if (n->index == node)
            n->stats.load =
                changed_load(n->stats.load, change, selector_capacity_in(n->attributes, n->attributes_len));
    }
}

/* --- records --- */

void view_build_self(const struct view *v, struct build *b, const struct transport *transport)
{
    struct node_record r = {
        .id = nodes_self_id(&v->rt->nodes),
        .status = view_is_draining(v) ? "draining" : "up",
        .processes = own_processes(v),
        .load = own_load(v),
        .uptime_ms = env_now_ms(v->rt->env) - v->started_ms,
        .last_heartbeat_at = rt_wall_ms(v->rt),
        .incarnation = v->incarnation,
        .refused = transport ? transport->turned_away : 0,
        .is_self = true,
        .attributes = v->attributes,
        .attributes_len = v->attributes_len,
    };
    node_record_build(&r, b);
}

static void build_peer(const struct view *v, struct build *b, const struct node *n)
{
    node_build(n, b, env_now_ms(v->rt->env), rt_wall_ms(v->rt));
}

void view_build(const struct view *v, struct build *b, const struct transport *transport)
{
    const struct membership *m = v->membership;
    uint32_t count = 1;
    for (uint32_t i = 0; i < m->count; i++)
        count += node_is_met(m->nodes[i]);

    build_array(b, count);
    view_build_self(v, b, transport);
    for (uint32_t i = 0; i < m->count; i++)
        if (node_is_met(m->nodes[i]))
            build_peer(v, b, m->nodes[i]);
}

bool view_build_node(const struct view *v, struct build *b, const char *id)
{
    if (strcmp(id, nodes_self_id(&v->rt->nodes)) == 0) {
        view_build_self(v, b, NULL);
        return true;
    }

    const struct node *n = membership_find(v->membership, id, strlen(id));
    if (n && node_is_met(n))
        build_peer(v, b, n);
    return n && node_is_met(n);
}
