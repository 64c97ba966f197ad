#include "cluster/placement.h"

#include <string.h>
#include "base/alloc.h"
#include "base/assert.h"
#include "base/buf.h"
#include "base/err.h"
#include "proc/table.h"

struct copy {
    struct copy *next;
    struct place *place;
    struct pid pid;
    uint32_t by; /* the node of the copy's supervisor, or 0 for this node */
    bool tentative;
    bool has_token; /* the copy is a root that a local supervisor started with a fencing token */
    uint32_t epoch_len;
    char epoch[];
};

/* One path in the tree. A place exists while it has copies or children. A named root also remains, to
 * remember `highest`. */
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

static size_t count_segments(const char *path, size_t len)
{
    size_t segments = 1;
    for (size_t i = 0; i < len; i++) {
        if (path[i] != '/')
            continue;
        if (i == 0 || i + 1 == len || path[i + 1] == '/')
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
    if (segments == 0 || segments > PLACEMENT_DEPTH_MAX || key->epoch_len != segments * 8)
        return ERR_FORMAT;
    /* Real root numbers never get this high, and accepting one could make the next number overflow. */
    if ((uint8_t)key->epoch[0] > 0x7f)
        return ERR_FORMAT;
    return memchr(key->path, 0, key->path_len) ? ERR_FORMAT : 0;
}

int epoch_compare(const char *a, size_t a_len, const char *b, size_t b_len)
{
    size_t common = a_len < b_len ? a_len : b_len;
    return memcmp(a, b, common); /* big-endian numbers of equal size sort like their bytes */
}

static uint64_t first_number(const char *epoch)
{
    uint64_t v = 0;
    for (int i = 0; i < 8; i++)
        v = v << 8 | (uint8_t)epoch[i];
    return v;
}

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

/* A named root may be started again, so its highest number must be remembered. The id of an unnamed root
 * contains the '@' of a node id, and is never reused. */
static bool is_remembered(const struct place *place)
{
    return place->highest && !memchr(place->path, '@', place->len);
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

/* Finds or creates the place and its ancestors. placement_check_key limits the depth of the recursion. */
static struct place *obtain(struct placement *p, const char *path, size_t len)
{
    struct place *place = smap_get(&p->by_path, path, len);
    if (place)
        return place;
    size_t above = parent_len(path, len);
    struct place *parent = above ? obtain(p, path, above) : NULL;
    if (above && !parent)
        return NULL;
    place = place_new(p, parent, path, len);
    if (!place)
        prune(p, parent);
    return place;
}

static void drop_dead(struct placement *p, struct place *place)
{
    struct copy **at = &place->copies;
    while (*at) {
        struct copy *c = *at;
        if (is_alive(p, c)) {
            at = &c->next;
            continue;
        }
        *at = c->next;
        if (map_get(&p->by_pid, table_key(c->pid)) == c)
            map_remove(&p->by_pid, table_key(c->pid));
        mem_free(c);
        p->copies--;
    }
}

static void sweep(struct placement *p)
{
    uint32_t it = 0;
    const char *key;
    void *value;
    while (smap_next(&p->by_path, &it, &key, &value))
        drop_dead(p, value);
    /* The table lists parents before their children, so an empty parent is removed with its last child. */
    it = 0;
    while (smap_next(&p->by_path, &it, &key, &value))
        prune(p, value);
    p->sweep_at = p->copies * 2 > PLACEMENT_SWEEP_MIN ? p->copies * 2 : PLACEMENT_SWEEP_MIN;
}

static void raise_highest(struct place *place, const struct place_key *key)
{
    while (place->parent)
        place = place->parent;
    uint64_t number = first_number(key->epoch);
    if (number > place->highest)
        place->highest = number;
}

static size_t root_len(const char *path, size_t len)
{
    const char *slash = memchr(path, '/', len);
    return slash ? (size_t)(slash - path) : len;
}

static int record_remote(struct placement *p, const struct place_key *key)
{
    size_t len = root_len(key->path, key->path_len);
    if (memchr(key->path, '@', len))
        return 0;
    struct place *place = obtain(p, key->path, len);
    if (!place)
        return ERR_NOMEM;
    raise_highest(place, key);
    return 0;
}

/* --- older copies --- */

static bool is_of_remote(const struct placement *p, const struct copy *c, bool lost)
{
    return c->by && (!lost || p->ports.lost(p->ports.ctx, c->by));
}

/* True if the copy's supervisor runs on another node, or if the same holds for a local ancestor of the copy.
 * If `lost` is true, only lost nodes count. */
static bool is_remote(const struct placement *p, const struct copy *c, bool lost)
{
    if (is_of_remote(p, c, lost))
        return true;
    for (const struct place *up = c->place->parent; up; up = up->parent)
        for (const struct copy *above = up->copies; above; above = above->next)
            if (is_of_remote(p, above, lost) &&
                epoch_compare(above->epoch, above->epoch_len, c->epoch, c->epoch_len) == 0)
                return true;
    return false;
}

static bool is_orphan(const struct placement *p, const struct copy *c)
{
    return is_remote(p, c, true);
}

static bool has_newer(const struct placement *p, const struct place *place, const struct place_key *key)
{
    for (const struct copy *c = place->copies; c; c = c->next)
        if (!c->tentative && epoch_compare(c->epoch, c->epoch_len, key->epoch, key->epoch_len) > 0 &&
            is_alive(p, c) && !is_orphan(p, c))
            return true;
    return false;
}

static int may(const struct placement *p, const struct place_key *key)
{
    for (size_t len = key->path_len; len; len = parent_len(key->path, len)) {
        const struct place *place = smap_get(&p->by_path, key->path, len);
        if (place && has_newer(p, place, key))
            return ERR_SUPERSEDED;
    }
    return 0;
}

int placement_may(struct placement *p, const struct place_key *key)
{
    pthread_mutex_lock(&p->lock);
    int err = may(p, key);
    pthread_mutex_unlock(&p->lock);
    return err;
}

struct older {
    const struct placement *p;
    const struct place_key *key;
    bool lose_ties;
    uint32_t count;
    struct buf *pids; /* if NULL, the copies are only counted */
    int err;
};

static void find_older(struct older *o, const struct place *place)
{
    for (const struct copy *c = place->copies; c; c = c->next) {
        int order = epoch_compare(c->epoch, c->epoch_len, o->key->epoch, o->key->epoch_len);
        bool tie = order == 0 && o->lose_ties && c->epoch_len == o->key->epoch_len;
        if ((order >= 0 && !tie && !is_orphan(o->p, c)) || !is_alive(o->p, c))
            continue;
        o->count++;
        if (o->pids && buf_append(o->pids, &c->pid, sizeof c->pid))
            o->err = ERR_NOMEM;
    }
    list_each(&place->children, it) find_older(o, list_entry(it, struct place, siblings));
}

static void find_all_older(struct older *o)
{
    const struct place *place = smap_get(&o->p->by_path, o->key->path, o->key->path_len);
    if (place)
        find_older(o, place);
}

/* Stops the older copies, and appends their pids to `found`, which must be empty. */
static int supersede(struct placement *p, const struct place_key *key, bool lose_ties, struct buf *found,
                     uint32_t *older)
{
    struct older o = {.p = p, .key = key, .lose_ties = lose_ties, .pids = found};
    pthread_mutex_lock(&p->lock);
    int err = record_remote(p, key);
    find_all_older(&o);
    pthread_mutex_unlock(&p->lock);
    const struct pid *pids = (const struct pid *)(const void *)found->data;
    for (size_t i = 0; i < found->len / sizeof *pids; i++)
        p->ports.supersede(p->ports.ctx, pids[i]);
    *older = o.count;
    return err ? err : o.err;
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
    /* The numbers after the root's are 0, so that only the root's number can make a copy older. */
    char epoch[PLACEMENT_DEPTH_MAX * 8] = {0};
    for (int i = 0; i < 8; i++)
        epoch[i] = (char)(root_epoch >> (56 - 8 * i));
    struct place_key key = {path, len, epoch, count_segments(path, len) * 8};
    int err = placement_check_key(&key);
    return err ? err : supersede(p, &key, false, pids, &(uint32_t){0});
}

bool placement_waits(struct placement *p, const struct place_key *key)
{
    struct older o = {.p = p, .key = key};
    pthread_mutex_lock(&p->lock);
    find_all_older(&o);
    pthread_mutex_unlock(&p->lock);
    return o.count > 0;
}

/* --- changes --- */

static bool same_epoch(const struct copy *c, const struct place_key *key)
{
    return c->epoch_len == key->epoch_len && memcmp(c->epoch, key->epoch, key->epoch_len) == 0;
}

/* Returns the node of the copy's supervisor. A start may continue as a second process on another worker; that
 * process inherits the node from the first. */
static uint32_t for_whom(const struct place *place, const struct place_key *key, uint32_t by)
{
    for (const struct copy *c = place->copies; c && !by; c = c->next)
        if (same_epoch(c, key))
            by = c->by;
    return by;
}

static bool has_copy(const struct place *place, const struct place_key *key, struct pid pid)
{
    for (const struct copy *c = place->copies; c; c = c->next)
        if (pid_eq(c->pid, pid) && same_epoch(c, key))
            return true;
    return false;
}

static int add(struct placement *p, const struct place_key *key, struct pid pid, uint32_t by)
{
    if (p->copies >= p->sweep_at)
        sweep(p);
    struct place *place = obtain(p, key->path, key->path_len);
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
    c->by = for_whom(place, key, by);
    c->place = place;
    c->epoch_len = (uint32_t)key->epoch_len;
    memcpy(c->epoch, key->epoch, key->epoch_len);
    c->next = place->copies;
    place->copies = c;
    p->copies++;
    return 0;
}

int placement_add(struct placement *p, const struct place_key *key, struct pid pid, uint32_t by)
{
    pthread_mutex_lock(&p->lock);
    int err = add(p, key, pid, by);
    if (!err && !memchr(key->path, '/', key->path_len))
        ((struct copy *)map_get(&p->by_pid, table_key(pid)))->has_token = true;
    pthread_mutex_unlock(&p->lock);
    return err;
}

/* The id of an unnamed root contains a node id, and therefore an '@'. */
static bool is_named_root(const struct place_key *key)
{
    return !memchr(key->path, '/', key->path_len) && !memchr(key->path, '@', key->path_len);
}

int placement_note(struct placement *p, const struct place_key *key, struct pid pid)
{
    int err = placement_check_key(key);
    if (err)
        return err;
    pthread_mutex_lock(&p->lock);
    bool again = map_get(&p->by_pid, table_key(pid)) != NULL;
    err = may(p, key);
    err = err ? err : add(p, key, pid, 0);
    if (!err && !again)
        ((struct copy *)map_get(&p->by_pid, table_key(pid)))->tentative = is_named_root(key);
    pthread_mutex_unlock(&p->lock);
    return err;
}

void placement_confirm(struct placement *p, struct pid pid)
{
    pthread_mutex_lock(&p->lock);
    struct copy *c = map_get(&p->by_pid, table_key(pid));
    if (c)
        c->tentative = false;
    pthread_mutex_unlock(&p->lock);
}

bool placement_has_token(struct placement *p, struct pid pid)
{
    pthread_mutex_lock(&p->lock);
    const struct copy *c = map_get(&p->by_pid, table_key(pid));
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
    struct place *place = obtain(p, path, root_len(path, len));
    if (place) {
        number = place->highest = next_number(place->highest, node);
        prune(p, place);
    }
    pthread_mutex_unlock(&p->lock);
    return number;
}

/* --- lists --- */

bool placement_of(struct placement *p, struct pid pid, struct place_key *key, struct place_text *text)
{
    pthread_mutex_lock(&p->lock);
    const struct copy *c = map_get(&p->by_pid, table_key(pid));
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
    const char *path;
    void *value;
    *c = *c ? (*c)->next : NULL;
    for (;;) {
        while (*c && !is_alive(p, *c))
            *c = (*c)->next;
        if (*c || !smap_next(&p->by_path, it, &path, &value))
            return *c != NULL;
        *c = ((const struct place *)value)->copies;
    }
}

void placement_each(struct placement *p, void (*visit)(void *ctx, const struct place_key *key), void *ctx)
{
    uint32_t it = 0;
    const struct copy *c = NULL;
    pthread_mutex_lock(&p->lock);
    while (next_copy(p, &it, &c))
        if (!c->tentative && !is_orphan(p, c))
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
        if (c->by == node)
            visit(ctx, &(struct place_key){c->place->path, c->place->len, c->epoch, c->epoch_len});
    pthread_mutex_unlock(&p->lock);
}

uint32_t placement_of_others(struct placement *p, struct pid **pids)
{
    uint32_t it = 0;
    const struct copy *c = NULL;
    struct buf found;
    size_t len;
    buf_init(&found);
    pthread_mutex_lock(&p->lock);
    while (next_copy(p, &it, &c))
        if (is_remote(p, c, false))
            /* If memory runs out, the omitted process is stopped later, with all other processes. */
            (void)buf_append(&found, &c->pid, sizeof c->pid);
    pthread_mutex_unlock(&p->lock);
    *pids = (struct pid *)(void *)buf_detach(&found, &len);
    return (uint32_t)(len / sizeof **pids);
}
