#include "cluster/globals.h"

#include <stdio.h>
#include <string.h>
#include "base/err.h"
#include "base/log.h"
#include "cluster/start_server.h"
#include "proc/send.h"

#define CONFLICT_MESSAGE_ROOM (NAME_BYTES_MAX + PID_TEXT_MAX + 64u)
/* The delay before a REQUEST is repeated, if a peer reported an owner on a node that is already lost. */
#define RETRY_MS 50u

/* A registration in progress. */
struct name_request {
    struct list all;  /* linked into globals.requests */
    struct buf frame; /* the REQUEST; it is reused as the SET, so that sending the SET needs no memory */
    struct pid from;
    uint64_t ref;
    uint64_t number;
    uint64_t deadline_ms;
    /* A process that a peer reported as the name's owner, although the process's node is lost. The peer has
     * not noticed that loss yet. PID_NONE if there was no such report. */
    struct pid owner;
    uint64_t retry_ms; /* when to repeat the REQUEST because of `owner`; 0 if never */
    bool entered;      /* second round: the name is in the table, and the peers must answer with SEEN */
    bool was_replaced; /* another registration has since replaced this one in the table */
    uint64_t *peers;   /* the peers that have not yet replied in the current round */
    uint32_t peer_count;
    struct registration registration;
    char texts[];
};

static void request_delete(struct name_request *a)
{
    list_remove(&a->all);
    mem_free(a->peers);
    buf_fini(&a->frame);
    mem_free(a);
}

void globals_init(struct globals *g, struct rt *rt, struct thread *system, struct routes *routes,
                  struct placement *placement)
{
    memset(g, 0, sizeof *g);
    g->rt = rt;
    g->system = system;
    g->routes = routes;
    g->placement = placement;

    pthread_mutex_init(&g->lock, NULL);
    registrations_init(&g->registrations, rt);
    list_init(&g->requests);
}

void globals_fini(struct globals *g)
{
    while (!list_empty(&g->requests))
        request_delete(list_entry(g->requests.next, struct name_request, all));
    registrations_fini(&g->registrations);
    pthread_mutex_destroy(&g->lock);
}

void globals_hold(struct globals *g)
{
    pthread_mutex_lock(&g->lock);
}

void globals_release(struct globals *g)
{
    atomic_store_explicit(&g->count, g->registrations.names.count, memory_order_relaxed);
    pthread_mutex_unlock(&g->lock);
}

/* --- registrations as terms --- */

static void build_registration(struct globals *g, struct build *b, const struct registration *c)
{
    build_array(b, 5);
    build_string(b, c->name, c->name_len);
    build_pid_of(b, &g->rt->nodes, c->pid);
    build_uint(b, c->number);

    if (!c->place.path) {
        build_nil(b);
        build_nil(b);
        return;
    }
    build_string(b, c->place.path, c->place.path_len);
    build_string(b, c->place.epoch, c->place.epoch_len);
}

/* Reads a registration. Also records its number and its epoch, so that this node chooses higher ones in the
 * future. Errors: ERR_FORMAT, ERR_NOMEM. */
static int read_registration(struct globals *g, struct read *r, struct registration *c)
{
    int err = frame_read_array(r, 5);
    err = err ? err : frame_read_text(r, NAME_BYTES_MAX, &c->name, &c->name_len);
    err = err ? err : read_pid_of(r, &g->rt->nodes, &c->pid);
    err = err ? err : read_uint(r, &c->number);
    err = err ? err : frame_read_optional(r, PLACEMENT_PATH_MAX, &c->place.path, &c->place.path_len);
    err = err ? err : frame_read_optional(r, PLACEMENT_DEPTH_MAX * 8, &c->place.epoch, &c->place.epoch_len);
    if (err)
        return err == ERR_NOMEM ? err : ERR_FORMAT;

    if (pid_is_none(c->pid) || c->pid.node == NODE_UNKNOWN ||
        (c->place.path && placement_check_key(&c->place)))
        return ERR_FORMAT;
    /* Each new number must exceed all known numbers, so accepting a huge one could cause an overflow. */
    if (c->number > UINT64_MAX / 2)
        return ERR_FORMAT;

    if (c->number > g->number)
        g->number = c->number;
    return c->place.path ? placement_record_remote(g->placement, &c->place) : 0;
}

static void broadcast_free(struct globals *g, const struct registration *c)
{
    struct frame_out f;
    frame_begin(&f, CLUSTER_GLOBAL_FREE);
    build_array(&f.build, 2);
    build_string(&f.build, c->name, c->name_len);
    build_pid_of(&f.build, &g->rt->nodes, c->pid);
    frame_broadcast(&f, g->routes, 0);
}

/* --- looking up names --- */

struct pid globals_whereis(struct globals *g, const char *name, size_t len)
{
    struct pid pid = PID_NONE;
    if (atomic_load_explicit(&g->count, memory_order_relaxed) == 0)
        return pid;

    globals_hold(g);
    const struct registration_entry *e = registrations_winner(&g->registrations, name, len);
    if (e && registrations_is_alive(&g->registrations, e->registration.pid))
        pid = e->registration.pid;
    globals_release(g);
    return pid;
}

static bool is_newer_copy(const struct registration *c, const struct registration *owner)
{
    const struct place_key *a = &c->place, *b = &owner->place;
    return a->path && b->path && a->path_len == b->path_len && memcmp(a->path, b->path, a->path_len) == 0 &&
           epoch_compare(a->epoch, a->epoch_len, b->epoch, b->epoch_len) > 0;
}

/* True if the process is a local root that a shared supervisor started with a fencing token. The store has
 * already chosen this process, so the other nodes need not approve its name. */
static bool has_token(const struct globals *g, const struct registration *c)
{
    return c->place.path && nodes_is_self(&g->rt->nodes, c->pid.node) &&
           placement_has_token(g->placement, c->pid);
}

/* Returns the live process that owns the name which `c` requests, or PID_NONE. If `takes_over` is not NULL,
 * *takes_over is set to true if `c` is a newer copy of that owner and may therefore take over the name. */
static struct pid owner_of(struct globals *g, const struct registration *c, bool *takes_over)
{
    struct pid owner = PID_NONE;
    /* A newer copy may take the name from a live older copy only if a supervisor or the store decided to
     * replace that copy. So `c` must be a child, or a root with a fencing token. Any other root is just a
     * second supervisor with the same name. */
    bool may_replace =
        takes_over && c->place.path && (memchr(c->place.path, '/', c->place.path_len) || has_token(g, c));

    globals_hold(g);
    const struct registration_entry *e = registrations_winner(&g->registrations, c->name, c->name_len);
    bool alive = e && registrations_is_alive(&g->registrations, e->registration.pid);
    if (alive)
        owner = e->registration.pid;
    if (takes_over)
        *takes_over = alive && may_replace && is_newer_copy(c, &e->registration);
    globals_release(g);
    return owner;
}

/* --- name conflicts --- */

/* Logs that a process has lost its name and keeps running beside the winner. A supervisor is left out, because
 * it stops itself and logs that. */
static void log_running_loser(struct globals *g, const struct registration *c)
{
    const struct slot *slot = rt_slot(g->rt, c->pid);
    if (!slot || slot_is_system(slot))
        return;

    char name[256], process[PID_TEXT_MAX];
    snprintf(name, sizeof name, "%.*s", (int)c->name_len, c->name);
    pid_format(&g->rt->nodes, c->pid, process);
    log_warn(g->rt->log, "a process has lost its cluster-wide name to another, and is not stopped", "name",
             name, "process", process, NULL);
}

/* Sends { type = "name_conflict", name, winner } to a local process that has lost its name. */
static void notify_loser(struct globals *g, const struct registration *c)
{
    struct build b = BUILD_EMPTY;
    buf_reserve_must(b.buf, CONFLICT_MESSAGE_ROOM);
    build_map(&b, 3);
    build_kstring(&b, "type", "name_conflict");
    build_key(&b, "name");
    build_string(&b, c->name, c->name_len);
    build_kpid(&b, "winner", &g->rt->nodes, globals_whereis(g, c->name, c->name_len));

    struct msg *m = msg_from_build_must(MSG_INFO, &b);
    m->to = c->pid;
    proc_send_must(g->system, m);

    if (c->is_required)
        start_stop(g->rt, c->pid, REASON_SUPERSEDED);
    else
        log_running_loser(g, c);
}

/* Called for a local registration that lost its name. If the request for that registration is still in
 * progress, marks the request and returns true. The process then needs no `name_conflict` message, because
 * the reply to the request reports the conflict. */
static bool mark_request_replaced(struct globals *g, const struct registration *c)
{
    list_each(&g->requests, it)
    {
        struct name_request *a = list_entry(it, struct name_request, all);
        if (pid_eq(a->registration.pid, c->pid) && registration_same_name(&a->registration, c)) {
            a->was_replaced = true;
            return true;
        }
    }
    return false;
}

/* Inserts the registration; the table must be locked. Local registrations that lose to it are removed,
 * announced with FREE frames and returned in *losers. Pass that list to notify_losers after unlocking the
 * table. Errors: ERR_NOMEM. */
static int put_registration(struct globals *g, const struct registration *c,
                            struct registration_entry **losers)
{
    struct registration_entry *loser;
    *losers = NULL;

    int err = registrations_put(&g->registrations, c);
    while (!err && (loser = registrations_own_loser(&g->registrations, c->name, c->name_len)) != NULL) {
        registrations_detach(&g->registrations, loser);
        broadcast_free(g, &loser->registration);
        loser->rival = *losers;
        *losers = loser;
    }
    return err;
}

static void notify_losers(struct globals *g, struct registration_entry *losers)
{
    while (losers) {
        struct registration_entry *e = losers;
        losers = e->rival;
        if (!mark_request_replaced(g, &e->registration))
            notify_loser(g, &e->registration);
        mem_free(e);
    }
}

/* Stores a registration received from another node. Errors: ERR_NOMEM. */
static int learn(struct globals *g, const struct registration *c)
{
    struct registration_entry *losers;
    globals_hold(g);
    int err = put_registration(g, c, &losers);
    globals_release(g);
    notify_losers(g, losers);
    return err;
}

/* --- releasing names --- */

/* Removes every registration of the process. If `must_notify` is true, also notifies the other nodes. */
static void free_names(struct globals *g, struct pid pid, bool must_notify)
{
    struct registration_entry *e;
    globals_hold(g);
    while ((e = registrations_of_pid(&g->registrations, pid)) != NULL) {
        if (must_notify)
            broadcast_free(g, &e->registration);
        registrations_remove(&g->registrations, e);
    }
    globals_release(g);
}

void globals_end(struct globals *g, struct pid pid)
{
    free_names(g, pid, true);
}

void globals_forget(struct globals *g, struct pid pid)
{
    if (atomic_load_explicit(&g->count, memory_order_relaxed))
        free_names(g, pid, false);
}

bool globals_unregister(struct globals *g, const char *name, size_t len)
{
    globals_hold(g);
    struct registration_entry *e = registrations_winner(&g->registrations, name, len);
    bool alive = e && registrations_is_alive(&g->registrations, e->registration.pid);

    if (e) {
        broadcast_free(g, &e->registration);
        registrations_remove(&g->registrations, e);
    }
    globals_release(g);
    return alive;
}

/* Searches the entries for one name, starting at `e`. Returns the first whose process runs on the node
 * `index`, or NULL. */
static struct registration_entry *first_entry_on_node(struct globals *g, struct registration_entry *e,
                                                      uint32_t index)
{
    while (e && nodes_resolve(&g->rt->nodes, e->registration.pid.node) != index)
        e = e->rival;
    return e;
}

static void forget_node(struct globals *g, uint32_t index)
{
    uint32_t it = 0;
    const char *name;
    void *value;

    globals_hold(g);
    while (smap_next(&g->registrations.names, &it, &name, &value)) {
        struct registration_entry *first = value, *e;
        size_t len = first->registration.name_len;
        while (first && (e = first_entry_on_node(g, first, index)) != NULL) {
            bool only = !first->rival; /* removing the only entry also frees `name` */
            registrations_remove(&g->registrations, e);
            first = only ? NULL : registrations_winner(&g->registrations, name, len);
        }
    }
    globals_release(g);
}

/* --- lists --- */

void globals_each_root_on(struct globals *g, uint32_t index,
                          void (*visit)(void *ctx, const struct place_key *key), void *ctx)
{
    uint32_t it = 0;
    const char *name;
    void *value;

    globals_hold(g);
    while (smap_next(&g->registrations.names, &it, &name, &value)) {
        const struct registration_entry *e = first_entry_on_node(g, value, index);
        const struct place_key *place = e ? &e->registration.place : NULL;
        if (place && place->path && !memchr(place->path, '/', place->path_len))
            visit(ctx, place);
    }
    globals_release(g);
}

/* Builds a map from each name to its owner. The map may include an owner that has just exited, because the
 * size of the map is written first and so no entry can be skipped. */
void globals_build(struct globals *g, struct build *b)
{
    uint32_t it = 0;
    const char *name;
    void *value;

    globals_hold(g);
    build_map(b, g->registrations.names.count);
    while (smap_next(&g->registrations.names, &it, &name, &value)) {
        const struct registration *c = &((const struct registration_entry *)value)->registration;
        build_string(b, c->name, c->name_len);
        build_pid_of(b, &g->rt->nodes, c->pid);
    }
    globals_release(g);
}

uint32_t globals_export(struct globals *g, uint32_t *it, uint32_t max, struct build *b)
{
    uint32_t count = 0;
    const char *name;
    void *value;
    while (count < max && smap_next(&g->registrations.names, it, &name, &value)) {
        const struct registration *c = &((const struct registration_entry *)value)->registration;
        if (!nodes_is_self(&g->rt->nodes, c->pid.node) || !registrations_is_alive(&g->registrations, c->pid))
            continue;
        build_registration(g, b, c);
        count++;
    }
    return count;
}

int globals_merge(struct globals *g, struct read *r)
{
    struct registration c;
    int err = read_registration(g, r, &c);
    /* This host is the authority on its own processes, so a peer's report about them is ignored. */
    if (err || nodes_is_self(&g->rt->nodes, c.pid.node))
        return err;
    return learn(g, &c);
}

/* --- registration: replies --- */

static void reply_error(struct globals *g, struct pid from, uint64_t ref, int err, const char *text)
{
    proc_send_error(g->system, g->rt->system, from, ref, err, text);
}

static void reply_taken(struct globals *g, const struct registration *c, struct pid from, uint64_t ref,
                        struct pid owner)
{
    struct build b = BUILD_EMPTY;
    build_map(&b, 4);
    build_kstring(&b, "code", err_name(ERR_NAMETAKEN));
    char text[NAME_BYTES_MAX + 40];
    snprintf(text, sizeof text, "the cluster-wide name %.*s is already registered", (int)c->name_len,
             c->name);
    build_kstring(&b, "message", text);
    build_key(&b, "name");
    build_string(&b, c->name, c->name_len);
    build_kpid(&b, "owner", &g->rt->nodes, owner);

    proc_send_built_error(g->system, g->rt->system, from, ref, ERR_NAMETAKEN, &b);
}

static void fail_taken(struct globals *g, struct name_request *a, struct pid owner)
{
    reply_taken(g, &a->registration, a->from, a->ref, owner);
    request_delete(a);
}

static void fail(struct globals *g, struct name_request *a, int err, const char *text)
{
    reply_error(g, a->from, a->ref, err, text);
    request_delete(a);
}

static void enter(struct globals *g, struct name_request *a);

/* Completes a request after the SET round, and replies to the caller. Another registration may have won the
 * name during that round, and the request then fails. But if that winner has already exited, the name is
 * free, so the SET round is repeated instead. */
static void finish(struct globals *g, struct name_request *a)
{
    struct pid owner = owner_of(g, &a->registration, NULL);
    if (!pid_is_none(owner) && !pid_eq(owner, a->registration.pid)) {
        fail_taken(g, a, owner);
    } else if (pid_is_none(owner) && a->was_replaced) {
        enter(g, a);
    } else if (!registrations_is_alive(&g->registrations, a->registration.pid)) {
        fail(g, a, ERR_NOPROC, NULL);
    } else if (proc_send_reply(g->system, g->rt->system, a->from, a->ref, NULL, 0)) {
        fail(g, a, ERR_NOMEM, NULL);
    } else {
        request_delete(a);
    }
}

/* --- registration: the two rounds --- */

/* Records the peers that must reply to the next frame from send_to_peers. Errors: ERR_NOMEM. */
static int list_peers(struct globals *g, struct name_request *a)
{
    mem_free(a->peers);
    return routes_list(g->routes, &a->peers, &a->peer_count);
}

static void send_to_peers(struct globals *g, struct name_request *a, enum frame_kind kind)
{
    a->frame.data[0] = (uint8_t)kind;
    routes_broadcast(g->routes, 0, CLUSTER_KEY, a->frame.data, a->frame.len);
}

struct owner_check {
    struct globals *globals;
    struct pid pid;
};

/* Releases the names of a process if it has exited. A process may exit while its request waits for the peers.
 * globals_end then finds nothing to release, and the name that is entered afterwards would stay forever. This
 * check runs on the process's own thread, so the process cannot exit concurrently. */
static void release_names_if_exited(struct thread *t, void *arg)
{
    struct owner_check check;
    memcpy(&check, arg, sizeof check);
    if (!table_find(&t->rt->table, check.pid))
        globals_end(check.globals, check.pid);
}

static void schedule_owner_check(struct globals *g, struct pid pid)
{
    struct slot *slot = table_find(&g->rt->table, pid);
    struct owner_check check = {g, pid};
    if (!slot) {
        globals_end(g, pid);
        return;
    }

    uint32_t thread = atomic_load_explicit(&slot->thread, memory_order_relaxed);
    thread_post_copy_must(g->system, thread, release_names_if_exited, &check, sizeof check);
}

/* Enters the name in the table and sends SET to the peers, unless another registration has won. */
static void enter(struct globals *g, struct name_request *a)
{
    const struct registration *c = &a->registration;
    struct registration_entry *losers = NULL;
    struct pid pid = c->pid;
    int err = list_peers(g, a);

    globals_hold(g);
    err = err ? err : put_registration(g, c, &losers);
    bool lost = !err && !registrations_find(&g->registrations, c->name, c->name_len, pid);
    if (!err && !lost) {
        a->entered = true;
        a->retry_ms = 0;
        a->was_replaced = false;
        send_to_peers(g, a, CLUSTER_GLOBAL_SET);
    }
    globals_release(g);
    notify_losers(g, losers);

    if (err) {
        fail(g, a, err, NULL);
    } else if (lost) {
        fail_taken(g, a, owner_of(g, c, NULL));
    } else {
        placement_confirm(g->placement, pid);
        schedule_owner_check(g, pid);
        if (a->peer_count == 0)
            finish(g, a);
    }
}

static void next_round(struct globals *g, struct name_request *a)
{
    if (a->entered)
        finish(g, a);
    else
        enter(g, a);
}

static void request_from_peers(struct globals *g, struct name_request *a)
{
    send_to_peers(g, a, CLUSTER_GLOBAL_REQUEST);
    if (a->peer_count == 0)
        enter(g, a);
}

static struct name_request *request_new(struct globals *g, const struct registration *c, struct pid from,
                                        uint64_t ref)
{
    struct frame_out f;
    struct name_request *a = mem_zalloc(1, sizeof *a + registration_room(c));
    if (!a)
        return NULL;

    registration_copy(&a->registration, c, a->texts);
    a->from = from;
    a->ref = ref;
    a->number = ++g->next_request;
    list_init(&a->all);

    frame_begin(&f, CLUSTER_GLOBAL_REQUEST);
    build_array(&f.build, 2);
    build_uint(&f.build, a->number);
    build_registration(g, &f.build, c);
    int err = build_done(&f.build);
    a->frame = f.buf;

    if (!err && list_peers(g, a) == 0)
        return a;
    request_delete(a);
    return NULL;
}

/* Resolves a conflict between the new request `theirs` and a local request for the same name that is still in
 * its REQUEST round. If the local request wins, stores its process in *ours and returns false. Otherwise
 * fails the local request, if there is one, and returns true. */
static bool yield_name_to_winner(struct globals *g, const struct registration *theirs, struct pid *ours)
{
    struct name_request *same = NULL;
    list_each(&g->requests, it)
    {
        struct name_request *a = list_entry(it, struct name_request, all);
        if (!same && !a->entered && registration_same_name(&a->registration, theirs))
            same = a;
    }

    if (!same || pid_eq(same->registration.pid, theirs->pid))
        return true;

    /* If `theirs` is local too, the earlier request wins. Otherwise the node with the lower id wins. */
    if (nodes_is_self(&g->rt->nodes, theirs->pid.node) ||
        registrations_compare_owners(&g->registrations, same->registration.pid, theirs->pid) < 0) {
        *ours = same->registration.pid;
        return false;
    }

    fail_taken(g, same, theirs->pid);
    return true;
}

/* True if the process is known to have exited. A process of an unknown host counts as exited, because that
 * host may be a previous incarnation of this node. */
static bool has_ended(const struct globals *g, struct pid pid)
{
    if (nodes_is_self(&g->rt->nodes, pid.node))
        return !table_find(&g->rt->table, pid);
    return pid.node == NODE_UNKNOWN;
}

void globals_register(struct globals *g, const char *name, size_t len, struct pid pid, struct pid from,
                      uint64_t ref, bool is_required)
{
    struct place_text text;
    struct registration c = {.name = name, .name_len = len, .pid = pid, .is_required = is_required};
    bool takes_over;

    if (has_ended(g, pid)) {
        reply_error(g, from, ref, ERR_NOPROC, NULL);
        return;
    }
    if (len == 0 || len > NAME_BYTES_MAX || !nodes_is_self(&g->rt->nodes, pid.node)) {
        reply_error(g, from, ref, ERR_ARGUMENT,
                    len && len <= NAME_BYTES_MAX
                        ? "a cluster-wide name must be registered on the node where its process is running"
                        : NULL);
        return;
    }

    (void)placement_of(g->placement, pid, &c.place, &text); /* most processes have no placement */
    struct pid owner = owner_of(g, &c, &takes_over);
    bool other = !pid_is_none(owner) && !pid_eq(owner, pid);
    if ((other && !takes_over) || !yield_name_to_winner(g, &c, &owner)) {
        reply_taken(g, &c, from, ref, owner);
        return;
    }

    c.number = ++g->number;
    struct name_request *a = request_new(g, &c, from, ref);
    if (!a) {
        reply_error(g, from, ref, ERR_NOMEM, NULL);
        return;
    }

    a->deadline_ms = env_now_ms(g->rt->env) + GLOBALS_REGISTER_MS;
    list_push_back(&g->requests, &a->all);
    if (has_token(g, &a->registration))
        enter(g, a);
    else
        request_from_peers(g, a);
}

/* --- frames --- */

static int receive_request(struct globals *g, uint64_t peer, uint64_t number, struct read *r)
{
    struct frame_out f;
    struct registration c;
    bool takes_over;
    int err = read_registration(g, r, &c);
    if (err)
        return err;

    struct pid owner = owner_of(g, &c, &takes_over);
    if (takes_over || pid_eq(owner, c.pid))
        owner = PID_NONE;
    if (pid_is_none(owner))
        (void)yield_name_to_winner(g, &c, &owner);

    frame_begin(&f, CLUSTER_GLOBAL_REPLY);
    build_array(&f.build, 2);
    build_uint(&f.build, number);
    build_pid_of(&f.build, &g->rt->nodes, owner);
    (void)frame_send(&f, g->routes, peer);
    return 0;
}

static int receive_set(struct globals *g, uint64_t peer, uint64_t number, struct read *r)
{
    struct frame_out f;
    struct registration c;
    int err = read_registration(g, r, &c);
    if (!err && nodes_is_self(&g->rt->nodes, c.pid.node))
        err = ERR_FORMAT;
    err = err ? err : learn(g, &c);
    if (err)
        return err;

    frame_begin(&f, CLUSTER_GLOBAL_SEEN);
    build_array(&f.build, 1);
    build_uint(&f.build, number);
    (void)frame_send(&f, g->routes, peer);
    return 0;
}

static struct name_request *find_request(struct globals *g, uint64_t number)
{
    list_each(&g->requests, it)
    {
        struct name_request *a = list_entry(it, struct name_request, all);
        if (a->number == number)
            return a;
    }
    return NULL;
}

/* Records a peer's reply, and starts the next round once all peers have replied. */
static void peer_replied(struct globals *g, struct name_request *a, uint64_t peer)
{
    uint32_t kept = 0;
    bool found = false;
    for (uint32_t i = 0; i < a->peer_count; i++) {
        if (a->peers[i] == peer)
            found = true;
        else
            a->peers[kept++] = a->peers[i];
    }
    a->peer_count = kept;

    if (found && kept == 0)
        next_round(g, a);
}

/* `peer` has reported that `owner` has the name. Only the owner's own node is trusted on that, because other
 * nodes may not know yet that the owner has exited. Returns true if the report can therefore be ignored: the
 * owner runs either on this node, or on a third node that is connected and sends its own reply. */
static bool owner_will_reply(struct globals *g, uint64_t peer, struct pid owner)
{
    uint64_t route = routes_get(g->routes, owner.node);
    return nodes_is_self(&g->rt->nodes, owner.node) || (route && route != peer);
}

static int receive_reply(struct globals *g, uint64_t peer, uint64_t number, struct read *r)
{
    struct pid owner;
    int err = read_pid_of(r, &g->rt->nodes, &owner);
    struct name_request *a = find_request(g, number);
    if (err || !a || a->entered)
        return err;

    if (pid_is_none(owner) || owner_will_reply(g, peer, owner)) {
        peer_replied(g, a, peer);
    } else if (owner.node != NODE_UNKNOWN && !routes_get(g->routes, owner.node)) {
        /* The owner's node is lost, but the peer has not noticed that yet. The REQUEST is repeated until the
         * peer has released the name. If the deadline passes first, the request fails with name_taken. */
        a->owner = owner;
        a->retry_ms = env_now_ms(g->rt->env) + RETRY_MS;
    } else {
        fail_taken(g, a, owner);
    }
    return 0;
}

static int receive_free(struct globals *g, struct read *r)
{
    const char *name;
    size_t name_len;
    struct pid pid;
    int err = frame_read_text(r, NAME_BYTES_MAX, &name, &name_len);
    err = err ? err : read_pid_of(r, &g->rt->nodes, &pid);
    if (err || pid_is_none(pid))
        return err == ERR_NOMEM ? err : ERR_FORMAT;

    globals_hold(g);
    struct registration_entry *e = registrations_find(&g->registrations, name, name_len, pid);
    /* Another node unregistered the name of a local process. That node may not be connected to every node
     * that knows the name, so the owner's node broadcasts the FREE frame again. */
    if (e && nodes_is_self(&g->rt->nodes, pid.node))
        broadcast_free(g, &e->registration);
    if (e)
        registrations_remove(&g->registrations, e);
    globals_release(g);
    return 0;
}

int globals_receive(struct globals *g, enum frame_kind kind, uint64_t peer, const uint8_t *data, size_t len)
{
    struct read r;
    uint64_t number;
    read_init(&r, data, len);
    int err = frame_read_array(&r, kind == CLUSTER_GLOBAL_SEEN ? 1 : 2);
    if (!err && kind == CLUSTER_GLOBAL_FREE)
        return receive_free(g, &r);

    err = err ? err : read_uint(&r, &number);
    if (err)
        return err;

    switch (kind) {
    case CLUSTER_GLOBAL_REQUEST:
        return receive_request(g, peer, number, &r);
    case CLUSTER_GLOBAL_REPLY:
        return receive_reply(g, peer, number, &r);
    case CLUSTER_GLOBAL_SET:
        return receive_set(g, peer, number, &r);
    case CLUSTER_GLOBAL_SEEN: {
        struct name_request *a = find_request(g, number);
        if (a && a->entered)
            peer_replied(g, a, peer);
        return 0;
    }
    default:
        return ERR_FORMAT;
    }
}

/* --- timeouts and node loss --- */

void globals_node_lost(struct globals *g, uint32_t index, uint64_t peer)
{
    forget_node(g, index);
    list_each_safe(&g->requests, it) peer_replied(g, list_entry(it, struct name_request, all), peer);
}

void globals_tick(struct globals *g, uint64_t now_ms)
{
    list_each_safe(&g->requests, it)
    {
        struct name_request *a = list_entry(it, struct name_request, all);
        if (now_ms >= a->deadline_ms && !a->entered && !pid_is_none(a->owner)) {
            fail_taken(g, a, a->owner);
        } else if (now_ms >= a->deadline_ms) {
            /* Peers that have not replied in time do not block the registration. */
            next_round(g, a);
        } else if (a->retry_ms && now_ms >= a->retry_ms) {
            a->retry_ms = 0;
            if (list_peers(g, a) == 0) /* if out of memory, the request waits for its deadline */
                request_from_peers(g, a);
        }
    }
}

uint64_t globals_next(const struct globals *g)
{
    uint64_t next = TIME_FOREVER;
    list_each(&g->requests, it)
    {
        const struct name_request *a = list_entry(it, struct name_request, all);
        uint64_t due_ms = a->retry_ms ? a->retry_ms : a->deadline_ms;
        next = due_ms < next ? due_ms : next;
    }
    return next;
}

void globals_leave(struct globals *g)
{
    list_each_safe(&g->requests, it)
    {
        struct name_request *a = list_entry(it, struct name_request, all);
        if (!a->entered)
            fail(g, a, ERR_NOCONNECTION, "this node left the cluster before the other nodes replied");
    }
}
