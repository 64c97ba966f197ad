#include "supervisor/driver.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include "base/alloc.h"
#include "base/assert.h"
#include "base/err.h"
#include "proc/links.h"
#include "proc/send.h"
#include "proc/work.h"
#include "supervisor/machine/children.h"
#include "supervisor/choice.h"
#include "supervisor/info_log.h"
#include "supervisor/process.h"
#include "supervisor/starts.h"

static size_t get_nodes(struct sup_nodes *nodes, const struct candidate **out)
{
    struct driver *d = container_of(nodes, struct driver, nodes);
    size_t count = d->candidate_cap ? d->ports.candidates(d->ports.ctx, d->candidates, d->candidate_cap) : 16;
    while (count > d->candidate_cap) {
        mem_free(d->candidates);
        d->candidates = zalloc_must(count, sizeof *d->candidates);
        d->candidate_cap = count;
        count = d->ports.candidates(d->ports.ctx, d->candidates, count);
    }

    *out = d->candidates;
    return count;
}

static void count_weight(struct sup_nodes *nodes, uint32_t node, int64_t change)
{
    struct driver *d = container_of(nodes, struct driver, nodes);
    d->ports.count_weight(d->ports.ctx, node, change);
}

void driver_init(struct driver *d, struct rt *rt, const struct place_ports *ports)
{
    memset(d, 0, sizeof *d);
    d->rt = rt;
    d->ports = *ports;
    d->nodes.get = get_nodes;
    d->nodes.count_weight = count_weight;
    selectors_init(&d->selectors);
    atomic_init(&d->next_id, 1);
    atomic_init(&d->gave_up, false);
    d->child_failed = false;
    buf_init(&d->protectors);
}

void driver_fini(struct driver *d)
{
    selectors_fini(&d->selectors);
    mem_free(d->candidates);
    buf_fini(&d->protectors);
}

static const struct system_process_ops supervisor_ops;

/* Returns the local supervisor with this pid, or NULL. The caller holds system_processes_lock, which keeps
 * the supervisor alive. Any thread may then read the supervisor's path, because the path never changes. */
static struct supervisor *find_supervisor(const struct rt *rt, struct pid pid)
{
    const struct system_process *n = system_process_find(rt, pid);
    return n && n->ops == &supervisor_ops ? n->data : NULL;
}

/* --- startup and name registration --- */

static void start_machine(struct thread *t, struct supervisor *s)
{
    s->phase = SUPERVISOR_RUNNING;
    /* A new root clears the failure of an earlier one, because a script may be retrying the job (see
     * driver_child_failed). */
    if (!supervisor_is_nested(s) && !s->is_dynamic)
        s->driver->child_failed = false;
    supervisor_begin(t, s);
}

/* Fails the start before the state machine has run, so there are no children to stop. */
static void fail_start(struct thread *t, struct supervisor *s, const struct buf *error, int err)
{
    enum reason reason = err == ERR_SUPERSEDED ? REASON_SUPERSEDED : REASON_SHUTDOWN;
    s->phase = SUPERVISOR_ENDED;
    process_fail_start(&s->process->proc, error ? error->data : NULL, error ? error->len : 0, err);
    system_process_finish(t, s->process, t->rt->reasons[reason]);
}

static void fail_name_taken(struct thread *t, struct supervisor *s, struct str name, struct pid owner)
{
    struct build b = BUILD_EMPTY;
    spawn_build_name_taken(&b, &t->rt->nodes, name, owner);
    int err = build_done(&b);
    fail_start(t, s, err ? NULL : b.buf, err);
    build_fini(&b);
}

/* Applies the spawn request and registers the supervisor's path and epoch. Returns false if the start has
 * failed. */
static bool apply_spawn(struct thread *t, struct supervisor *s, const struct spawn *spawn)
{
    struct place_ports *ports = &s->driver->ports;
    struct proc *p = &s->process->proc;
    struct pid owner = PID_NONE;
    int err = spawn_apply(t, p, spawn, s->starter, &owner);
    if (err == ERR_NAMETAKEN) {
        fail_name_taken(t, s, spawn->local_name, owner);
        return false;
    }

    if (!err && !sup_is_share(s->sup))
        err = ports->placed(ports->ctx, (const char *)s->path.data, s->path.len, (const char *)s->epoch.data,
                            s->epoch.len, p->pid);

    if (err)
        fail_start(t, s, NULL, err);
    return !err;
}

static void begin(struct thread *t, struct supervisor *s, const struct spawn *spawn)
{
    const char *name = s->sup->spec->name;
    if (!apply_spawn(t, s, spawn))
        return;

    /* Every node has a share with the same name, so a share does not register it in the cluster. */
    if (!name || sup_is_share(s->sup)) {
        start_machine(t, s);
        return;
    }

    s->process->proc.flags |= PROC_GLOBAL;
    int err = spawn_request_global(t, &s->process->proc, (struct str){name, strlen(name)}, &s->name_ref);
    if (err)
        fail_start(t, s, NULL, err);
}

/* Handles a message while the cluster-wide name is being registered. The supervisor can be stopped in this
 * phase, but refuses requests. */
static void handle_naming(struct thread *t, struct supervisor *s, struct msg *m)
{
    if (m->kind == MSG_REPLY && m->ref == s->name_ref) {
        if (m->flags & MSG_FAILED)
            fail_start(t, s, &(struct buf){.data = (uint8_t *)(uintptr_t)m->data, .len = m->len}, OK);
        else
            start_machine(t, s);
    } else if (m->kind == MSG_STOP || m->kind == MSG_PARENT_EXIT ||
               (m->kind == MSG_EXIT && !reason_is(m->data, m->len, "normal"))) {
        fail_start(t, s, NULL, reason_is(m->data, m->len, "superseded") ? ERR_SUPERSEDED : ERR_SHUTDOWN);
        if (m->kind == MSG_STOP) {
            calls_add(&s->process->proc.calls, m);
            m = NULL;
        }
    } else if (m->kind == MSG_CALL || m->kind == MSG_REQUEST) {
        proc_send_error(t, supervisor_pid(s), m->from, m->ref, ERR_NOSUPERVISOR,
                        "the supervisor is still starting");
    }

    msg_free(m);
}

static void handle(struct thread *t, struct system_process *n, struct msg *m)
{
    struct supervisor *s = n->data;
    if (s->phase == SUPERVISOR_NAMING) {
        handle_naming(t, s, m);
        return;
    }

    ASSERT(s->phase == SUPERVISOR_RUNNING);
    supervisor_on_message(t, s, m);
    msg_free(m);
}

/* --- exit --- */

/* A supervisor that shuts down *forgets* the unfinished children that were added at run time. If the parent
 * of `s` is on this node and is stopping too, adds the number of children that `s` and its subtree forgot to
 * the parent's count. A root that gives up can then report the total for its tree. */
static void add_forgotten_to_parent(struct rt *rt, const struct supervisor *s)
{
    pthread_mutex_lock(&rt->system_processes_lock);
    struct supervisor *parent = find_supervisor(rt, s->process->proc.parent);
    if (parent && parent->sup->phase == PHASE_STOPPING)
        parent->forgotten_below += s->sup->forgotten + s->forgotten_below;
    pthread_mutex_unlock(&rt->system_processes_lock);
}

static void end(struct thread *t, struct system_process *n)
{
    struct supervisor *s = n->data;
    if (s->phase == SUPERVISOR_RUNNING) { /* the supervisor was killed */
        supervisor_abandon(t, s, n->proc.exit);
        ASSERT(s->phase == SUPERVISOR_ENDED);
    }

    s->phase = SUPERVISOR_ENDED;
    choice_fail_all(t, s);
    add_forgotten_to_parent(t->rt, s);
    s->decides_exit = !supervisor_is_nested(s) && !s->is_dynamic;
}

static void supervisor_delete(struct supervisor *s)
{
    starts_forget_early(s);
    map_fini(&s->choices);
    pid_map_fini(&s->branches);
    if (s->sup)
        sup_delete(s->sup);
    buf_fini(&s->path);
    buf_fini(&s->epoch);
    mem_free(s->id);
    mem_free(s->child_id);
    mem_free(s);
}

static void gone(struct thread *t, struct pid pid, void *data)
{
    struct supervisor *s = data;
    supervisor_last_replies(t, s, pid);

    struct driver *d = s->driver;
    bool decides_exit = s->ready && s->decides_exit, gave_up = s->gave_up;
    if (decides_exit && s->child_failed)
        d->child_failed = true;

    info_log_end(s);
    supervisor_delete(s);

    if (decides_exit)
        atomic_store_explicit(&d->gave_up, gave_up, memory_order_release);
    if (decides_exit && gave_up && d->ports.root_gave_up)
        d->ports.root_gave_up(d->ports.root_ctx, t);
}

static const struct system_process_ops supervisor_ops = {
    .name = "supervisor", .handle = handle, .end = end, .gone = gone};

/* --- creation --- */

static int set_path(struct supervisor *s, const struct spawn *spawn, const char *name)
{
    if (spawn->path.s)
        return buf_append(&s->path, spawn->path.s, spawn->path.len);

    /* A root's path is its name. An unnamed root uses its id plus the host id, so that the path is never
     * reused. */
    if (name)
        return starts_escape(&s->path, name, strlen(name));
    int err = starts_escape(&s->path, s->id, strlen(s->id));
    return err ? err
               : buf_printf(&s->path, "#%llu",
                            (unsigned long long)nodes_get(&s->driver->rt->nodes, 0)->host_id);
}

static int set_epoch(struct supervisor *s, const struct spawn *spawn)
{
    struct place_ports *ports = &s->driver->ports;
    if (spawn->epoch.s)
        return buf_append(&s->epoch, spawn->epoch.s, spawn->epoch.len);

    uint64_t number = ports->root_epoch(ports->ctx, (const char *)s->path.data, s->path.len);
    return number ? buf_append_u64(&s->epoch, number) : ERR_NOMEM;
}

static char *make_id(struct driver *d, const char *name)
{
    char text[NODE_ID_MAX + 32];
    if (name)
        return mem_strndup(name, strlen(name));

    uint64_t n = atomic_fetch_add_explicit(&d->next_id, 1, memory_order_relaxed);
    int len = snprintf(text, sizeof text, "sup_%llu@%s", (unsigned long long)n, nodes_self_id(&d->rt->nodes));
    return mem_strndup(text, (size_t)len);
}

/* Follows the parents of `supervisor` as long as they are on this host, and returns the topmost supervisor.
 * If the topmost one is a helper, returns the root that owns the helper instead. Returns PID_NONE if
 * `supervisor` is not on this host. */
static struct pid owning_root(struct rt *rt, struct pid supervisor)
{
    struct pid root = PID_NONE;

    pthread_mutex_lock(&rt->system_processes_lock);
    for (const struct supervisor *s = find_supervisor(rt, supervisor); s;
         s = find_supervisor(rt, s->process->proc.parent))
        root = pid_is_none(s->order.owner) ? supervisor_pid(s) : s->order.owner;
    pthread_mutex_unlock(&rt->system_processes_lock);
    return root;
}

static struct supervisor *supervisor_new(struct driver *d, const struct spawn *spawn, const struct msg *m,
                                         struct sup_spec **spec)
{
    const char *name = (*spec)->name;
    struct supervisor *s = mem_zalloc(1, sizeof *s);
    if (!s)
        return NULL;

    s->driver = d;
    s->is_tree_unit = (*spec)->role == ROLE_TREE_UNIT;
    s->starter = m->from;
    s->coordinator = spawn->coordinator;
    s->guarded = spawn->flags & SPAWN_GUARDED;
    s->is_remote_child = spawn->flags & SPAWN_REMOTE_CHILD;

    /* A root is a helper if a supervised child started it. It is also a helper if its starter is only a part
     * of a child, such as the handler of a server's connection. A share is never a helper: a shared
     * supervisor belongs to the cluster, whichever process has started it. */
    bool may_be_helper = pid_is_none(spawn->parent) && pid_is_none(spawn->coordinator);
    struct pid above_starter = may_be_helper ? work_supervisor_of(d->rt, m->from) : PID_NONE;
    s->is_dynamic = (spawn->flags & SPAWN_DYNAMIC) || !pid_is_none(above_starter);
    s->order = (struct root_order){.serial = ++d->last_serial, .owner = owning_root(d->rt, above_starter)};

    map_init(&s->choices);
    s->tick_ms = s->armed_ms = TIME_INFINITY;
    list_init(&s->requests);
    buf_init(&s->path);
    buf_init(&s->epoch);
    mailbox_init(&s->early);

    s->id = make_id(d, name);
    s->child_id = spawn->child_id.s ? strndup_must(spawn->child_id.s, spawn->child_id.len) : NULL;
    if (!s->id || set_path(s, spawn, name) || set_epoch(s, spawn)) {
        supervisor_delete(s);
        return NULL;
    }

    struct sup_options options = {.id = s->id,
                                  .seed = env_random(d->rt->env),
                                  .now_ms = env_now_ms(d->rt->env),
                                  .wall_ms = env_wall_ms(d->rt->env),
                                  .tokens = &d->rt->next_ref,
                                  .nodes = &d->nodes,
                                  .is_shared = s->guarded,
                                  .is_nested = s->child_id != NULL,
                                  .is_bound = spawn->flags & SPAWN_BOUND,
                                  .is_by_update = spawn->flags & SPAWN_BY_UPDATE};
    sup_new(&s->sup, spec, &options);
    return s;
}

static void refuse_spec(struct thread *t, struct slot *slot, struct msg *m, const struct field_error *error)
{
    struct buf buf;
    buf_init(&buf);
    if (spec_error_encode(error, &buf) == 0)
        process_refuse(t, slot, m, buf.data, buf.len);
    else
        process_refuse_with(t, slot, m, error->code, NULL);
    buf_fini(&buf);
}

/* Creates the supervisor's process, or fails the spawn. */
static void create_process(struct driver *d, struct thread *t, struct slot *slot, struct msg *m,
                           const struct spawn *spawn, struct sup_spec **spec)
{
    struct supervisor *s = supervisor_new(d, spawn, m, spec);
    struct pid pid = m->to;
    if (!s || system_process_new(t, &supervisor_ops, s, RANK_USER, slot, &pid, &m, &s->process)) {
        if (s)
            supervisor_delete(s);
        process_refuse_with(t, slot, m, ERR_NOMEM, NULL);
        return;
    }

    begin(t, s, spawn);
}

static unsigned path_depth(const struct str *path)
{
    unsigned levels = 1;
    for (size_t i = 0; i < path->len; i++)
        levels += path->s[i] == '/';
    return levels;
}

/* Refuses a supervisor that is nested too deeply. The error shows its path. */
static void refuse_too_deep(struct thread *t, struct slot *slot, struct msg *m, const struct str *path)
{
    struct field_error error = {.code = ERR_SPEC};
    int shown = path->len < 200 ? (int)path->len : 200;
    snprintf(error.message, sizeof error.message, "supervisors are nested more than %u levels deep: %.*s%s",
             SUP_LEVELS_MAX, shown, path->s, path->len > 200 ? "..." : "");
    refuse_spec(t, slot, m, &error);
}

static enum sup_role role_of(const struct spawn *spawn)
{
    if (!pid_is_none(spawn->coordinator))
        return spawn->flags & SPAWN_TREE_AS_UNIT ? ROLE_TREE_UNIT : ROLE_UNITS;
    return (spawn->flags & SPAWN_UNIT) && path_depth(&spawn->path) == 1 ? ROLE_TREE : ROLE_PLAIN;
}

void driver_spawn(struct driver *d, struct thread *t, struct slot *slot, struct msg *m)
{
    struct spawn spawn;
    struct sup_spec *spec = NULL;
    struct field_error error;
    int err = spawn_unpack(&d->rt->nodes, m, &spawn);
    if (err || !spawn.spec) {
        process_refuse_with(t, slot, m, ERR_FORMAT, NULL);
        return;
    }
    if (path_depth(&spawn.path) > SUP_LEVELS_MAX) {
        refuse_too_deep(t, slot, m, &spawn.path);
        return;
    }

    err = sup_spec_read(&spec, role_of(&spawn), &d->selectors.names, spawn.spec, spawn.spec_len, &error);
    if (err) {
        refuse_spec(t, slot, m, &error);
        return;
    }

    create_process(d, t, slot, m, &spawn, &spec);
    sup_spec_delete(spec); /* NULL if the state machine has taken the spec */
}

/* --- queries about the host's supervisors --- */

struct pid_list {
    struct pid *out;
    size_t cap;
    size_t count;
    bool roots;
};

static bool is_root(const struct system_process *n)
{
    return n->ops == &supervisor_ops && !atomic_load_explicit(&n->proc.slot->parent, memory_order_relaxed);
}

static void add_to_list(void *ctx, struct thread *t, const struct system_process *n)
{
    struct pid_list *l = ctx;
    (void)t;
    if (n->ops != &supervisor_ops || (l->roots && !is_root(n)))
        return;
    if (!l->roots && ((const struct supervisor *)n->data)->is_tree_unit)
        return;

    if (l->count < l->cap)
        l->out[l->count] = n->proc.pid;
    l->count++;
}

size_t driver_list(struct driver *d, bool roots, struct pid *out, size_t cap)
{
    struct pid_list l = {out, cap, 0, roots};
    struct thread foreign = {.rt = d->rt, .index = THREAD_FOREIGN};
    system_process_each(&foreign, add_to_list, &l);
    return l.count;
}

/* The place of a root in driver_sort_roots. Keys are compared by `group`, then by `position`, then by
 * `serial`. All roots from the config share one group, in which `position` orders them. Any other root is a
 * group of its own. A helper takes the group and position of its owner, and follows the owner because its
 * serial is higher. */
struct sort_key {
    uint64_t group;
    uint32_t position;
    uint64_t serial;
    struct pid pid;
};

/* The caller holds system_processes_lock. */
static struct sort_key sort_key_of(const struct driver *d, struct pid pid)
{
    const struct supervisor *s = find_supervisor(d->rt, pid);
    ASSERT(s); /* only the system thread removes a supervisor */

    const struct supervisor *owner = find_supervisor(d->rt, s->order.owner);
    const struct root_order *order = owner ? &owner->order : &s->order;
    return (struct sort_key){.group = order->position ? d->config_serial : order->serial,
                             .position = order->position,
                             .serial = s->order.serial,
                             .pid = pid};
}

static int compare_keys(const void *left, const void *right)
{
    const struct sort_key *a = left, *b = right;
    if (a->group != b->group)
        return a->group < b->group ? -1 : 1;
    if (a->position != b->position)
        return a->position < b->position ? -1 : 1;
    return (a->serial > b->serial) - (a->serial < b->serial);
}

void driver_sort_roots(struct driver *d, struct pid *roots, size_t count)
{
    struct sort_key *keys = count > 1 ? mem_zalloc(count, sizeof *keys) : NULL;
    if (!keys)
        return;

    pthread_mutex_lock(&d->rt->system_processes_lock);
    for (size_t i = 0; i < count; i++)
        keys[i] = sort_key_of(d, roots[i]);
    pthread_mutex_unlock(&d->rt->system_processes_lock);

    qsort(keys, count, sizeof *keys, compare_keys);
    for (size_t i = 0; i < count; i++)
        roots[i] = keys[i].pid;
    mem_free(keys);
}

void driver_set_config_position(struct rt *rt, struct pid root, uint32_t position)
{
    ASSERT(position > 0);

    pthread_mutex_lock(&rt->system_processes_lock);
    struct supervisor *s = find_supervisor(rt, root);
    if (s) {
        s->order.position = position;
        if (s->driver->config_serial == 0)
            s->driver->config_serial = s->order.serial;
    }
    pthread_mutex_unlock(&rt->system_processes_lock);
}

struct child_search {
    struct pid pid;
    struct buf *path;
    bool found;
};

static void search_children(void *ctx, struct thread *t, const struct system_process *n)
{
    struct child_search *search = ctx;
    const struct supervisor *s = n->data;
    (void)t;
    if (search->found || n->ops != &supervisor_ops)
        return;

    const struct sup_child *c = children_by_pid(s->sup, search->pid);
    search->found = c && starts_append_path(search->path, &s->path, c->id) == OK;
}

bool driver_child_path(struct driver *d, struct pid pid, struct buf *out)
{
    struct child_search search = {pid, out, false};
    struct thread foreign = {.rt = d->rt, .index = THREAD_FOREIGN};
    system_process_each(&foreign, search_children, &search);
    return search.found;
}

int driver_protect(struct driver *d, struct pid by)
{
    return buf_append(&d->protectors, &by, sizeof by);
}

bool driver_child_failed(const struct driver *d)
{
    return d->child_failed;
}

static void find_root_except_helpers(void *ctx, struct thread *t, const struct system_process *n)
{
    bool *is_found = ctx;
    (void)t;
    if (is_root(n) && !((const struct supervisor *)n->data)->is_dynamic)
        *is_found = true;
}

bool driver_gave_up(struct driver *d)
{
    if (!atomic_load_explicit(&d->gave_up, memory_order_acquire))
        return false;

    bool has_root = false;
    struct thread foreign = {.rt = d->rt, .index = THREAD_FOREIGN};
    system_process_each(&foreign, find_root_except_helpers, &has_root);
    return !has_root;
}

bool driver_is_share(struct rt *rt, struct pid pid)
{
    pthread_mutex_lock(&rt->system_processes_lock);
    const struct supervisor *s = find_supervisor(rt, pid);
    bool is_share = s && !pid_is_none(s->coordinator);
    pthread_mutex_unlock(&rt->system_processes_lock);
    return is_share;
}

/* True if `above` is the same path as `path`, or the path of an ancestor. Unlike the process table, a path
 * also shows the ancestors on other nodes. However, a path omits the ancestors of an adopted supervisor (see
 * driver_adopt), because that supervisor keeps the path that it had as a root. */
static bool is_at_or_below(const struct buf *path, const struct buf *above)
{
    return path->len >= above->len && memcmp(path->data, above->data, above->len) == 0 &&
           (path->len == above->len || path->data[above->len] == '/');
}

enum adoption driver_adopt(struct rt *rt, struct pid pid, struct pid parent)
{
    enum adoption result = ADOPTED;

    /* The lock prevents two supervisors from adopting each other at the same time. */
    pthread_mutex_lock(&rt->system_processes_lock);
    const struct supervisor *s = find_supervisor(rt, pid), *by = find_supervisor(rt, parent);
    bool above = s && by && is_at_or_below(&by->path, &s->path);
    if (above || !pid_is_none(table_branch(&rt->table, parent, pid)))
        result = ADOPT_ABOVE;
    else if (!table_set_parent_of(&rt->table, pid, table_key(parent)))
        result = ADOPT_TAKEN;
    pthread_mutex_unlock(&rt->system_processes_lock);
    return result;
}
