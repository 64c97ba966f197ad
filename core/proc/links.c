#include "proc/links.h"

#include <stdio.h>
#include "base/alloc.h"
#include "base/assert.h"
#include "base/err.h"
#include "proc/proc.h"
#include "proc/send.h"
#include "term/build.h"

/* A process's own monitors are keyed by ref alone, because refs are unique within the host. */
static struct pid key_of(enum link_kind kind, struct pid other)
{
    return kind == LINK_MONITORS ? PID_NONE : other;
}

static struct proc_link *find(const struct proc *p, enum link_kind kind, struct pid other, uint64_t ref)
{
    struct pid_node *n =
        p->links ? pid_map_find(&p->links->index, key_of(kind, other), ref << 2 | kind) : NULL;
    return n ? container_of(n, struct proc_link, key) : NULL;
}

struct proc_link *links_find(const struct proc *p, enum link_kind kind, struct pid other, uint64_t ref)
{
    ASSERT(kind != LINK_MONITORS);
    return find(p, kind, other, ref);
}

struct proc_link *links_find_monitor(const struct proc *p, uint64_t ref)
{
    return find(p, LINK_MONITORS, PID_NONE, ref);
}

static struct proc_links *links_of(struct proc *p)
{
    if (!p->links) {
        p->links = mem_zalloc(1, sizeof *p->links);
        if (p->links)
            list_init(&p->links->all);
    }
    return p->links;
}

static void adjust_count(struct proc_links *links, enum link_kind kind, uint32_t by)
{
    if (kind == LINK_MUTUAL)
        links->link_count += by;
    else if (kind == LINK_MONITORS)
        links->monitor_count += by;
}

/* p->links must be NULL whenever the process has no records, even after a failed allocation. */
static void drop_if_empty(struct proc *p)
{
    if (!p->links || !list_empty(&p->links->all))
        return;
    pid_map_fini(&p->links->index);
    mem_free(p->links);
    p->links = NULL;
}

static struct proc_link *new_link(struct proc *p, enum link_kind kind, struct pid other, uint64_t ref)
{
    struct proc_link *l = mem_zalloc(1, sizeof *l);
    if (!l)
        return NULL;
    l->notice = msg_new(MSG_DOWN, 0);
    if (!l->notice) {
        mem_free(l);
        return NULL;
    }

    l->proc = p;
    l->kind = kind;
    l->other = other;
    l->ref = ref;
    list_init(&l->remote);
    return l;
}

int links_add(struct thread *t, struct proc *p, enum link_kind kind, struct pid other, uint64_t ref,
              struct proc_link **out)
{
    struct proc_link *l = find(p, kind, other, ref);
    if (!l) {
        struct proc_links *links = links_of(p);
        l = links ? new_link(p, kind, other, ref) : NULL;
        if (!l) {
            drop_if_empty(p);
            return ERR_NOMEM;
        }

        pid_map_add(&links->index, &l->key, key_of(kind, other), ref << 2 | kind);
        list_push_back(&links->all, &l->all);
        adjust_count(links, kind, 1);
        if (!nodes_is_self(&t->rt->nodes, other.node))
            list_push_back(&t->remote, &l->remote);
    }

    if (out)
        *out = l;
    return 0;
}

void links_drop(struct proc *p, struct proc_link *l)
{
    ASSERT(p->links && l->proc == p);
    pid_map_remove(&p->links->index, &l->key);
    list_remove(&l->all);
    list_remove(&l->remote);
    adjust_count(p->links, l->kind, -1u);
    p->links->dependents -= l->dependent != DEPENDENT_NONE;

    msg_free(l->notice);
    mem_free(l);
    drop_if_empty(p);
}

/* Returns the exit flags that report to a supervisor whether p exited of its own accord, and whether p was in
 * a handover. */
static unsigned stop_flags(const struct proc *p)
{
    return (p->was_told_to_exit ? 0 : EXIT_VOLUNTARY) | (p->was_leaving ? EXIT_IN_HANDOVER : 0);
}

/* Sends the record's preallocated message to the other side, as a signal of this kind from p. */
static void send_notice(struct thread *t, struct proc *p, struct proc_link *l, enum msg_kind kind,
                        struct blob *reason)
{
    struct msg *m = l->notice;
    l->notice = NULL;

    m->kind = (uint8_t)kind;
    m->from = p->pid;
    m->to = l->other;
    m->ref = l->ref;
    if ((p->flags & PROC_ADOPTED) && kind == MSG_DOWN && pid_eq(m->to, p->parent))
        m->down_cause = (uint16_t)stop_flags(p);
    if (reason)
        msg_set_blob(m, reason);

    proc_send_must(t, m);
}

/* Creates the record on this side, then sends the signal `m` to the other side. The caller allocates the
 * signal in advance, so nothing can fail between the two steps. A NULL `m` means that the allocation
 * failed. */
static int add_and_signal(struct thread *t, struct proc *p, enum link_kind kind, struct pid other,
                          uint64_t ref, enum dependent dependent, uint64_t allowed_ms, struct msg *m)
{
    struct proc_link *l;
    int err = m ? links_add(t, p, kind, other, ref, &l) : ERR_NOMEM;
    if (err) {
        msg_free(m);
        return err;
    }

    if (dependent) {
        l->dependent = dependent;
        l->allowed_ms = allowed_ms;
        p->links->dependents++;
    }

    m->from = p->pid;
    m->to = other;
    m->ref = ref;
    proc_send_must(t, m);
    return 0;
}

struct pid links_spawner(const struct proc *p)
{
    if (!p->links)
        return PID_NONE;

    list_each(&p->links->all, it)
    {
        const struct proc_link *l = list_entry(it, struct proc_link, all);
        if (l->is_spawner)
            return l->other;
    }
    return PID_NONE;
}

#define MAX_SPAWNERS 4

/* Returns the process's path, registered name or behaviour name, or NULL. Its spawner is not considered. */
static const char *own_name(struct thread *t, struct proc *p, char registered[NAME_BYTES_MAX + 1])
{
    const char *behavior = NULL;
    size_t memory = 0;
    if (p->path || process_rank(p) != RANK_USER)
        return p->path;
    if (names_find_by_pid(&t->rt->names, p->pid, registered))
        return registered;

    p->kind->describe(t, p, &behavior, &memory);
    return behavior;
}

/* Returns the process that has spawned `p` with a link, if it runs on this thread. */
static struct proc *spawner_of(struct thread *t, const struct proc *p)
{
    const struct slot *slot = rt_slot(t->rt, links_spawner(p));
    /* acquire: pairs with the release in table_reserve, so that `proc` may be read. */
    return slot && atomic_load_explicit(&slot->thread, memory_order_acquire) == t->index ? slot->proc : NULL;
}

struct tap_sender links_name_sender(struct thread *t, struct proc *p)
{
    char registered[NAME_BYTES_MAX + 1];
    const char *name = NULL;
    struct proc *owner = p;
    for (int depth = 0; owner && depth < MAX_SPAWNERS && !(name = own_name(t, owner, registered)); depth++)
        owner = spawner_of(t, owner);
    if (!name)
        name = process_rank(p) == RANK_USER ? "(function)" : "dozor";

    /* A name that is too long loses its beginning, because the end of a path identifies the child. */
    struct tap_sender sender = {.pid = p->pid};
    size_t len = strlen(name), room = TAP_NAME_BYTES - sizeof "...";
    size_t skipped = len > room ? len - room : 0;
    snprintf(sender.name, TAP_NAME_BYTES, "%s%.*s", skipped ? "..." : "", (int)room, name + skipped);
    return sender;
}

uint64_t links_note_sender(struct thread *t, struct proc *p, const char *address)
{
    if (!tap_wants_sender(t->rt, address))
        return 0;

    struct tap_sender sender = links_name_sender(t, p);
    return tap_note_sender(t, &sender);
}

int process_link(struct thread *t, struct proc *p, struct pid other)
{
    if (pid_eq(p->pid, other) || pid_is_none(other) || find(p, LINK_MUTUAL, other, 0))
        return 0;
    return add_and_signal(t, p, LINK_MUTUAL, other, 0, DEPENDENT_NONE, 0, msg_new(MSG_LINK, 0));
}

void process_unlink(struct thread *t, struct proc *p, struct pid other)
{
    struct proc_link *l = find(p, LINK_MUTUAL, other, 0);
    if (!l)
        return;
    send_notice(t, p, l, MSG_UNLINK, NULL);
    links_drop(p, l);
}

int process_monitor(struct thread *t, struct proc *p, struct pid other, uint64_t *ref)
{
    *ref = rt_next_ref(t->rt);
    return add_and_signal(t, p, LINK_MONITORS, other, *ref, DEPENDENT_NONE, 0, msg_new(MSG_MONITOR, 0));
}

int process_become_parent(struct thread *t, struct proc *p, struct pid other, enum dependent dependent,
                          uint32_t attempt, uint64_t shutdown_ms, const char *path)
{
    ASSERT(attempt > 0);
    struct build b = BUILD_EMPTY;
    if (path) {
        build_array(&b, 2);
        build_cstring(&b, path);
    }
    build_uint(&b, shutdown_ms);

    struct msg *m = msg_from_build(MSG_MONITOR, &b);
    if (m)
        m->attempt = attempt < PROC_MAX_ATTEMPT ? (uint16_t)attempt : PROC_MAX_ATTEMPT;
    return add_and_signal(t, p, LINK_MONITORS, other, rt_next_ref(t->rt), dependent, shutdown_ms, m);
}

int process_add_member(struct thread *t, struct proc *pool, struct pid member)
{
    uint64_t ref = rt_next_ref(t->rt);
    return add_and_signal(t, pool, LINK_MONITORS, member, ref, DEPENDENT_MEMBER, 0, msg_new(MSG_MONITOR, 0));
}

/* Removes the monitor's DOWN from the mailbox, like OTP's demonitor with `flush`. If the monitored process
 * never existed, the notification is an INFO instead of a DOWN. */
static void drop_mailed_down(struct proc *p, uint64_t ref)
{
    struct msg *prev = NULL;
    for (struct msg *m = mailbox_peek(&p->mail); m; prev = m, m = msg_next(m)) {
        if ((m->kind != MSG_DOWN && m->kind != MSG_INFO) || m->ref != ref)
            continue;

        mailbox_take(&p->mail, prev, m);
        msg_free(m);
        return;
    }
}

bool process_demonitor(struct thread *t, struct proc *p, uint64_t ref)
{
    struct proc_link *l = find(p, LINK_MONITORS, PID_NONE, ref);
    if (!l) {
        drop_mailed_down(p, ref);
        return false;
    }

    send_notice(t, p, l, MSG_DEMONITOR, NULL);
    links_drop(p, l);
    return true;
}

/* True if the monitor `l` is sent a DOWN. The only exception is the supervisor that adopted p, when p exits
 * because this host leaves the cluster. That supervisor detects the loss of the node instead. */
static bool gets_down(const struct proc *p, const struct proc_link *l, unsigned how)
{
    return how != EXIT_NODE_LOST || !(p->flags & PROC_ADOPTED) || !pid_eq(l->other, p->parent);
}

void links_break_all(struct thread *t, struct proc *p, struct blob *reason, unsigned how)
{
    while (p->links) {
        struct proc_link *l = list_entry(p->links->all.next, struct proc_link, all);
        if (l->kind == LINK_MUTUAL)
            send_notice(t, p, l, MSG_EXIT, reason);
        else if (l->kind == LINK_MONITORED && gets_down(p, l, how))
            send_notice(t, p, l, MSG_DOWN, reason);
        else if (l->kind == LINK_MONITORS)
            send_notice(t, p, l, MSG_DEMONITOR, NULL);
        links_drop(p, l);
    }

    if (pid_is_none(p->parent) || (p->flags & PROC_ADOPTED))
        return;

    /* This message must not be lost, or the supervisor would consider the child alive forever. */
    struct msg *m = msg_new_must(MSG_CHILD_EXIT, reason, 0);
    m->from = p->pid;
    m->to = p->parent;
    m->exit_how = (uint16_t)(how | (p->flags & PROC_DURABLE ? EXIT_DURABLE : 0) | stop_flags(p));
    proc_send_must(t, m);
}

void links_each_adopted(struct thread *t, void (*visit)(void *ctx, struct thread *t, struct pid pid),
                        void *ctx)
{
    list_each_safe(&t->remote, it)
    {
        const struct proc_link *l = list_entry(it, struct proc_link, remote);
        if (l->kind == LINK_PARENT && l->proc->flags & PROC_ADOPTED)
            visit(ctx, t, l->proc->pid);
    }
}
