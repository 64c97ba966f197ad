#include "proc/names.h"

#include <string.h>
#include "base/alloc.h"
#include "base/assert.h"
#include "base/err.h"

struct name {
    struct pid_node by_pid;
    struct pid pid;
    size_t len;
    char text[];
};

int names_init(struct names *n)
{
    pthread_mutex_init(&n->lock, NULL);
    smap_init(&n->by_name);
    n->by_pid = (struct pid_map){0};
    return 0;
}

void names_fini(struct names *n)
{
    smap_fini_with(&n->by_name, mem_free);
    pid_map_fini(&n->by_pid);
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

static int insert(struct names *n, struct slot *slot, const char *text, size_t len, struct pid pid)
{
    struct name *name = mem_alloc(sizeof *name + len);
    if (!name)
        return ERR_NOMEM;
    name->pid = pid;
    name->len = len;
    memcpy(name->text, text, len);
    if (smap_put(&n->by_name, text, len, name)) {
        mem_free(name);
        return ERR_NOMEM;
    }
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
    if (present) {
        if (owner)
            *owner = present->pid;
        err = ERR_NAMETAKEN;
    } else {
        err = slot ? insert(n, slot, text, len, pid) : ERR_NOPROC;
    }
    pthread_mutex_unlock(&n->lock);
    return err;
}

bool names_unregister(struct names *n, const char *text, size_t len)
{
    pthread_mutex_lock(&n->lock);
    struct name *name = smap_remove(&n->by_name, text, len);
    if (name)
        pid_map_remove(&n->by_pid, &name->by_pid);
    pthread_mutex_unlock(&n->lock);
    mem_free(name);
    return name != NULL;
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
    while (atomic_load_explicit(&slot->named, memory_order_relaxed) && (name = name_of(n, pid)) != NULL) {
        pid_map_remove(&n->by_pid, &name->by_pid);
        smap_remove(&n->by_name, name->text, name->len);
        mem_free(name);
    }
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
        visit(ctx, name->text, name->len, name->pid);
    }
    pthread_mutex_unlock(&n->lock);
}
