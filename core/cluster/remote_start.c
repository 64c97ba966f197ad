#include "cluster/remote_start.h"

#include <string.h>
#include "base/alloc.h"
#include "base/assert.h"
#include "base/err.h"
#include "proc/send.h"

struct start_request {
    struct pid from;
    struct pid cancel;
    uint64_t ref; /* the ref of the original call */
    uint64_t deadline_ms;
    /* True if the remote node expects START_CONFIRMED. A supervised child needs no confirmation, because it
     * exits when its supervisor is lost. */
    bool confirm;
};

void remote_starts_init(struct remote_starts *r, struct rt *rt, struct thread *system, struct routes *routes)
{
    memset(r, 0, sizeof *r);
    r->rt = rt;
    r->system = system;
    r->routes = routes;

    pthread_mutex_init(&r->lock, NULL);
    map_init(&r->pending);
    atomic_init(&r->next_request, 1);
}

void remote_starts_fini(struct remote_starts *r)
{
    map_fini_with(&r->pending, mem_free);
    pthread_mutex_destroy(&r->lock);
}

static int add_pending(struct remote_starts *r, const struct msg *m, struct pid cancel)
{
    struct spawn spawn;
    struct start_request *a = mem_zalloc(1, sizeof *a);
    if (!a)
        return ERR_NOMEM;

    int err = spawn_unpack(&r->rt->nodes, m, &spawn);
    ASSERT(!err && m->ref); /* the message was packed locally */
    *a = (struct start_request){
        .from = m->from,
        .cancel = cancel,
        .ref = m->ref,
        .deadline_ms = start_deadline(env_now_ms(r->rt->env), &spawn, START_GRACE_MS),
        .confirm = pid_is_none(spawn.parent),
    };

    pthread_mutex_lock(&r->lock);
    err = map_put(&r->pending, cancel.gen, a);
    pthread_mutex_unlock(&r->lock);
    if (err)
        mem_free(a);
    return err;
}

/* Removes and returns the pending request, or returns NULL. The caller must free the result. */
static struct start_request *take_pending(struct remote_starts *r, uint32_t request)
{
    pthread_mutex_lock(&r->lock);
    struct start_request *a = map_remove(&r->pending, request);
    pthread_mutex_unlock(&r->lock);
    return a;
}

static int send_spawn(struct remote_starts *r, struct thread *from, uint32_t node, const struct msg *m)
{
    struct envelope_ends ends = {&r->rt->nodes, node};
    struct buf buf;
    buf_init(&buf);
    int err = buf_append_u8(&buf, CLUSTER_SPAWN);
    err = err ? err : envelope_encode(&buf, &ends, m, NULL, 0, 0);
    if (!err)
        err = routes_gather(r->routes, from, routes_get(r->routes, node), CLUSTER_KEY,
                            NET_WHOLE(buf.data, buf.len), 0);
    buf_fini(&buf);
    return err;
}

/* Like send_spawn, but leaves out the child's weight, for a node whose protocol is older than WEIGHT_VERSION.
 * No selector chooses such a node for a child with a weight. However, an update of a child's spec may add a
 * weight while the child already runs on an older node, and the child may then be restarted on that node. */
static int send_to_older_node(struct remote_starts *r, struct thread *from, uint32_t node,
                              const struct msg *m)
{
    struct spawn spawn;
    int err = spawn_unpack(&r->rt->nodes, m, &spawn);
    ASSERT(!err); /* the message was packed locally */
    spawn.weight = 0;

    struct msg *plain = spawn_pack(&r->rt->nodes, &spawn);
    if (!plain)
        return ERR_NOMEM;
    plain->from = m->from;
    plain->to = m->to;
    plain->ref = m->ref;
    err = send_spawn(r, from, node, plain);
    msg_free(plain);
    return err;
}

int remote_start_request(struct remote_starts *r, struct thread *from, uint32_t node, struct msg **take,
                         struct pid *cancel)
{
    struct msg *m = *take;
    uint32_t request = atomic_fetch_add_explicit(&r->next_request, 1, memory_order_relaxed);
    struct pid pid = {node, CANCEL_SLOT, request};
    uint64_t ref = m->ref;

    /* The request is recorded first, because the system thread may receive the reply before the send
     * returns. */
    int err = add_pending(r, m, pid);
    if (err)
        return err;

    m->ref = START_REF | request;
    bool is_older = routes_get(r->routes, node) && routes_version(r->routes, node) < WEIGHT_VERSION;
    err = is_older ? send_to_older_node(r, from, node, m) : send_spawn(r, from, node, m);
    if (err) {
        struct start_request *a = take_pending(r, request);
        mem_free(a);
        m->ref = ref;
        /* Normally the caller gets the error. But if the node was lost meanwhile, the system thread has
         * already removed the record and sent the caller an error reply. The function then reports success,
         * so that the start does not fail twice. */
        if (a)
            return err;
    }

    if (cancel)
        *cancel = pid;
    msg_free(m);
    *take = NULL;
    return 0;
}

static void send_cancel(struct remote_starts *r, struct pid cancel, unsigned kind)
{
    struct frame_out f;
    frame_begin(&f, CLUSTER_CANCEL);
    build_array(&f.build, 2);
    build_uint(&f.build, cancel.gen);
    build_uint(&f.build, kind);

    /* If there is no route, the session is lost, and the remote node cancels the start by itself. */
    (void)frame_send(&f, r->routes, routes_get(r->routes, cancel.node));
}

void remote_start_cancel(struct remote_starts *r, struct msg *msg)
{
    if (msg->kind == MSG_KILL || msg->kind == MSG_CALL_ENDED)
        send_cancel(r, msg->to, msg->kind);
    msg_free(msg);
}

/* Returns a copy of an error reply with a `node` field added. Returns NULL if the error is not a table, if
 * the field already exists, or if memory runs out. */
static struct msg *with_node_field(const struct msg *m, const char *node_id)
{
    struct read r, found;
    struct build b = BUILD_EMPTY;
    uint32_t count;
    read_init(&r, m->data, m->len);
    if (read_map(&r, &count) || read_find(m->data, m->len, "node", &found))
        return NULL;

    build_map(&b, count + 1);
    build_raw(&b, r.at, (size_t)(r.end - r.at));
    build_kstring(&b, "node", node_id);
    struct msg *annotated = msg_from_build(MSG_REPLY, &b);
    if (!annotated)
        return NULL;

    annotated->flags = m->flags & (uint8_t)~MSG_SMALL;
    annotated->to = m->to;
    return annotated;
}

struct msg *remote_start_receive_reply(struct remote_starts *r, struct msg *msg)
{
    if (!(msg->ref & START_REF))
        return msg;

    struct start_request *a = take_pending(r, (uint32_t)msg->ref);
    if (!a) {
        msg_free(msg);
        return NULL;
    }

    if (a->confirm && !(msg->flags & MSG_FAILED))
        send_cancel(r, a->cancel, START_CONFIRMED);

    struct msg *annotated =
        msg->flags & MSG_FAILED ? with_node_field(msg, nodes_get(&r->rt->nodes, a->cancel.node)->id) : NULL;
    if (annotated) {
        msg_free(msg);
        msg = annotated;
    }

    msg->ref = a->ref;
    /* The caller expects the reply from the cancel pid, and would cancel the start if another pid replied. */
    msg->from = a->cancel;
    mem_free(a);
    return msg;
}

void remote_start_fail(struct thread *t, struct pid by, struct pid to, uint64_t ref, int err,
                       const char *message, const char *node_id)
{
    struct build b = BUILD_EMPTY;
    bool draining = err == ERR_NONODE;

    size_t map = build_open_map(&b);
    build_kstring(&b, "code", err_name(err));
    build_kstring(&b, "message", message ? message : err_text(err));
    build_kstring(&b, "node", node_id);
    if (draining)
        build_kstring(&b, "cause", SPAWN_DRAINING);
    build_close_map(&b, map);

    if (build_done(&b))
        proc_send_error(t, by, to, ref, err, message);
    else
        proc_send_failure(t, by, to, ref, b.buf->data, b.buf->len);
    build_fini(&b);
}

/* Fails every pending start on the node with `err`. If `node` is NODE_UNKNOWN, fails every start that is past
 * its deadline instead. */
static void fail_requests(struct remote_starts *r, uint32_t node, uint64_t now_ms, int err)
{
    uint32_t it = 0;
    uint64_t request;
    void *value;
    for (;;) {
        struct start_request *found = NULL;
        pthread_mutex_lock(&r->lock);
        while (!found && map_next(&r->pending, &it, &request, &value)) {
            struct start_request *a = value;
            if (node == NODE_UNKNOWN ? now_ms >= a->deadline_ms : a->cancel.node == node)
                found = map_remove(&r->pending, request);
        }
        pthread_mutex_unlock(&r->lock);
        if (!found)
            return;

        const char *id = nodes_get(&r->rt->nodes, found->cancel.node)->id;
        if (err == ERR_TIMEOUT)
            send_cancel(r, found->cancel, MSG_CALL_ENDED);
        remote_start_fail(r->system, found->cancel, found->from, found->ref, err, NULL, id);
        mem_free(found);
    }
}

void remote_starts_node_lost(struct remote_starts *r, uint32_t node)
{
    fail_requests(r, node, 0, ERR_NOCONNECTION);
}

void remote_starts_tick(struct remote_starts *r, uint64_t now_ms)
{
    fail_requests(r, NODE_UNKNOWN, now_ms, ERR_TIMEOUT);
}

uint32_t remote_starts_stranded(struct remote_starts *r)
{
    uint32_t it = 0, count = 0;
    uint64_t request;
    void *value;

    pthread_mutex_lock(&r->lock);
    while (map_next(&r->pending, &it, &request, &value))
        count += !routes_get(r->routes, ((const struct start_request *)value)->cancel.node);
    pthread_mutex_unlock(&r->lock);
    return count;
}
