#include "proc/names.h"

#include <string.h>
#include "base/alloc.h"
#include "base/assert.h"
#include "base/err.h"

struct name {
    struct pid_node by_pid;
    struct pid pid; /* PID_NONE only with a vacancy */
    /* The latest owner that exited with PROC_NAMES_WAIT, or PID_NONE. Cleared VACANCY_MS after that exit. */
    struct pid restarted;
    struct vacancy *vacancy;
    uint32_t id; /* stays the same through planned restarts; never 0 */
    size_t len;
    char text[];
};

int names_init(struct names *n)
{
    pthread_mutex_init(&n->lock, NULL);
    pthread_rwlock_init(&n->posting, NULL);
    smap_init(&n->by_name);
    map_init(&n->by_id);
    n->last_id = 0;
    n->by_pid = (struct pid_map){0};
    return 0;
}

static void free_name(void *name)
{
    struct vacancy *v = ((struct name *)name)->vacancy;
    for (struct msg *m; v && ((m = mailbox_pop(&v->earlier)) || (m = mailbox_pop(&v->later)));)
        msg_free(m);
    mem_free(v);
    mem_free(name);
}

void names_fini(struct names *n)
{
    smap_fini_with(&n->by_name, free_name);
    map_fini(&n->by_id);
    pid_map_fini(&n->by_pid);
    pthread_rwlock_destroy(&n->posting);
    pthread_mutex_destroy(&n->lock);
}

/* The key omits the node, because pids of one process may carry different names of this host. */
static struct pid key_of(struct pid pid)
{
    return (struct pid){0, pid.slot, pid.gen};
}

/* Returns the most recently registered name of the process, or NULL. */
static struct name *name_of(const struct names *n, struct pid pid)
{
    struct pid_node *node = pid_map_find(&n->by_pid, key_of(pid), 0);
    return node ? container_of(node, struct name, by_pid) : NULL;
}

static void delete_name(struct names *n, struct name *name)
{
    smap_remove(&n->by_name, name->text, name->len);
    map_remove(&n->by_id, name->id);
    mem_free(name);
}

static void disown(struct names *n, struct name *name)
{
    pid_map_remove(&n->by_pid, &name->by_pid);
    name->pid = PID_NONE;
    if (!name->vacancy)
        delete_name(n, name);
}

static struct name *insert(struct names *n, const char *text, size_t len)
{
    struct name *name = mem_zalloc(1, sizeof *name + len);
    if (!name)
        return NULL;

    while (!name->id || map_get(&n->by_id, name->id)) /* the counter may have wrapped */
        name->id = ++n->last_id;
    name->len = len;
    memcpy(name->text, text, len);

    if (map_put(&n->by_id, name->id, name) == OK && smap_put(&n->by_name, text, len, name) == OK)
        return name;
    delete_name(n, name);
    return NULL;
}

static int assign(struct names *n, struct name *name, struct slot *slot, struct pid pid)
{
    if (!name)
        return ERR_NOMEM;

    name->pid = pid;
    pid_map_add(&n->by_pid, &name->by_pid, key_of(pid), 0);
    atomic_store_explicit(&slot->named, 1, memory_order_relaxed);
    return 0;
}

int names_register(struct names *n, struct table *t, const char *text, size_t len, struct pid pid,
                   struct pid *owner)
{
    int err;
    pthread_mutex_lock(&n->lock);
    struct name *present = smap_get(&n->by_name, text, len);
    struct slot *slot = table_find(t, pid);

    if (present && !pid_is_none(present->pid)) {
        if (owner)
            *owner = present->pid;
        err = ERR_NAMETAKEN;
    } else if (slot) {
        err = assign(n, present ? present : insert(n, text, len), slot, pid);
    } else {
        err = ERR_NOPROC;
    }
    pthread_mutex_unlock(&n->lock);
    return err;
}

bool names_unregister(struct names *n, const char *text, size_t len)
{
    pthread_mutex_lock(&n->lock);
    struct name *name = smap_get(&n->by_name, text, len);
    bool has_owner = name && !pid_is_none(name->pid);
    if (has_owner)
        disown(n, name);
    pthread_mutex_unlock(&n->lock);
    return has_owner;
}

struct pid names_whereis(struct names *n, const char *text, size_t len)
{
    pthread_mutex_lock(&n->lock);
    struct name *name = smap_get(&n->by_name, text, len);
    struct pid pid = name ? name->pid : PID_NONE;
    pthread_mutex_unlock(&n->lock);
    return pid;
}

bool names_find_by_pid(struct names *n, struct pid pid, char *out)
{
    pthread_mutex_lock(&n->lock);
    struct name *name = name_of(n, pid);

    /* Prefer the oldest name, because that is the name the process was started with. */
    for (struct pid_node *it = name ? name->by_pid.next : NULL; it; it = it->next)
        if (pid_eq(it->pid, name->by_pid.pid))
            name = container_of(it, struct name, by_pid);

    if (name) {
        size_t len = name->len <= NAME_BYTES_MAX ? name->len : NAME_BYTES_MAX;
        memcpy(out, name->text, len);
        out[len] = 0;
    }
    pthread_mutex_unlock(&n->lock);
    return name != NULL;
}

void names_end(struct names *n, struct table *t, struct slot *slot)
{
    struct pid pid = {0, slot->index, atomic_load_explicit(&slot->gen, memory_order_relaxed)};
    struct name *name;

    pthread_mutex_lock(&n->lock);
    /* `named` is read under the lock, so a concurrent registration is either removed here or finds the slot
     * dead. */
    while (atomic_load_explicit(&slot->named, memory_order_relaxed) && (name = name_of(n, pid)) != NULL)
        disown(n, name);
    table_release(t, slot);
    pthread_mutex_unlock(&n->lock);
}

void names_each(struct names *n, void (*visit)(void *ctx, const char *name, size_t len, struct pid pid),
                void *ctx)
{
    uint32_t it = 0;
    void *value;
    const char *key;

    pthread_mutex_lock(&n->lock);
    while (smap_next(&n->by_name, &it, &key, &value)) {
        struct name *name = value;
        if (!pid_is_none(name->pid))
            visit(ctx, name->text, name->len, name->pid);
    }
    pthread_mutex_unlock(&n->lock);
}

/* --- vacant names --- */

struct pid names_route(struct names *n, const char *text, size_t len, bool may_wait, uint32_t *id)
{
    pthread_mutex_lock(&n->lock);
    const struct name *name = smap_get(&n->by_name, text, len);
    struct pid pid = name ? name->pid : PID_NONE;

    /* `may_wait` is false for a call made from `init` or `terminate`. Waiting could deadlock, because the
     * supervisor may be waiting for the caller before it starts the successor. Once the successor has
     * registered, that deadlock is no longer possible. Such a call then passes through the vacancy like any
     * other message, so that it does not overtake the messages that are waiting there. */
    *id = name && (may_wait || (name->vacancy && !pid_is_none(pid))) ? name->id : 0;
    if (*id && name->vacancy)
        pid = name->vacancy->former;
    pthread_mutex_unlock(&n->lock);
    return pid;
}

uint32_t names_vacate(struct names *n, const struct slot *slot, struct pid pid, bool is_planned)
{
    uint32_t id = 0;
    pthread_mutex_lock(&n->lock);
    for (struct name *name; !id && (name = name_of(n, pid)) != NULL; disown(n, name)) {
        if (is_planned)
            name->restarted = pid;
        id = pid_is_none(name->restarted) ? 0 : name->id;
        if (!id || name->vacancy)
            continue;

        struct vacancy *v = name->vacancy = zalloc_must(1, sizeof *v + name->len + 1);
        v->former = pid;
        v->thread = atomic_load_explicit(&slot->thread, memory_order_relaxed);
        v->limit = atomic_load_explicit(&slot->limit, memory_order_relaxed);
        memcpy(v->name, name->text, name->len);
    }
    pthread_mutex_unlock(&n->lock);
    return id;
}

/* Queues a message in the vacancy, or returns ERR_OVERLOADED. `was_accepted` means that the former owner's
 * mailbox had already reserved room for the message, so the limits are not checked again. */
static int queue_in_vacancy(struct vacancy *v, struct msg **take, bool was_accepted)
{
    struct msg *m = *take;
    bool is_one_way = m->kind != MSG_CALL;

    /* If the vacancy's queue is long (table_is_long), a send or a cast from another node is allowed to exceed
     * the queue's limit. The sending node is asked to pause, but by the time that request arrives, many more
     * of its messages may already be on their way to this node. */
    bool may_overdraw = is_one_way && (m->flags & MSG_WIRE) && table_is_long(v->load);
    uint64_t limit = may_overdraw ? table_overdrawn_limit(v->limit, 1) : v->limit;
    uint64_t load = v->load + LOAD_MESSAGE + m->len;
    if (!was_accepted && (load > limit || (load & LOAD_BYTES) > (limit & LOAD_BYTES))) {
        v->has_dropped |= is_one_way;
        return ERR_OVERLOADED;
    }

    if (is_one_way)
        m->flags |= MSG_ADMITTED;
    v->load = load;
    mailbox_push(was_accepted ? &v->earlier : &v->later, m);
    *take = NULL;
    return OK;
}

int names_redirect(struct names *n, struct msg **take)
{
    struct msg *m = *take;
    int err = OK;
    bool was_accepted = m->flags & (MSG_RESERVED | MSG_RESERVED_LOCAL);
    m->flags &= (uint8_t) ~(MSG_RESERVED | MSG_RESERVED_LOCAL);

    pthread_mutex_lock(&n->lock);
    const struct name *name = map_get(&n->by_id, m->name_id);
    /* If the recipient still owns the name, it has not exited: it refused the call while it was running
     * `init` or `terminate`. There is then no successor to try. */
    if (!name || pid_eq(name->pid, m->to))
        err = ERR_NOPROC;
    else if (name->vacancy)
        err = queue_in_vacancy(name->vacancy, take, was_accepted);
    else
        m->to = name->pid;
    pthread_mutex_unlock(&n->lock);
    return err;
}

bool names_read_vacancy(struct names *n, uint32_t id, uint64_t *load, uint64_t *limit, struct pid *owner)
{
    pthread_mutex_lock(&n->lock);
    const struct name *name = map_get(&n->by_id, id);
    const struct vacancy *v = name ? name->vacancy : NULL;
    *load = v ? v->load : 0;
    *limit = v ? v->limit : 0;
    *owner = name ? name->pid : PID_NONE;
    pthread_mutex_unlock(&n->lock);
    return v != NULL;
}

static bool mark_abandoned(struct mailbox *queue, const struct msg *signal)
{
    struct msg *m = mailbox_peek(queue);
    while (m && !(m->kind == MSG_CALL && m->ref == signal->ref && pid_eq(m->from, signal->from)))
        m = msg_next(m);

    if (m)
        m->flags |= MSG_ABANDONED;
    return m != NULL;
}

void names_abandon_call(struct names *n, const char *text, size_t len, const struct msg *signal)
{
    pthread_mutex_lock(&n->lock);
    const struct name *name = smap_get(&n->by_name, text, len);
    if (name && name->vacancy && !mark_abandoned(&name->vacancy->earlier, signal))
        mark_abandoned(&name->vacancy->later, signal);
    pthread_mutex_unlock(&n->lock);
}

bool names_find_vacancy(struct names *n, const char *text, size_t len, uint32_t *id, uint32_t *thread)
{
    pthread_mutex_lock(&n->lock);
    const struct name *name = smap_get(&n->by_name, text, len);
    bool is_vacant = name && name->vacancy;
    *id = is_vacant ? name->id : 0;
    *thread = is_vacant ? name->vacancy->thread : 0;
    pthread_mutex_unlock(&n->lock);
    return is_vacant;
}

struct vacancy *names_end_vacancy(struct names *n, uint32_t id, struct pid pid, bool has_expired)
{
    struct vacancy *v = NULL;
    pthread_mutex_lock(&n->lock);
    struct name *name = map_get(&n->by_id, id);
    if (name && pid_eq(pid, has_expired ? name->restarted : name->pid)) {
        v = name->vacancy;
        name->vacancy = NULL;
        if (has_expired)
            name->restarted = PID_NONE;
        if (pid_is_none(name->pid))
            delete_name(n, name);
    }
    pthread_mutex_unlock(&n->lock);
    return v;
}
