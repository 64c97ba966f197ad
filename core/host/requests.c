/* A request or monitor is removed from its map under the lock, and only the thread that removed it completes
 * it. Each one therefore completes exactly once. */
#include "host/requests.h"

#include <string.h>

#include "base/alloc.h"
#include "base/assert.h"
#include "base/err.h"
#include "proc/links.h"
#include "proc/delay.h"
#include "proc/request.h"
#include "proc/send.h"

/* Notices that any thread may send to the system process. */
enum notice { NOTICE_MONITOR = 200, NOTICE_DEMONITOR };

struct open_request {
    struct heap_node deadline;
    struct open_request *next; /* links the requests returned by take_all */
    uint64_t ref;
    struct pid target; /* the receiver, or PID_NONE if unknown; guarded by the lock */
    request_done done;
    void *ctx;
};

struct monitor {
    uint64_t ref;
    struct pid pid;
    request_down down;
    void (*drop)(void *ctx);
    void *ctx;
    bool is_linked; /* the system process has added the monitor to its links */
    bool cancelled; /* guarded by the lock */
};

static void monitor_delete(struct monitor *m)
{
    if (m->drop)
        m->drop(m->ctx);
    mem_free(m);
}

void requests_init(struct requests *r)
{
    memset(r, 0, sizeof *r);
    r->armed_ms = TIME_FOREVER;
    pthread_mutex_init(&r->lock, NULL);
    map_init(&r->open);
    heap_init(&r->deadlines);
    map_init(&r->monitors);
}

void requests_fini(struct requests *r)
{
    ASSERT(r->open.count == 0 && r->monitors.count == 0);
    map_fini(&r->open);
    heap_fini(&r->deadlines);
    map_fini(&r->monitors);
    pthread_mutex_destroy(&r->lock);
}

/* --- requests --- */

static void arm(struct requests *r, struct thread *t, uint64_t now_ms, uint64_t due_ms)
{
    uint64_t delay = due_ms > now_ms ? due_ms - now_ms : 0;
    delay_notice(t, r->pid, REQ_TICK, 0, delay);
    r->armed_ms = due_ms;
}

static int insert(struct requests *r, struct thread *t, struct open_request *q, uint64_t timeout_ms)
{
    uint64_t now_ms = env_now_ms(t->rt->env);
    if (!r->running)
        return ERR_CLOSED;

    int err = map_put(&r->open, q->ref, q);
    if (err || timeout_ms >= TIME_FOREVER - now_ms)
        return err;

    err = heap_push(&r->deadlines, &q->deadline, now_ms + timeout_ms);
    if (err)
        map_remove(&r->open, q->ref);
    else if (now_ms + timeout_ms < r->armed_ms)
        arm(r, t, now_ms, now_ms + timeout_ms);
    return err;
}

int requests_open(struct requests *r, struct thread *t, uint64_t timeout_ms, request_done done, void *ctx,
                  uint64_t *ref)
{
    struct open_request *q = mem_zalloc(1, sizeof *q);
    if (!q)
        return ERR_NOMEM;

    heap_node_init(&q->deadline);
    q->ref = rt_next_ref(t->rt);
    q->done = done;
    q->ctx = ctx;
    *ref = q->ref;

    pthread_mutex_lock(&r->lock);
    int err = insert(r, t, q, timeout_ms);
    pthread_mutex_unlock(&r->lock);

    if (err)
        mem_free(q);
    return err;
}

void requests_sent_to(struct requests *r, uint64_t ref, struct pid target)
{
    pthread_mutex_lock(&r->lock);
    struct open_request *q = map_get(&r->open, ref);
    if (q)
        q->target = target;
    pthread_mutex_unlock(&r->lock);
}

/* Removes and returns the request. Returns NULL if the request has already completed. */
static struct open_request *take_request(struct requests *r, uint64_t ref)
{
    pthread_mutex_lock(&r->lock);
    struct open_request *q = map_remove(&r->open, ref);
    if (q)
        heap_remove(&r->deadlines, &q->deadline);
    pthread_mutex_unlock(&r->lock);
    return q;
}

bool requests_cancel(struct requests *r, uint64_t ref)
{
    struct open_request *q = take_request(r, ref);
    mem_free(q);
    return q != NULL;
}

static void complete(struct thread *t, struct open_request *q, int err, const uint8_t *data, size_t len)
{
    static const uint8_t nil[] = {0xc0};
    if (q->done)
        q->done(q->ctx, t, err, len ? data : nil, len ? len : sizeof nil);
    mem_free(q);
}

static void reply_error(struct thread *t, struct open_request *q, int err)
{
    struct build b = BUILD_EMPTY;
    error_build(&b, err, NULL);
    complete(t, q, err, b.buf->data, build_done(&b) ? 0 : b.buf->len);
    build_fini(&b);
}

int requests_send(struct requests *r, struct thread *t, struct msg **take, uint64_t timeout_ms,
                  request_done done, void *ctx)
{
    uint64_t ref;
    int err = requests_open(r, t, timeout_ms, done, ctx, &ref);
    if (err)
        return err;

    (*take)->from = r->pid;
    (*take)->ref = ref;
    requests_sent_to(r, ref, (*take)->to);

    err = proc_send(t, take);
    /* A request that can no longer be cancelled has completed, and `done` reports its outcome. */
    return err && requests_cancel(r, ref) ? err : OK;
}

/* Removes the open requests, and returns them as a list in the order in which they were opened. If `node` is
 * not NULL, only the requests to that node are removed. */
static struct open_request *take_all(struct requests *r, const struct nodes *nodes, const uint32_t *node)
{
    struct open_request *first = NULL, **last = &first;
    uint32_t it = 0;
    uint64_t ref;
    void *value;

    pthread_mutex_lock(&r->lock);
    while (map_next(&r->open, &it, &ref, &value)) {
        struct open_request *q = value;
        if (node && (pid_is_none(q->target) || nodes_resolve(nodes, q->target.node) != *node))
            continue;

        map_remove(&r->open, ref);
        heap_remove(&r->deadlines, &q->deadline);
        *last = q;
        last = &q->next;
    }
    pthread_mutex_unlock(&r->lock);
    return first;
}

static void end_all(struct thread *t, struct open_request *first, int err)
{
    while (first) {
        struct open_request *q = first;
        first = q->next;
        reply_error(t, q, err);
    }
}

static struct open_request *take_due(struct requests *r, uint64_t now_ms)
{
    struct open_request *q = NULL;
    pthread_mutex_lock(&r->lock);
    struct heap_node *top = heap_top(&r->deadlines);
    if (top && top->key <= now_ms) {
        heap_pop(&r->deadlines);
        q = container_of(top, struct open_request, deadline);
        map_remove(&r->open, q->ref);
    }
    pthread_mutex_unlock(&r->lock);
    return q;
}

static void tick(struct requests *r, struct thread *t)
{
    uint64_t now_ms = env_now_ms(t->rt->env);
    struct open_request *q;
    while ((q = take_due(r, now_ms)) != NULL) {
        process_abandon_call(t, r->pid, q->target, q->ref, true);
        reply_error(t, q, ERR_TIMEOUT);
    }

    pthread_mutex_lock(&r->lock);
    r->armed_ms = TIME_FOREVER;
    struct heap_node *top = heap_top(&r->deadlines);
    if (top)
        arm(r, t, now_ms, top->key);
    pthread_mutex_unlock(&r->lock);
}

static int code_of(const uint8_t *data, size_t len)
{
    const char *code;
    size_t code_len;
    if (!read_find_string(data, len, "code", &code, &code_len))
        return ERR_ERROR;
    return read_error_code(data, len, ERR_APPLICATION);
}

/* Takes ownership of the message. */
static void on_reply(struct requests *r, struct thread *t, struct msg *m)
{
    struct open_request *q = take_request(r, m->ref);
    if (!q) {
        process_drop_late(t, m);
        return;
    }

    process_end_call(t, r->pid, q->target, q->ref, m->from);
    complete(t, q, m->flags & MSG_FAILED ? code_of(m->data, m->len) : OK, m->data, m->len);
    msg_free(m);
}

/* --- monitors --- */

static void notify(struct requests *r, struct thread *t, enum notice code, uint64_t ref)
{
    struct msg *m = msg_new_must(MSG_NOTICE, NULL, 0);
    m->to = r->pid;
    m->operation = (uint16_t)code;
    m->ref = ref;
    proc_send(t, &m);
    msg_free(m);
}

int requests_monitor(struct requests *r, struct thread *t, struct pid pid, request_down down,
                     void (*drop)(void *ctx), void *ctx, uint64_t *ref)
{
    struct monitor *m = mem_zalloc(1, sizeof *m);
    if (!m)
        return ERR_NOMEM;

    uint64_t number = rt_next_ref(t->rt);
    *m = (struct monitor){.ref = number, .pid = pid, .down = down, .drop = drop, .ctx = ctx};

    pthread_mutex_lock(&r->lock);
    int err = r->running ? map_put(&r->monitors, number, m) : ERR_CLOSED;
    pthread_mutex_unlock(&r->lock);
    if (err) {
        mem_free(m);
        return err;
    }

    if (ref)
        *ref = number;
    notify(r, t, NOTICE_MONITOR, number);
    /* The calling thread sends the signal itself, so that the signal stays in order with the thread's other
     * messages to the process. */
    proc_send_signal(t, MSG_MONITOR, r->pid, pid, number, NULL);
    return OK;
}

/* Only the system process removes monitors, so the result stays valid during its turn. */
static struct monitor *find_monitor(struct requests *r, uint64_t ref)
{
    pthread_mutex_lock(&r->lock);
    struct monitor *m = map_get(&r->monitors, ref);
    pthread_mutex_unlock(&r->lock);
    return m;
}

bool requests_demonitor(struct requests *r, struct thread *t, uint64_t ref)
{
    pthread_mutex_lock(&r->lock);
    struct monitor *m = map_get(&r->monitors, ref);
    bool stands = m && !m->cancelled;
    if (stands)
        m->cancelled = true;
    pthread_mutex_unlock(&r->lock);

    if (stands)
        notify(r, t, NOTICE_DEMONITOR, ref);
    return stands;
}

/* Removes the monitor. Calls `down` if `reason` is not NULL and the monitor has not been cancelled. */
static void end_monitor(struct requests *r, struct thread *t, struct monitor *m, const uint8_t *reason,
                        size_t len)
{
    pthread_mutex_lock(&r->lock);
    map_remove(&r->monitors, m->ref);
    bool must_notify = reason && !m->cancelled;
    pthread_mutex_unlock(&r->lock);

    if (must_notify)
        m->down(m->ctx, t, m->pid, reason, len);
    monitor_delete(m);
}

/* NOTICE_MONITOR is sent before the MONITOR signal, so this function always runs before the DOWN arrives. */
static void make_monitor(struct requests *r, struct thread *t, struct system_process *n, uint64_t ref)
{
    struct monitor *m = find_monitor(r, ref);
    if (!m)
        return;

    m->is_linked = links_add(t, &n->proc, LINK_MONITORS, m->pid, ref, NULL) == OK;
    if (m->is_linked)
        return;

    struct blob *reason = t->rt->reasons[REASON_NOCONNECTION];
    end_monitor(r, t, m, reason->data, reason->len);
}

static void drop_monitor(struct requests *r, struct thread *t, struct system_process *n, uint64_t ref)
{
    struct monitor *m = find_monitor(r, ref);
    if (!m)
        return;

    if (m->is_linked)
        process_demonitor(t, &n->proc, ref);
    end_monitor(r, t, m, NULL, 0);
}

static void on_down(struct requests *r, struct thread *t, const struct msg *down)
{
    struct monitor *m = find_monitor(r, down->ref);
    if (m)
        end_monitor(r, t, m, down->data, down->len);
}

/* --- the system process --- */

static void handle(struct thread *t, struct system_process *n, struct msg *m)
{
    struct requests *r = n->data;
    if (m->kind == MSG_REPLY) {
        on_reply(r, t, m);
        return;
    }

    if (m->kind == MSG_DOWN)
        on_down(r, t, m);
    else if (m->kind == MSG_NODE_LOST)
        end_all(t, take_all(r, &t->rt->nodes, &(uint32_t){(uint32_t)m->ref}), ERR_NOCONNECTION);
    else if (m->kind == MSG_NOTICE && m->operation == REQ_TICK)
        tick(r, t);
    else if (m->kind == MSG_NOTICE && m->operation == NOTICE_MONITOR)
        make_monitor(r, t, n, m->ref);
    else if (m->kind == MSG_NOTICE && m->operation == NOTICE_DEMONITOR)
        drop_monitor(r, t, n, m->ref);
    msg_free(m);
}

static void end(struct thread *t, struct system_process *n)
{
    struct requests *r = n->data;
    uint32_t it = 0;
    uint64_t ref;
    void *value;

    pthread_mutex_lock(&r->lock);
    r->running = false;
    pthread_mutex_unlock(&r->lock);

    end_all(t, take_all(r, NULL, NULL), ERR_CLOSED);

    pthread_mutex_lock(&r->lock);
    while (map_next(&r->monitors, &it, &ref, &value)) {
        map_remove(&r->monitors, ref);
        monitor_delete(value);
    }
    pthread_mutex_unlock(&r->lock);
}

static const struct system_process_ops requests_ops = {.name = "$requests", .handle = handle, .end = end};

int requests_start(struct requests *r, struct thread *t)
{
    int err = system_process_new(t, &requests_ops, r, RANK_ESSENTIAL, NULL, &r->pid, NULL, NULL);
    if (err)
        return err;

    pthread_mutex_lock(&r->lock);
    r->running = true;
    pthread_mutex_unlock(&r->lock);
    return OK;
}
