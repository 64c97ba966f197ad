#include "cluster/placement.h"

#include <string.h>
#include "base/alloc.h"
#include "base/assert.h"
#include "base/buf.h"
#include "base/err.h"
#include "proc/table.h"

/* The size of one number in an epoch. */
#define EPOCH_NUMBER_BYTES 8
/* The value of `supervisor_node` for a supervisor on this node. */
#define THIS_NODE 0u

/* One running instance of a supervisor or child. */
struct copy {
    struct copy *next; /* the next copy at the same place */
    struct place *place;
    struct pid pid;
    uint32_t supervisor_node;
    bool tentative; /* the copy is a named root that has not registered its name yet */
    bool has_token; /* the copy is a root that a shared supervisor started with a fencing token */
    uint32_t epoch_len;
    char epoch[];
};

/* One path in the tree. A place is removed when it has neither copies nor children. The exception is the
 * place of a named root, which stays so that `highest` is remembered. */
struct place {
    struct place *parent;
    struct list siblings; /* linked into parent->children */
    struct list children;
    struct copy *copies; /* if a pid has several copies, by_pid points to the latest */
    uint64_t highest;    /* roots only: the highest known first number of an epoch */
    uint32_t len;
    char path[];
};

void placement_init(struct placement *p, const struct placement_ports *ports)
{
    *p = (struct placement){.ports = *ports, .sweep_at = PLACEMENT_SWEEP_MIN};
    pthread_mutex_init(&p->lock, NULL);
    smap_init(&p->by_path);
    map_init(&p->by_pid);
}

void placement_fini(struct placement *p)
{
    uint32_t it = 0;
    const char *key;
    void *value;
    while (smap_next(&p->by_path, &it, &key, &value)) {
        struct place *place = value;
        while (place->copies) {
            struct copy *c = place->copies;
            place->copies = c->next;
            mem_free(c);
        }
        mem_free(place);
    }

    smap_fini(&p->by_path);
    map_fini(&p->by_pid);
    pthread_mutex_destroy(&p->lock);
}

/* --- keys --- */

/* Returns the first number of the epoch, which belongs to the root supervisor. */
static uint64_t root_number(const char *epoch)
{
    uint64_t number = 0;
    for (int i = 0; i < EPOCH_NUMBER_BYTES; i++)
        number = number << 8 | (uint8_t)epoch[i];
    return number;
}

/* Returns the number of segments in the path, or 0 if the path begins or ends with '/', or contains "//". */
static size_t count_segments(const char *path, size_t len)
{
    size_t segments = 1;
    for (const char *at = path, *end = path + len; (at = memchr(at, '/', (size_t)(end - at))); at++) {
        if (at == path || at + 1 == end || at[1] == '/')
            return 0;
        segments++;
    }
    return segments;
}

int placement_check_key(const struct place_key *key)
{
    if (!key->path || !key->epoch || key->path_len == 0 || key->path_len > PLACEMENT_PATH_MAX)
        return ERR_FORMAT;

    size_t segments = count_segments(key->path, key->path_len);
    if (segments == 0 || segments > PLACEMENT_DEPTH_MAX || key->epoch_len != segments * EPOCH_NUMBER_BYTES)
        return ERR_FORMAT;

    /* Real root numbers never get this high, and accepting one could make the next number overflow. */
    if (root_number(key->epoch) > INT64_MAX)
        return ERR_FORMAT;
    return memchr(key->path, 0, key->path_len) ? ERR_FORMAT : 0;
}

int epoch_compare(const char *a, size_t a_len, const char *b, size_t b_len)
{
    size_t common = a_len < b_len ? a_len : b_len;
    return memcmp(a, b, common); /* big-endian numbers of equal size sort like their bytes */
}

static int compare_to_key(const struct copy *c, const struct place_key *key)
{
    return epoch_compare(c->epoch, c->epoch_len, key->epoch, key->epoch_len);
}

static bool is_root(const struct place_key *key)
{
    return !memchr(key->path, '/', key->path_len);
}

/* The id of a root supervisor without a name contains a node id, and therefore an '@'. */
static bool is_unnamed(const char *root, size_t len)
{
    return memchr(root, '@', len) != NULL;
}

/* Returns the length of the parent's path, or 0 for a root. */
static size_t parent_len(const char *path, size_t len)
{
    const char *slash = memrchr(path, '/', len);
    return slash ? (size_t)(slash - path) : 0;
}

static bool is_alive(const struct placement *p, const struct copy *c)
{
    return p->ports.alive(p->ports.ctx, c->pid);
}

/* --- the tree; the caller must hold the lock --- */

/* Returns the latest copy of the process, or NULL. */
static struct copy *copy_of(const struct placement *p, struct pid pid)
{
    return map_get(&p->by_pid, table_key(pid));
}

static struct place *place_new(struct placement *p, struct place *parent, const char *path, size_t len)
{
    struct place *place = mem_zalloc(1, sizeof *place + len + 1);
    if (!place)
        return NULL;

    memcpy(place->path, path, len);
    place->len = (uint32_t)len;
    place->parent = parent;
    list_init(&place->siblings);
    list_init(&place->children);

    if (smap_put(&p->by_path, path, len, place)) {
        mem_free(place);
        return NULL;
    }
    if (parent)
        list_push_back(&parent->children, &place->siblings);
    return place;
}

/* True if the place must be kept even when it is empty. A named root may be started again, so its highest
 * epoch number must be remembered. An unnamed root needs no such record, because its id is never reused. */
static bool is_remembered(const struct place *place)
{
    return place->highest && !is_unnamed(place->path, place->len);
}

/* Removes the place if it is empty, then each ancestor that has become empty. */
static void prune(struct placement *p, struct place *place)
{
    while (place && !place->copies && list_empty(&place->children) && !is_remembered(place)) {
        struct place *parent = place->parent;
        list_remove(&place->siblings);
        smap_remove(&p->by_path, place->path, place->len);
        mem_free(place);
        place = parent;
    }
}

/* Finds or creates the place and its ancestors. Returns NULL when out of memory. placement_check_key limits
 * the depth of the recursion. */
static struct place *find_or_create(struct placement *p, const char *path, size_t len)
{
    struct place *place = smap_get(&p->by_path, path, len);
    if (place)
        return place;

    struct place *parent = NULL;
    size_t parent_path_len = parent_len(path, len);
    if (parent_path_len > 0) {
        parent = find_or_create(p, path, parent_path_len);
        if (!parent)
            return NULL;
    }

    place = place_new(p, parent, path, len);
    if (!place)
        prune(p, parent); /* the ancestors may have been created only for this place */
    return place;
}

/* Removes the copies whose process has exited. The table is not notified of exits, so a dead copy stays until
 * the next sweep or the next copy at its path. Every search therefore has to skip dead copies. */
static void drop_dead(struct placement *p, struct place *place)
{
    struct copy **link = &place->copies;
    while (*link) {
        struct copy *c = *link;
        if (is_alive(p, c)) {
            link = &c->next;
            continue;
        }

        *link = c->next;
        if (copy_of(p, c->pid) == c) /* by_pid may point to a later copy of the same process */
            map_remove(&p->by_pid, table_key(c->pid));
        mem_free(c);
        p->copies--;
    }
}

/* Removes all dead copies, and the places that are empty without them. */
static void sweep(struct placement *p)
{
    uint32_t it = 0;
    const char *key;
    void *value;
    while (smap_next(&p->by_path, &it, &key, &value))
        drop_dead(p, value);

    /* The table lists parents before their children. A parent that still has children is skipped at first,
     * and prune removes it later together with its last child. */
    it = 0;
    while (smap_next(&p->by_path, &it, &key, &value))
        prune(p, value);

    /* The next sweep waits until the table has doubled, so the average cost for each copy is constant. */
    p->sweep_at = p->copies * 2 > PLACEMENT_SWEEP_MIN ? p->copies * 2 : PLACEMENT_SWEEP_MIN;
}

/* Raises `highest` in the root of `place` to the first number of the key's epoch, unless it is already
 * higher. */
static void raise_highest(struct place *place, const struct place_key *key)
{
    while (place->parent)
        place = place->parent;

    uint64_t number = root_number(key->epoch);
    if (number > place->highest)
        place->highest = number;
}

static size_t root_len(const char *path, size_t len)
{
    const char *slash = memchr(path, '/', len);
    return slash ? (size_t)(slash - path) : len;
}

/* Records the first number of the key's epoch for the key's root, so that placement_next_root returns a
 * higher number. No copy is added. */
static int record_remote(struct placement *p, const struct place_key *key)
{
    /* An unnamed root never starts again, so its number is not needed. */
    size_t len = root_len(key->path, key->path_len);
    if (is_unnamed(key->path, len))
        return 0;

    struct place *root = find_or_create(p, key->path, len);
    if (!root)
        return ERR_NOMEM;
    raise_highest(root, key);
    return 0;
}

/* --- older copies --- */

enum node_filter { ANY_OTHER_NODE, LOST_NODE };

static bool has_supervisor_on(const struct placement *p, const struct copy *c, enum node_filter filter)
{
    if (c->supervisor_node == THIS_NODE)
        return false;
    return filter == ANY_OTHER_NODE || p->ports.lost(p->ports.ctx, c->supervisor_node);
}

/* True if the supervisor of the copy, or of one of its ancestors on this node, is on a node that
 * matches the filter. */
static bool is_supervised_from(const struct placement *p, const struct copy *c, enum node_filter filter)
{
    if (has_supervisor_on(p, c, filter))
        return true;

    for (const struct place *above = c->place->parent; above; above = above->parent) {
        for (const struct copy *other = above->copies; other; other = other->next) {
            /* A path may have several copies. The ancestor of `c` is the copy whose epoch is a prefix of the
             * epoch of `c`. */
            bool is_ancestor = epoch_compare(other->epoch, other->epoch_len, c->epoch, c->epoch_len) == 0;
            if (is_ancestor && has_supervisor_on(p, other, filter))
                return true;
        }
    }
    return false;
}

static bool is_orphan(const struct placement *p, const struct copy *c)
{
    return is_supervised_from(p, c, LOST_NODE);
}

/* True if the copy may supersede other copies. An orphan may not, and neither may a named root that has not
 * registered its name yet. */
static bool can_supersede(const struct placement *p, const struct copy *c)
{
    return !c->tentative && !is_orphan(p, c);
}

static bool has_newer(const struct placement *p, const struct place *place, const struct place_key *key)
{
    for (const struct copy *c = place->copies; c; c = c->next)
        if (compare_to_key(c, key) > 0 && is_alive(p, c) && can_supersede(p, c))
            return true;
    return false;
}

static int check_not_superseded(const struct placement *p, const struct place_key *key)
{
    /* A newer copy of an ancestor supersedes its whole tree, so every path up to the root is checked. */
    for (size_t len = key->path_len; len > 0; len = parent_len(key->path, len)) {
        const struct place *place = smap_get(&p->by_path, key->path, len);
        if (place && has_newer(p, place, key))
            return ERR_SUPERSEDED;
    }
    return 0;
}

int placement_may(struct placement *p, const struct place_key *key)
{
    pthread_mutex_lock(&p->lock);
    int err = check_not_superseded(p, key);
    pthread_mutex_unlock(&p->lock);
    return err;
}

/* The arguments and results of a search for the live copies that a key supersedes. */
struct older_search {
    const struct placement *table;
    const struct place_key *key;
    bool lose_ties;
    uint32_t count;
    struct buf *pids; /* if NULL, the copies are only counted */
    int err;
};

static bool is_older(const struct older_search *search, const struct copy *c)
{
    int order = compare_to_key(c, search->key);
    if (order < 0)
        return true;

    /* The epoch of a descendant also compares as equal to the key's epoch, but is longer. A descendant is not
     * a tie. */
    bool is_tie = order == 0 && c->epoch_len == search->key->epoch_len;
    if (is_tie && search->lose_ties)
        return true;

    /* An orphan is older whatever its epoch, because the restarted supervisor may not know that epoch. */
    return is_orphan(search->table, c);
}

static void find_older(struct older_search *search, const struct place *place)
{
    for (const struct copy *c = place->copies; c; c = c->next) {
        if (!is_older(search, c) || !is_alive(search->table, c))
            continue;
        search->count++;
        if (search->pids && buf_append(search->pids, &c->pid, sizeof c->pid))
            search->err = ERR_NOMEM;
    }

    list_each(&place->children, it) find_older(search, list_entry(it, struct place, siblings));
}

static void find_all_older(struct older_search *search)
{
    const struct place *place = smap_get(&search->table->by_path, search->key->path, search->key->path_len);
    if (place)
        find_older(search, place);
}

/* Stops the older copies, and appends their pids to `found`, which must be empty. */
static int supersede(struct placement *p, const struct place_key *key, bool lose_ties, struct buf *found,
                     uint32_t *older)
{
    struct older_search search = {.table = p, .key = key, .lose_ties = lose_ties, .pids = found};
    pthread_mutex_lock(&p->lock);
    int err = record_remote(p, key);
    find_all_older(&search);
    pthread_mutex_unlock(&p->lock);

    /* The callback runs without the lock. Even after an error, the copies that were found are stopped. */
    const struct pid *pids = (const struct pid *)(const void *)found->data;
    for (size_t i = 0; i < found->len / sizeof *pids; i++)
        p->ports.supersede(p->ports.ctx, pids[i]);

    *older = search.count;
    return err ? err : search.err;
}

int placement_supersede(struct placement *p, const struct place_key *key, bool lose_ties, uint32_t *older)
{
    struct buf found;
    buf_init(&found);
    int err = supersede(p, key, lose_ties, &found, older);
    buf_fini(&found);
    return err;
}

int placement_supersede_root(struct placement *p, const char *path, size_t len, uint64_t root_epoch,
                             struct buf *pids)
{
    /* Build an epoch that begins with `root_epoch` and continues with zeros. A copy then compares as older
     * only if its first number is lower. */
    char epoch[PLACEMENT_DEPTH_MAX * EPOCH_NUMBER_BYTES] = {0};
    for (int i = 0; i < EPOCH_NUMBER_BYTES; i++)
        epoch[i] = (char)(root_epoch >> (56 - 8 * i));

    struct place_key key = {path, len, epoch, count_segments(path, len) * EPOCH_NUMBER_BYTES};
    int err = placement_check_key(&key);
    if (err)
        return err;

    uint32_t unused_count;
    return supersede(p, &key, false, pids, &unused_count);
}

bool placement_waits(struct placement *p, const struct place_key *key)
{
    struct older_search search = {.table = p, .key = key};
    pthread_mutex_lock(&p->lock);
    find_all_older(&search);
    pthread_mutex_unlock(&p->lock);
    return search.count > 0;
}

/* --- changes --- */

static bool same_epoch(const struct copy *c, const struct place_key *key)
{
    return c->epoch_len == key->epoch_len && memcmp(c->epoch, key->epoch, key->epoch_len) == 0;
}

/* Returns the node on which a new copy's supervisor runs. `given` is the node that the caller specified. */
static uint32_t supervisor_node_of(const struct place *place, const struct place_key *key, uint32_t given)
{
    if (given != THIS_NODE)
        return given;

    /* A start may continue as a second process on another worker. That process is recorded as a local start,
     * even if its supervisor is remote. It therefore inherits the supervisor's node from the first process,
     * which has the same path and epoch. */
    for (const struct copy *c = place->copies; c; c = c->next)
        if (same_epoch(c, key) && c->supervisor_node != THIS_NODE)
            return c->supervisor_node;
    return THIS_NODE;
}

static bool has_copy(const struct place *place, const struct place_key *key, struct pid pid)
{
    for (const struct copy *c = place->copies; c; c = c->next)
        if (pid_eq(c->pid, pid) && same_epoch(c, key))
            return true;
    return false;
}

static int add_copy(struct placement *p, const struct place_key *key, struct pid pid,
                    uint32_t supervisor_node)
{
    /* The sweep comes first, because it would remove a new place that has no copy yet. */
    if (p->copies >= p->sweep_at)
        sweep(p);

    struct place *place = find_or_create(p, key->path, key->path_len);
    if (!place)
        return ERR_NOMEM;
    drop_dead(p, place);
    raise_highest(place, key);
    if (has_copy(place, key, pid))
        return 0;

    struct copy *c = mem_zalloc(1, sizeof *c + key->epoch_len);
    if (!c || map_put(&p->by_pid, table_key(pid), c)) {
        mem_free(c);
        prune(p, place);
        return ERR_NOMEM;
    }

    c->pid = pid;
    c->supervisor_node = supervisor_node_of(place, key, supervisor_node);
    c->place = place;
    c->epoch_len = (uint32_t)key->epoch_len;
    memcpy(c->epoch, key->epoch, key->epoch_len);

    c->next = place->copies;
    place->copies = c;
    p->copies++;
    return 0;
}

int placement_add(struct placement *p, const struct place_key *key, struct pid pid, uint32_t supervisor_node)
{
    pthread_mutex_lock(&p->lock);
    int err = add_copy(p, key, pid, supervisor_node);

    /* A root reaches this function only if a shared supervisor started it with a fencing token. Every other
     * root is recorded by placement_note. */
    if (!err && is_root(key))
        copy_of(p, pid)->has_token = true;
    pthread_mutex_unlock(&p->lock);
    return err;
}

int placement_note(struct placement *p, const struct place_key *key, struct pid pid)
{
    int err = placement_check_key(key);
    if (err)
        return err;

    pthread_mutex_lock(&p->lock);
    bool was_recorded = copy_of(p, pid) != NULL;
    err = check_not_superseded(p, key);
    if (!err)
        err = add_copy(p, key, pid, THIS_NODE);

    /* A named root may still fail to register its name, because another supervisor owns that name. The new
     * copy must not supersede that owner, so it is tentative until placement_confirm is called. A process
     * that was already in the table does not become tentative. */
    if (!err && !was_recorded)
        copy_of(p, pid)->tentative = is_root(key) && !is_unnamed(key->path, key->path_len);
    pthread_mutex_unlock(&p->lock);
    return err;
}

void placement_confirm(struct placement *p, struct pid pid)
{
    pthread_mutex_lock(&p->lock);
    struct copy *c = copy_of(p, pid);
    if (c)
        c->tentative = false;
    pthread_mutex_unlock(&p->lock);
}

bool placement_has_token(struct placement *p, struct pid pid)
{
    pthread_mutex_lock(&p->lock);
    const struct copy *c = copy_of(p, pid);
    bool has_token = c && c->has_token;
    pthread_mutex_unlock(&p->lock);
    return has_token;
}

int placement_record_remote(struct placement *p, const struct place_key *key)
{
    pthread_mutex_lock(&p->lock);
    int err = record_remote(p, key);
    pthread_mutex_unlock(&p->lock);
    return err;
}

/* Returns the smallest number above `highest` that has the remainder `node` modulo PLACEMENT_NODES. */
static uint64_t next_number(uint64_t highest, uint32_t node)
{
    uint64_t number = highest - highest % PLACEMENT_NODES + node;
    return number > highest ? number : number + PLACEMENT_NODES;
}

uint64_t placement_next_root(struct placement *p, const char *path, size_t len, uint32_t node)
{
    uint64_t number = 0;
    ASSERT(node < PLACEMENT_NODES);

    pthread_mutex_lock(&p->lock);
    struct place *root = find_or_create(p, path, root_len(path, len));
    if (root) {
        number = root->highest = next_number(root->highest, node);
        prune(p, root); /* only a named root is remembered */
    }
    pthread_mutex_unlock(&p->lock);
    return number;
}

/* --- lists --- */

bool placement_of(struct placement *p, struct pid pid, struct place_key *key, struct place_text *text)
{
    pthread_mutex_lock(&p->lock);
    const struct copy *c = copy_of(p, pid);
    if (c) {
        memcpy(text->path, c->place->path, c->place->len);
        memcpy(text->epoch, c->epoch, c->epoch_len);
        *key = (struct place_key){text->path, c->place->len, text->epoch, c->epoch_len};
    }
    pthread_mutex_unlock(&p->lock);
    return c != NULL;
}

/* Advances *c to the next live copy, or to the first one if *c is NULL. Returns false at the end. */
static bool next_copy(const struct placement *p, uint32_t *it, const struct copy **c)
{
    if (*c)
        *c = (*c)->next;

    for (;;) {
        while (*c && !is_alive(p, *c))
            *c = (*c)->next;
        if (*c)
            return true;

        /* This place has no further live copy, so continue with the next place. */
        const char *path;
        void *place;
        if (!smap_next(&p->by_path, it, &path, &place))
            return false;
        *c = ((const struct place *)place)->copies;
    }
}

void placement_each(struct placement *p, void (*visit)(void *ctx, const struct place_key *key), void *ctx)
{
    uint32_t it = 0;
    const struct copy *c = NULL;
    pthread_mutex_lock(&p->lock);
    while (next_copy(p, &it, &c))
        if (can_supersede(p, c))
            visit(ctx, &(struct place_key){c->place->path, c->place->len, c->epoch, c->epoch_len});
    pthread_mutex_unlock(&p->lock);
}

void placement_each_supervised_by(struct placement *p, uint32_t node,
                                  void (*visit)(void *ctx, const struct place_key *key), void *ctx)
{
    uint32_t it = 0;
    const struct copy *c = NULL;
    pthread_mutex_lock(&p->lock);
    while (next_copy(p, &it, &c))
        if (c->supervisor_node == node)
            visit(ctx, &(struct place_key){c->place->path, c->place->len, c->epoch, c->epoch_len});
    pthread_mutex_unlock(&p->lock);
}

uint32_t placement_of_others(struct placement *p, struct pid **pids)
{
    uint32_t it = 0;
    const struct copy *c = NULL;
    struct buf found;
    buf_init(&found);

    pthread_mutex_lock(&p->lock);
    while (next_copy(p, &it, &c)) {
        /* If memory runs out, the omitted process is stopped later, with all other processes. */
        if (is_supervised_from(p, c, ANY_OTHER_NODE))
            (void)buf_append(&found, &c->pid, sizeof c->pid);
    }
    pthread_mutex_unlock(&p->lock);

    size_t len;
    *pids = (struct pid *)(void *)buf_detach(&found, &len);
    return (uint32_t)(len / sizeof **pids);
}
