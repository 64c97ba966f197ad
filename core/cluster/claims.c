#include "cluster/claims.h"

#include "base/assert.h"
#include "base/err.h"

void claims_init(struct claims *t, struct rt *rt)
{
    t->rt = rt;
    smap_init(&t->names);
    t->by_pid = (struct pid_map){0};
}

void claims_fini(struct claims *t)
{
    uint32_t it = 0;
    const char *name;
    void *value;
    while (smap_next(&t->names, &it, &name, &value)) {
        struct claim_entry *e = value;
        while (e) {
            struct claim_entry *rival = e->rival;
            mem_free(e);
            e = rival;
        }
    }
    smap_fini(&t->names);
    pid_map_fini(&t->by_pid);
}

/* --- copies --- */

size_t claim_room(const struct claim *c)
{
    return c->name_len + c->place.path_len + c->place.epoch_len;
}

static const char *keep(char **at, const char *s, size_t len)
{
    char *copy = *at;
    if (!s)
        return NULL;
    memcpy(copy, s, len);
    *at += len;
    return copy;
}

void claim_copy(struct claim *to, const struct claim *from, char *texts)
{
    *to = *from;
    to->name = keep(&texts, from->name, from->name_len);
    to->place.path = keep(&texts, from->place.path, from->place.path_len);
    to->place.epoch = keep(&texts, from->place.epoch, from->place.epoch_len);
}

/* --- conflicts --- */

bool claims_is_alive(const struct claims *t, struct pid pid)
{
    return !nodes_is_self(&t->rt->nodes, pid.node) || table_find(&t->rt->table, pid);
}

static const char *node_of(const struct claims *t, struct pid pid)
{
    return nodes_get(&t->rt->nodes, nodes_resolve(&t->rt->nodes, pid.node))->id;
}

int claims_compare_owners(const struct claims *t, struct pid a, struct pid b)
{
    int order = strcmp(node_of(t, a), node_of(t, b));
    order = order ? order : (a.slot > b.slot) - (a.slot < b.slot);
    return order ? order : (a.gen > b.gen) - (a.gen < b.gen);
}

/* True when both are placements of one path and a's is the newer one; of equal epochs, the one on the lower node.
 * Placements are decided by the same rule. */
static bool replaces(const struct claims *t, const struct claim *a, const struct claim *b)
{
    const struct place_key *x = &a->place, *y = &b->place;
    if (!x->path || !y->path || x->path_len != y->path_len || memcmp(x->path, y->path, x->path_len) != 0)
        return false;
    int order = epoch_compare(x->epoch, x->epoch_len, y->epoch, y->epoch_len);
    return order ? order > 0 : claims_compare_owners(t, a->pid, b->pid) < 0;
}

/* True when its owner is alive, and no living one replaces it. */
static bool stands(const struct claims *t, const struct claim_entry *first, const struct claim_entry *e)
{
    if (!claims_is_alive(t, e->claim.pid))
        return false;
    for (const struct claim_entry *other = first; other; other = other->rival)
        if (other != e && claims_is_alive(t, other->claim.pid) && replaces(t, &other->claim, &e->claim))
            return false;
    return true;
}

static bool is_better(const struct claims *t, const struct claim *a, const struct claim *b)
{
    if (a->number != b->number)
        return a->number > b->number;
    return claims_compare_owners(t, a->pid, b->pid) < 0;
}

/* Claims of one path are compared first, and only their winners by number. Else, of three claims, each could win over
 * the next. */
static struct claim_entry *winner_of(const struct claims *t, struct claim_entry *first)
{
    struct claim_entry *best = NULL;
    for (struct claim_entry *e = first; e; e = e->rival)
        if (stands(t, first, e) && (!best || is_better(t, &e->claim, &best->claim)))
            best = e;
    return best ? best : first;
}

static void unlink_rival(struct claim_entry **first, struct claim_entry *e)
{
    while (*first != e)
        first = &(*first)->rival;
    *first = e->rival;
    e->rival = NULL;
}

/* Puts the winner at the head of a changed list. */
static void elect(struct claims *t, struct claim_entry *first)
{
    struct claim_entry *winner = winner_of(t, first);
    if (winner != first) {
        unlink_rival(&first, winner);
        winner->rival = first;
    }
    /* replaces an entry: needs no memory */
    ASSERT(!smap_put(&t->names, winner->claim.name, winner->claim.name_len, winner));
}

/* --- the table --- */

void claims_detach(struct claims *t, struct claim_entry *e)
{
    struct claim_entry *first = claims_winner(t, e->claim.name, e->claim.name_len);
    pid_map_remove(&t->by_pid, &e->by_pid);
    unlink_rival(&first, e);
    if (first)
        elect(t, first);
    else
        smap_remove(&t->names, e->claim.name, e->claim.name_len);
}

static int attach(struct claims *t, struct claim_entry *e)
{
    const struct claim *c = &e->claim;
    struct claim_entry *first = claims_winner(t, c->name, c->name_len);
    if (!first && smap_put(&t->names, c->name, c->name_len, e))
        return ERR_NOMEM;
    pid_map_add(&t->by_pid, &e->by_pid, c->pid, 0);
    e->rival = first;
    elect(t, e);
    return 0;
}

int claims_put(struct claims *t, const struct claim *c)
{
    struct claim_entry *before = claims_find(t, c->name, c->name_len, c->pid);
    struct claim_entry *e = mem_zalloc(1, sizeof *e + claim_room(c));
    if (!e)
        return ERR_NOMEM;
    claim_copy(&e->claim, c, e->texts);
    if (attach(t, e)) {
        mem_free(e);
        return ERR_NOMEM;
    }
    if (before)
        claims_remove(t, before);
    return 0;
}

struct claim_entry *claims_winner(const struct claims *t, const char *name, size_t len)
{
    return smap_get(&t->names, name, len);
}

struct claim_entry *claims_find(const struct claims *t, const char *name, size_t len, struct pid pid)
{
    struct claim_entry *e = claims_winner(t, name, len);
    while (e && !pid_eq(e->claim.pid, pid))
        e = e->rival;
    return e;
}

struct claim_entry *claims_of_pid(const struct claims *t, struct pid pid)
{
    struct pid_node *n = pid_map_find(&t->by_pid, pid, 0);
    return n ? container_of(n, struct claim_entry, by_pid) : NULL;
}

struct claim_entry *claims_own_loser(const struct claims *t, const char *name, size_t len)
{
    const struct claim_entry *winner = claims_winner(t, name, len);
    for (struct claim_entry *e = winner ? winner->rival : NULL; e; e = e->rival)
        if (nodes_is_self(&t->rt->nodes, e->claim.pid.node) && claims_is_alive(t, e->claim.pid))
            return e;
    return NULL;
}
