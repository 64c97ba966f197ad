#include "sched/loss.h"

#include <unistd.h>

#include "base/alloc.h"
#include "base/assert.h"
#include "base/err.h"
#include "base/map.h"
#include "proc/request.h"
#include "proc/send.h"
#include "sched/alarm.h"
#include "sched/worker.h"
#include "term/build.h"

/* The lost children of one supervisor. */
struct batch {
    struct pid parent;
    struct pid running; /* the child that was running when the worker was lost, or PID_NONE */
    struct buf pids;    /* an array of struct pid */
};

struct loss {
    struct pid running;
    struct blob *reason;
    struct map batches; /* slot of the supervisor -> struct batch */
    uint32_t count;
};

/* --- the supervisors --- */

static struct batch *batch_of(struct loss *l, struct pid parent)
{
    struct batch *b = map_get(&l->batches, parent.slot);
    if (b && pid_eq(b->parent, parent))
        return b;
    if (b)
        return NULL; /* a supervisor with the same slot has the batch; this one gets individual reports */

    b = mem_zalloc(1, sizeof *b);
    if (!b)
        return NULL;
    b->parent = parent;
    buf_init(&b->pids);

    if (map_put(&l->batches, parent.slot, b)) {
        mem_free(b);
        return NULL;
    }
    return b;
}

/* Adds the process to the batch of its supervisor. If the supervisor is on another node, or memory runs out,
 * the process keeps its parent, so that process_finish reports the exit individually. */
static void note_for_parent(struct loss *l, struct thread *t, struct proc *p)
{
    if (pid_is_none(p->parent) || !nodes_is_self(&t->rt->nodes, p->parent.node))
        return;

    struct batch *b = batch_of(l, p->parent);
    if (!b || buf_append(&b->pids, &p->pid, sizeof p->pid))
        return;

    if (pid_eq(p->pid, l->running))
        b->running = p->pid;
    p->parent = PID_NONE;
}

static void notify_supervisor(struct loss *l, struct thread *t, struct batch *b)
{
    struct build build = BUILD_EMPTY;
    build_array(&build, 2);
    build_raw(&build, l->reason->data, l->reason->len);
    build_string(&build, (const char *)b->pids.data, b->pids.len);
    int err = build_done(&build);
    ASSERT(!err); /* without this message, the supervisor would consider its children alive */

    proc_send_notice(t, b->running, b->parent, REQ_WORKER_LOST, build.buf);
    build_fini(&build);
}

static void notify_supervisors(struct loss *l, struct thread *t)
{
    uint32_t it = 0;
    uint64_t key;
    void *value;
    while (map_next(&l->batches, &it, &key, &value)) {
        struct batch *b = value;
        notify_supervisor(l, t, b);
        buf_fini(&b->pids);
        mem_free(b);
    }
    map_fini(&l->batches);
}

/* --- the processes --- */

static void begin_exit(void *ctx, struct thread *t, struct proc *p)
{
    struct loss *l = ctx;
    bool killed = table_is_killed(&t->rt->table, p->pid);
    p->exit_how = pid_eq(p->pid, l->running) ? EXIT_WORKER_STUCK : EXIT_WORKER_LOST;
    process_begin_exit(t, p, killed ? t->rt->reasons[REASON_KILLED] : l->reason, PROC_NO_TERMINATE);
    note_for_parent(l, t, p);
    l->count++;
}

/* Fails a call in the inbox with the exit reason of its recipient. The replacement worker could only reply
 * noproc. */
static void fail_request(void *ctx, struct mpsc_node *node)
{
    struct worker *w = ctx;
    struct msg *m = container_of(node, struct msg, node);
    struct slot *slot = m->kind == MSG_CALL ? table_find(&w->thread.rt->table, m->to) : NULL;
    /* acquire: pairs with the release in table_reserve. */
    bool here = slot && atomic_load_explicit(&slot->thread, memory_order_acquire) == w->thread.index;
    if (here && slot->proc)
        process_fail_undelivered(&w->thread, slot->proc, m);
}

static void finish(void *ctx, struct thread *t, struct proc *p)
{
    (void)ctx;
    process_finish(t, p);
}

/* --- descriptors --- */

/* Closes sockets and pipes, because restarted processes may need the same ports. The loop's own descriptors
 * stay open, because libuv's threads and signal handler write to them. */
static void close_socket(uv_handle_t *handle, void *arg)
{
    uv_handle_type type = uv_handle_get_type(handle);
    uv_os_fd_t fd;
    (void)arg;
    bool ours = type == UV_TCP || type == UV_UDP || type == UV_NAMED_PIPE;
    if (ours && uv_fileno(handle, &fd) == 0 && fd > STDERR_FILENO)
        close(fd);
}

/* --- the replacement worker --- */

/* Puts the new worker `w` in the place of `old`, and starts it. The caller holds the scheduler's lock. */
static int put_fresh(struct sched *s, struct worker *old, struct worker *w)
{
    w->replaces = true;
    atomic_store_explicit(&w->exclusive, atomic_load_explicit(&old->exclusive, memory_order_relaxed),
                          memory_order_relaxed);
    atomic_store_explicit(&w->may_block, atomic_load_explicit(&old->may_block, memory_order_relaxed),
                          memory_order_relaxed);
    w->is_protected = old->is_protected;
    atomic_store_explicit(&w->computes, worker_computes(old), memory_order_relaxed);
    w->owner = old->owner;
    w->reserved = old->reserved;

    /* seq_cst: pairs with sched_worker, so the new worker sees all messages posted to the old one. */
    atomic_store_explicit(&s->workers[w->thread.index], w, memory_order_seq_cst);
    return worker_start(w);
}

void loss_replace(struct worker *system, struct worker *w)
{
    struct sched *s = w->sched;
    struct watchdog_driver *g = &s->watchdog;

    pthread_mutex_lock(&s->lock);
    w->watched.lost = true;
    bool stopping = s->stopped;
    struct worker *fresh = NULL;
    int err = stopping ? 0 : worker_new(s, w->thread.index, w->inbox, &fresh);

    /* ERR_IO here means that the event loop could not be created. A shortage of descriptors is temporary, so
     * the watchdog tries again later. */
    w->watched.awaits_replacement = err == ERR_IO;
    if (w->watched.awaits_replacement) {
        pthread_mutex_unlock(&s->lock);
        return;
    }

    if (fresh)
        err = put_fresh(s, w, fresh);
    uv_sem_post(&w->ended); /* a stopping scheduler waits for this in worker_join */
    pthread_mutex_unlock(&s->lock);

    g->lost_count++;
    if (err)
        g->hooks.failed(g->hooks.ctx, &system->thread, "cannot create a replacement worker");
    else if (g->lost_count == LOST_MAX)
        g->hooks.failed(g->hooks.ctx, &system->thread, "too many workers were lost");
}

void loss_of_worker(struct worker *system, struct worker *w)
{
    /* The system thread acts as the lost worker, which owns the messages and timers of these processes. */
    struct thread *t = &w->thread;
    enum reason reason = w->watched.reason;
    struct loss l = {.reason = t->rt->reasons[reason]};
    ASSERT(w->watched.given_up && !w->watched.lost);

    l.running = worker_running(w);
    map_init(&l.batches);
    t->in_turn = false;
    t->now_ns = env_now_ns(t->rt->env);

    uv_walk(&w->loop, close_socket, NULL);
    sched_each_process(w, begin_exit, &l);
    mpsc_each(&w->inbox->queue, fail_request, w);
    sched_each_process(w, finish, &l);

    notify_supervisors(&l, t);
    alarm_worker_lost(t, t->index, l.running, reason, l.count);

    ASSERT(list_empty(&t->remote) && list_empty(&t->remote_waits) && list_empty(&t->runq));
    loss_replace(system, w);
}
