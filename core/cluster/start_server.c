#include "cluster/start_server.h"

#include <stdio.h>
#include <string.h>
#include "base/alloc.h"
#include "base/assert.h"
#include "base/err.h"
#include "proc/delay.h"
#include "proc/send.h"

/* The process that requested the start, and the ref of its call. */
struct caller {
    struct pid pid;
    uint64_t ref;
};

/* The record of one start request. A start is *held* while it waits for older copies of the child to exit.
 * The record of a remote request outlives the reply, so that the caller can still cancel the start. */
struct served {
    struct list all;  /* linked into start_server.all */
    struct list held; /* linked into start_server.held while waiting for older copies */
    uint32_t node;    /* the caller's node, or 0 for this host */
    struct caller caller;
    struct pid reserved; /* the pid reserved for the new process */
    struct pid pid;      /* the pid that the reply reported */
    struct msg *spawn;   /* the SPAWN message while waiting for older copies, otherwise NULL */
    /* Before the reply, the time at which the start times out. After the reply, the time at which this record
     * is removed. */
    uint64_t deadline_ms;
    bool replied;
    bool is_cancelled; /* a cancellation has arrived before the reply */
    /* True if the new process need not be stopped when the caller's node is lost. That is the case once the
     * caller has confirmed that it received the reply. For a supervised child it is true from the beginning,
     * because the child exits anyway when its supervisor is lost. */
    bool confirmed;
};

void start_server_init(struct start_server *s, struct rt *rt, struct thread *system,
                       struct placement *placement, const struct cluster_callbacks *host,
                       const struct start_server_ports *ports)
{
    memset(s, 0, sizeof *s);
    s->rt = rt;
    s->system = system;
    s->placement = placement;
    s->host = host;
    s->ports = *ports;

    smap_init(&s->logged_mismatches);
    pthread_mutex_init(&s->lock, NULL);
    map_init(&s->served);
    list_init(&s->all);
    list_init(&s->held);
    s->due_ms = TIME_FOREVER;
}

static bool is_alive(const struct start_server *s, struct pid pid)
{
    return table_find(&s->rt->table, pid) != NULL;
}

static uint64_t now_ms(const struct start_server *s)
{
    return env_now_ms(s->rt->env);
}

/* Returns the expiry time for a completed start. The time is rounded up to a whole second, because each
 * distinct deadline costs a scan of all records. */
static uint64_t record_expiry_ms(const struct start_server *s)
{
    return (now_ms(s) + START_KEEP_MS + 999) / 1000 * 1000;
}

/* --- records; the caller must hold the lock --- */

static uint64_t key_of(uint32_t node, uint64_t ref)
{
    return (uint64_t)node << 32 | (uint32_t)ref;
}

static void set_deadline(struct start_server *s, struct served *r, uint64_t at_ms)
{
    r->deadline_ms = at_ms;
    s->due_ms = at_ms < s->due_ms ? at_ms : s->due_ms;
}

/* Removes the record from the server, and appends it to the list `to`. */
static void detach(struct start_server *s, struct served *r, struct list *to)
{
    if (r->node)
        map_remove(&s->served, key_of(r->node, r->caller.ref));
    list_remove(&r->all);
    list_remove(&r->held);
    list_push_back(to, &r->all);
}

static void free_record(struct served *r)
{
    list_remove(&r->all);
    msg_free(r->spawn);
    mem_free(r);
}

/* Unlike the other functions in this section, this function takes the lock itself. */
static void remove_record(struct start_server *s, struct served *r)
{
    struct list removed;
    list_init(&removed);

    pthread_mutex_lock(&s->lock);
    detach(s, r, &removed);
    pthread_mutex_unlock(&s->lock);

    free_record(r);
}

/* Creates the record of a start. `held` is the SPAWN message if the start must wait for older copies, and
 * otherwise NULL. Returns NULL if out of memory. */
static struct served *add_record(struct start_server *s, uint32_t node, struct caller caller,
                                 struct msg *held, uint64_t deadline_ms)
{
    struct served *r = mem_zalloc(1, sizeof *r);
    if (!r || (node && map_put(&s->served, key_of(node, caller.ref), r))) {
        mem_free(r);
        return NULL;
    }

    r->node = node;
    r->caller = caller;
    r->spawn = held;
    set_deadline(s, r, deadline_ms);

    list_push_back(&s->all, &r->all);
    list_init(&r->held);
    if (held)
        list_push_back(&s->held, &r->held);
    return r;
}

void start_server_fini(struct start_server *s)
{
    while (!list_empty(&s->all))
        free_record(list_entry(s->all.next, struct served, all));
    map_fini(&s->served);
    smap_fini(&s->logged_mismatches);
    pthread_mutex_destroy(&s->lock);
}

/* --- stopping processes --- */

void start_stop(struct rt *rt, struct pid pid, enum reason reason)
{
    struct thread foreign;
    thread_init(&foreign, rt, THREAD_FOREIGN);
    proc_send_stop(&foreign, PID_NONE, pid, rt->reasons[reason], START_STOP_MS);
    delay_kill(&foreign, pid, START_STOP_MS);
    thread_fini(&foreign);
}

static void stop_unwanted(struct start_server *s, struct pid pid, enum reason reason)
{
    if (pid_is_none(pid) || !is_alive(s, pid))
        return;
    atomic_fetch_add_explicit(&s->late, 1, memory_order_relaxed);
    start_stop(s->rt, pid, reason);
}

static void kill_start(struct thread *t, struct pid reserved)
{
    proc_send_signal(t, MSG_KILL, PID_NONE, reserved, 0, NULL);
}

/* Cancels a start that has not replied yet. If the starting process has cleanup to do, it is sent CALL_ENDED,
 * just as if a local caller had stopped waiting. Any other process is killed, which works even if its `init`
 * blocks the thread. If the killed process is a supervisor, its children become orphans and stop. */
static void cancel_start(struct start_server *s, const struct served *r)
{
    const struct slot *slot = rt_slot(s->rt, r->reserved);
    if (slot && table_has_cleanup(slot))
        proc_send_signal(s->system, MSG_CALL_ENDED, r->caller.pid, r->reserved, r->caller.ref, NULL);
    else
        kill_start(s->system, r->reserved);
}

static void refuse(struct start_server *s, struct caller caller, int err, const char *message)
{
    struct pid by = {0, CANCEL_SLOT, (uint32_t)caller.ref};
    remote_start_fail(s->system, by, caller.pid, caller.ref, err, message, nodes_self_id(&s->rt->nodes));
}

/* --- starting --- */

/* Returns the number of the node on which `parent` runs. Returns 0 if the parent is local or there is no
 * parent. */
static uint32_t node_of_supervisor(const struct start_server *s, struct pid parent)
{
    bool local = pid_is_none(parent) || nodes_is_self(&s->rt->nodes, parent.node);
    return local ? 0 : nodes_resolve(&s->rt->nodes, parent.node);
}

/* Returns the index of the thread for the new process, or an error. */
static int thread_for(const struct start_server *s, const struct spawn *spawn)
{
    const struct cluster_callbacks *host = s->host;
    if (spawn->what == SPAWN_SUPERVISOR)
        return THREAD_SYSTEM;
    if (!(spawn->flags & SPAWN_OWN_WORKER))
        return (int)s->rt->ports.spread(s->rt, spawn->parent, spawn->name.s, spawn->name.len, false);
    if (!host->add_thread)
        return ERR_SIMULATION;
    return host->add_thread(host->ctx, spawn->name.s, spawn->name.len, spawn_rank(spawn->flags));
}

/* Like thread_for, for a start that this host requested. A function or a behaviour table must run on the
 * worker that created it. */
static int thread_for_local_start(const struct start_server *s, const struct spawn *spawn)
{
    struct read r;
    struct value v;
    read_init(&r, spawn->function, spawn->function_len);
    if (!spawn->function || (spawn->flags & SPAWN_OWN_WORKER) || read_next(&r, &v) || v.type != TERM_FUNCTION)
        return thread_for(s, spawn);

    /* An encoded function begins with the index of its worker, as a big-endian number. */
    const uint8_t *worker = (const uint8_t *)v.as.str.bytes;
    return (int)((uint32_t)worker[0] << 24 | (uint32_t)worker[1] << 16 | (uint32_t)worker[2] << 8 |
                 worker[3]);
}

/* Reserves a slot in the process table for a new process on `thread`, and stores the pid in *reserved.
 * `thread` is the result of thread_for. If it is an error code, that error is returned. */
static int reserve(struct start_server *s, int thread, const struct spawn *spawn, struct pid *reserved)
{
    struct rt *rt = s->rt;
    struct slot *slot;
    uint32_t node = atomic_load_explicit(&rt->nodes.self, memory_order_acquire);
    if (thread < 0)
        return thread;

    int err = table_reserve(&rt->table, (uint32_t)thread, spawn_rank(spawn->flags), node, &slot, reserved);
    if (spawn->flags & SPAWN_OWN_WORKER)
        s->host->own_thread(s->host->ctx, (uint32_t)thread, err ? PID_NONE : *reserved);
    return err;
}

static struct place_key place_key_of(const struct spawn *spawn)
{
    return (struct place_key){spawn->path.s, spawn->path.len, spawn->epoch.s, spawn->epoch.len};
}

/* Reserves a slot if necessary, records the placement, and sends the SPAWN. This order ensures that the copy
 * is in the placement table before it can run. On error, the slot is released. */
static int launch(struct start_server *s, struct thread *t, const struct spawn *spawn, struct msg **take,
                  struct pid *reserved)
{
    struct msg *m = *take;
    struct place_key key = place_key_of(spawn);
    int err = pid_is_none(*reserved) ? reserve(s, thread_for(s, spawn), spawn, reserved) : 0;
    if (err)
        return err;

    if (key.path && is_alive(s, *reserved))
        err = placement_add(s->placement, &key, *reserved, node_of_supervisor(s, spawn->parent));
    if (err) { /* without a placement, the process could not be superseded */
        kill_start(t, *reserved);
        *reserved = PID_NONE;
        return err;
    }

    m->to = *reserved;
    *take = NULL;
    spawn_admit(t, m, spawn->weight);
    return 0;
}

/* Logs a version mismatch, once for each combination of behaviour and node. */
static void log_version_mismatch(struct start_server *s, const struct str *name, const char *peer)
{
    char log_key[512], text[256];
    int len =
        snprintf(log_key, sizeof log_key, "%.*s@%s", name->len < 128 ? (int)name->len : 128, name->s, peer);
    if (smap_get(&s->logged_mismatches, log_key, (size_t)len))
        return;
    (void)smap_put(&s->logged_mismatches, log_key, (size_t)len, s);

    snprintf(text, sizeof text, "%.*s", (int)(name->len < 255 ? name->len : 255), name->s);
    log_warn(s->rt->log,
             "another node asked to start a behaviour, but the two nodes have different versions of the "
             "behaviour's file",
             "behavior", text, "peer_node", peer, NULL);
}

/* Compares the hash of the requesting node's behaviour file with the hash of the local file. A difference is
 * only logged, and does not fail the start. */
static int check_version(struct start_server *s, uint32_t node, const struct spawn *spawn)
{
    uint8_t own[32];
    if (!spawn->hash.s || !spawn->name.s || !s->host->behavior_hash)
        return 0;
    if (spawn->hash.len != sizeof own)
        return ERR_FORMAT;

    if (!s->host->behavior_hash(s->host->ctx, spawn->name.s, spawn->name.len, own) ||
        memcmp(own, spawn->hash.s, sizeof own) == 0)
        return 0;
    log_version_mismatch(s, &spawn->name, nodes_get(&s->rt->nodes, node)->id);
    return 0;
}

/* Checks that the copy may start on this node, and stops any older copies. *older receives the number of
 * copies that the start must wait for. */
static int check_place(struct start_server *s, const struct spawn *spawn, uint32_t *older)
{
    struct place_key key = place_key_of(spawn);
    *older = 0;
    if (!key.path)
        return 0;

    int err = key.path_len > PLACEMENT_PATH_MAX ? ERR_TOOLARGE : placement_check_key(&key);
    err = err ? err : placement_may(s->placement, &key);
    return err ? err : placement_supersede(s->placement, &key, false, older);
}

/* A probe (SPAWN_PROBE) checks the node's capacity but reserves none of that capacity, because a dry run,
 * which starts no child, also sends probes. */
static void reply_to_probe(struct start_server *s, const struct msg *m, const struct spawn *probe)
{
    const struct str *name = &probe->name;
    struct pid by = {0, CANCEL_SLOT, (uint32_t)m->ref};
    if (probe->flags & SPAWN_BY_UPDATE) {
        if (nodes_is_self(&s->rt->nodes, probe->parent.node))
            table_set_weight(&s->rt->table, probe->parent, probe->weight, false);
    } else if (name->s && s->host->has_behavior && !s->host->has_behavior(s->host->ctx, name->s, name->len)) {
        char message[256 + NODE_ID_MAX + 40];
        snprintf(message, sizeof message, "there is no behaviour '%.*s' on %s",
                 name->len < 255 ? (int)name->len : 255, name->s, nodes_self_id(&s->rt->nodes));
        refuse(s, (struct caller){m->from, m->ref}, ERR_NOBEHAVIOR, message);
        return;
    } else if (!table_weight_fits(&s->rt->table, probe->weight)) {
        spawn_refuse_weight(s->system, m, by, probe->weight);
        return;
    }

    proc_send_small_reply(s->system, by, m->from, m->ref, NULL, 0);
}

/* Refuses a remote child because this node has no valid lease (proc/lease.h). The supervisor tries another
 * node. */
static void decline_remote_child(struct start_server *s, struct caller caller)
{
    struct pid by = {0, CANCEL_SLOT, (uint32_t)caller.ref};
    char message[NODE_ID_MAX + 32];
    struct build b = BUILD_EMPTY;
    snprintf(message, sizeof message, "%s has no valid lease", nodes_self_id(&s->rt->nodes));

    build_map(&b, 3);
    build_kstring(&b, "code", err_name(ERR_NONODE));
    build_kstring(&b, "message", message);
    build_kbool(&b, "declined", true);

    if (build_done(&b))
        refuse(s, caller, ERR_NONODE, message);
    else
        proc_send_failure(s->system, by, caller.pid, caller.ref, b.buf->data, b.buf->len);
    build_fini(&b);
}

/* Handles a start request from another node, and takes ownership of the message. Most failures are sent to
 * the caller as a reply. An error is returned only for a malformed request, and the session must then end. */
static int serve(struct start_server *s, uint32_t node, struct msg *m)
{
    struct spawn spawn;
    struct served *r = NULL;
    struct caller caller = {m->from, m->ref};
    uint32_t older = 0;

    int err = spawn_unpack(&s->rt->nodes, m, &spawn);
    if (!err && !s->ports.takes(s->ports.ctx, &spawn))
        err = ERR_NONODE;
    if (!err && (spawn.flags & SPAWN_REMOTE_CHILD) && !lease_is_valid(s->rt)) {
        decline_remote_child(s, caller);
        msg_free(m);
        return 0;
    }

    err = err ? err : check_version(s, node, &spawn);
    if (!err && (spawn.flags & SPAWN_PROBE)) {
        reply_to_probe(s, m, &spawn);
        msg_free(m);
        return 0;
    }

    err = err ? err : check_place(s, &spawn, &older);
    if (!err) {
        pthread_mutex_lock(&s->lock);
        r = add_record(s, node, caller, older ? m : NULL, start_deadline(now_ms(s), &spawn, 0));
        if (r)
            r->confirmed = !pid_is_none(spawn.parent);
        pthread_mutex_unlock(&s->lock);
        err = r ? 0 : ERR_NOMEM;
    }

    /* The record of a waiting start owns the message. try_held launches it after the older copies exit. */
    if (!err && older)
        return 0;

    err = err ? err : launch(s, s->system, &spawn, &m, &r->reserved);
    if (!err)
        return 0;

    if (r)
        remove_record(s, r);
    msg_free(m);

    if (err == ERR_FORMAT)
        return err;
    refuse(s, caller, err, NULL);
    return 0;
}

int start_receive_spawn(struct start_server *s, const struct envelope_ends *ends, const uint8_t *data,
                        size_t len)
{
    struct envelope e;
    int err = envelope_decode(ends, data, len, NULL, &e);
    if (!e.msg)
        return err;

    const struct msg *m = e.msg;
    bool is_well_formed = m->kind == MSG_SPAWN && (m->ref & START_REF) && !e.name && !pid_is_none(m->from);
    bool is_repeated = map_get(&s->served, key_of(ends->peer, m->ref)) != NULL;
    if (is_well_formed && !is_repeated && !err)
        return serve(s, ends->peer, e.msg);

    if (is_well_formed && !is_repeated)
        refuse(s, (struct caller){m->from, m->ref}, err, NULL);
    msg_free(e.msg);
    return is_well_formed ? 0 : ERR_FORMAT; /* a repeated request is ignored */
}

/* Queues a local start until the older copies have exited. The slot is already reserved, so the caller can
 * cancel the start. The record needs no deadline, because the caller enforces the timeout. */
static int hold_local_start(struct start_server *s, struct thread *from, struct msg **take,
                            struct pid *reserved)
{
    pthread_mutex_lock(&s->lock);
    struct served *r = add_record(s, 0, (struct caller){(*take)->from, (*take)->ref}, *take, TIME_FOREVER);
    if (r)
        r->reserved = *reserved;
    pthread_mutex_unlock(&s->lock);
    if (!r) {
        kill_start(from, *reserved);
        *reserved = PID_NONE;
        return ERR_NOMEM;
    }

    *take = NULL;
    s->ports.wake(s->ports.ctx, from);
    return 0;
}

int start_local(struct start_server *s, struct thread *from, struct msg **take, struct pid *cancel)
{
    struct spawn spawn;
    struct pid reserved = PID_NONE;
    uint32_t older = 0;
    struct msg *m = *take;
    int err = spawn_unpack(&s->rt->nodes, m, &spawn);
    ASSERT(!err); /* the message was packed locally */

    if (spawn.flags & SPAWN_PROBE) { /* only supervisors probe, so this is the system thread */
        reply_to_probe(s, m, &spawn);
        msg_free(m);
        *take = NULL;
        return 0;
    }

    err = check_place(s, &spawn, &older);
    err = err ? err : reserve(s, thread_for_local_start(s, &spawn), &spawn, &reserved);
    if (!err)
        err = older ? hold_local_start(s, from, take, &reserved) : launch(s, from, &spawn, take, &reserved);

    if (err == ERR_SUPERSEDED) {
        proc_send_error(from, s->rt->system, m->from, m->ref, err, NULL);
        msg_free(m);
        *take = NULL;
        err = 0;
    }

    if (cancel)
        *cancel = reserved;
    return err;
}

/* --- replies and cancellation --- */

static struct pid pid_in_reply(struct start_server *s, const struct msg *m)
{
    struct pid pid = PID_NONE;
    struct read reader;
    read_init(&reader, m->data, m->len);
    if (m->flags & MSG_FAILED || read_pid_of(&reader, &s->rt->nodes, &pid))
        return PID_NONE;
    return pid;
}

void start_note_reply(struct start_server *s, const struct msg *msg)
{
    if (!(msg->ref & START_REF))
        return;
    uint64_t key = key_of(nodes_resolve(&s->rt->nodes, msg->to.node), msg->ref);
    struct pid unwanted = PID_NONE;

    pthread_mutex_lock(&s->lock);
    struct served *r = map_get(&s->served, key);
    if (r && !r->replied && pid_eq(r->caller.pid, msg->to)) {
        r->replied = true;
        r->pid = pid_in_reply(s, msg);
        r->confirmed = r->confirmed || pid_is_none(r->pid);
        /* An unconfirmed record does not expire, because it is needed to stop the process if the caller's
         * node is lost. */
        set_deadline(s, r, r->confirmed ? record_expiry_ms(s) : TIME_FOREVER);
        /* The start was cancelled, but `init` returned before the cancellation reached the process. The
         * caller no longer wants the process, so it is stopped below. */
        if (r->is_cancelled)
            unwanted = r->pid;
    }
    pthread_mutex_unlock(&s->lock);

    stop_unwanted(s, unwanted, REASON_SHUTDOWN);
}

int start_receive_cancel(struct start_server *s, uint32_t node, const uint8_t *data, size_t len)
{
    struct read reader;
    uint64_t request, kind;
    read_init(&reader, data, len);
    int err = frame_read_array(&reader, 2);
    err = err ? err : read_uint(&reader, &request);
    err = err ? err : read_uint(&reader, &kind);
    if (err || request > UINT32_MAX)
        return ERR_FORMAT;

    pthread_mutex_lock(&s->lock);
    struct served *r = map_get(&s->served, key_of(node, request));
    /* The record is copied, so that its state can be used after unlocking. An unknown request is treated as a
     * completed one, for which nothing remains to be done. */
    struct served snapshot = r ? *r : (struct served){.replied = true, .confirmed = true};
    if (kind == START_CONFIRMED && snapshot.replied && !snapshot.confirmed) {
        r->confirmed = true;
        set_deadline(s, r, record_expiry_ms(s));
    }

    bool cancels = kind == MSG_CALL_ENDED && !snapshot.replied;
    if (cancels)
        r->is_cancelled = true;
    pthread_mutex_unlock(&s->lock);

    if (kind == START_CONFIRMED)
        return 0;
    if (snapshot.spawn) { /* the start was still waiting for older copies */
        remove_record(s, r);
        refuse(s, snapshot.caller, ERR_INITFAILED, "the start was cancelled");
    } else if (cancels) {
        cancel_start(s, &snapshot);
    } else if (!snapshot.replied) {
        kill_start(s->system, snapshot.reserved);
    } else if (kind == MSG_CALL_ENDED) { /* the process has started, but the caller stopped waiting */
        stop_unwanted(s, snapshot.pid, REASON_SHUTDOWN);
    }
    return 0;
}

/* --- requests that wait for older copies --- */

static bool is_at_or_above(const struct place_key *upper, const struct place_key *lower)
{
    return upper->path_len <= lower->path_len && memcmp(upper->path, lower->path, upper->path_len) == 0 &&
           (upper->path_len == lower->path_len || lower->path[upper->path_len] == '/');
}

/* True if a start with a newer epoch is also waiting, for the key's path or for an ancestor. That start would
 * immediately supersede a process started with `key`. */
static bool has_newer_held_start(struct start_server *s, const struct place_key *key)
{
    bool has_newer = false;
    struct spawn spawn;

    pthread_mutex_lock(&s->lock);
    list_each(&s->held, it)
    {
        if (has_newer || spawn_unpack(&s->rt->nodes, list_entry(it, struct served, held)->spawn, &spawn))
            continue;
        struct place_key other = place_key_of(&spawn);
        has_newer = is_at_or_above(&other, key) &&
                    epoch_compare(other.epoch, other.epoch_len, key->epoch, key->epoch_len) > 0;
    }
    pthread_mutex_unlock(&s->lock);
    return has_newer;
}

/* Launches a waiting start if the older copies have exited, or refuses the start if a newer copy exists. */
static void try_held(struct start_server *s, struct served *r)
{
    struct spawn spawn;
    struct caller caller = r->caller;
    int err = spawn_unpack(&s->rt->nodes, r->spawn, &spawn);
    ASSERT(!err); /* the message was validated before it was queued */

    struct place_key key = place_key_of(&spawn);
    err = placement_may(s->placement, &key);
    if (!err && has_newer_held_start(s, &key))
        err = ERR_SUPERSEDED;
    if (!err && placement_waits(s->placement, &key))
        return;

    struct msg *m = r->spawn;
    pthread_mutex_lock(&s->lock);
    r->spawn = NULL;
    list_remove(&r->held);
    pthread_mutex_unlock(&s->lock);

    err = err ? err : launch(s, s->system, &spawn, &m, &r->reserved);
    /* Only a remote start needs its record after the launch. */
    if (!err && r->node)
        return;

    if (err)
        kill_start(s->system, r->reserved);
    remove_record(s, r);
    if (err)
        refuse(s, caller, err, NULL);
    msg_free(m);
}

/* Returns the waiting request after `r`, or the first one if `r` is NULL. Other threads may append requests,
 * but only the system thread removes them, so the result stays valid after unlocking. */
static struct served *next_held(struct start_server *s, const struct served *r)
{
    pthread_mutex_lock(&s->lock);
    struct list *next = r ? r->held.next : s->held.next;
    pthread_mutex_unlock(&s->lock);
    return next == &s->held ? NULL : list_entry(next, struct served, held);
}

/* --- node loss and timeouts --- */

/* Removes all requests of a lost node. Processes that are still starting are killed. A process that has
 * started is stopped if the caller never confirmed the reply, because the caller may have received
 * `noconnection` instead of the pid. */
void start_server_node_lost(struct start_server *s, uint32_t node)
{
    struct list lost, *it_lost;
    list_init(&lost);

    pthread_mutex_lock(&s->lock);
    list_each_safe(&s->all, it)
    {
        struct served *r = list_entry(it, struct served, all);
        if (r->node == node)
            detach(s, r, &lost);
    }
    pthread_mutex_unlock(&s->lock);

    while ((it_lost = list_pop_front(&lost)) != NULL) {
        struct served *r = list_entry(it_lost, struct served, all);
        if (!r->replied && !r->spawn)
            kill_start(s->system, r->reserved);
        else if (!r->confirmed)
            stop_unwanted(s, r->pid, REASON_NOCONNECTION);
        free_record(r);
    }
}

/* Moves the expired records to `due`. While there are more than START_KEEP_MAX records, the records of
 * completed and confirmed starts expire early, oldest first. */
static void take_due(struct start_server *s, uint64_t at_ms, struct list *due)
{
    pthread_mutex_lock(&s->lock);
    if (at_ms >= s->due_ms || s->served.count > START_KEEP_MAX) {
        s->due_ms = TIME_FOREVER;
        list_each_safe(&s->all, it)
        {
            struct served *r = list_entry(it, struct served, all);
            bool expires_early = s->served.count > START_KEEP_MAX && r->replied && r->confirmed;
            if (at_ms >= r->deadline_ms || expires_early)
                detach(s, r, due);
            else
                set_deadline(s, r, r->deadline_ms);
        }
    }
    pthread_mutex_unlock(&s->lock);
}

void start_server_tick(struct start_server *s, uint64_t at_ms)
{
    struct list due, *it;
    for (struct served *r = next_held(s, NULL), *next; r; r = next) {
        next = next_held(s, r);
        try_held(s, r);
    }

    list_init(&due);
    take_due(s, at_ms, &due);
    while ((it = list_pop_front(&due)) != NULL) {
        struct served *r = list_entry(it, struct served, all);
        if (!r->replied) { /* the timeout error must reach the caller before the process exits */
            refuse(s, r->caller, ERR_TIMEOUT, NULL);
            kill_start(s->system, r->reserved);
        }
        free_record(r);
    }
}

uint64_t start_server_next(struct start_server *s, uint64_t at_ms)
{
    pthread_mutex_lock(&s->lock);
    uint64_t next = s->due_ms;
    if (!list_empty(&s->held) && at_ms + START_POLL_MS < next)
        next = at_ms + START_POLL_MS;
    pthread_mutex_unlock(&s->lock);
    return next;
}
