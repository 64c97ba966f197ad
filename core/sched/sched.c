#include "sched/sched.h"

#include <stddef.h>
#include <string.h>

#include "base/assert.h"
#include "base/err.h"
#include "base/hash.h"
#include "proc/inbox.h"
#include "sched/carrier.h"
#include "sched/cores.h"
#include "sched/visit.h"
#include "sched/worker.h"

#define BUSIER_FACTOR         2u /* a worker is clearly busier if its load exceeds 2 * the least load + 32 */
#define BUSIER_OFFSET         32u
#define LONG_TURN_LOAD_PER_MS 8u    /* load added for each millisecond of the running turn */
#define ROTATIONS_MAX         4096u /* when there are this many rotations, all begin again */

/* --- ports --- */

/* The system thread has no long turns, so the sends and casts that it receives may wait for the end of its round. */
static bool is_in_burst(const struct thread *from, const struct msg *msg)
{
    if (from->index == THREAD_SYSTEM)
        return msg->kind == MSG_SEND || msg->kind == MSG_CAST;
    return from->in_burst && from->index < THREADS_MAX;
}

static void end_burst(struct thread *t)
{
    if (t->index < THREADS_MAX)
        worker_wake_owed(worker_of_thread(t));
}

static void post(void *ctx, struct thread *from, uint32_t thread, struct msg *msg)
{
    (void)ctx;
    struct sched *s = from->rt->ports.sched;
    struct pid target = msg->to;
    bool kill = msg->kind == MSG_KILL;
    bool may_wait = is_in_burst(from, msg);
    mpsc_push(&sched_worker(s, thread)->inbox->queue, &msg->node); /* seq_cst, as worker_wake requires */

    /* The worker is looked up again, because it may have been replaced. A replacement that starts after this
     * point finds the message without being woken. */
    struct worker *w = sched_worker(s, thread);
    if (from->index >= THREADS_MAX)
        worker_wake(w);
    else
        visit_or_wake(worker_of_thread(from), w, may_wait);

    if (kill)
        watchdog_driver_note_kill(w, target);
}

static uint32_t thread_count(const void *sched)
{
    /* acquire: pairs with the release in add, so every counted worker is fully initialized. */
    return atomic_load_explicit(&((const struct sched *)sched)->count, memory_order_acquire);
}

static bool thread_computes(void *sched, uint32_t thread)
{
    return worker_computes(sched_worker(sched, thread));
}

/* Estimates a worker's load from the length of its run queue and the age of its current turn. The result is
 * only a hint, so the values need not be consistent with each other. */
static uint64_t load_of(struct worker *w, uint64_t now_ns)
{
    uint64_t load = atomic_load_explicit(&w->load, memory_order_relaxed);
    if (atomic_load_explicit(&w->turn, memory_order_acquire) == 0)
        return load;

    uint64_t started = atomic_load_explicit(&w->turn_started_ns, memory_order_relaxed);
    return now_ns > started ? load + (now_ns - started) / 1000000u * LONG_TURN_LOAD_PER_MS : load;
}

uint64_t sched_turn_ns(struct rt *rt, uint32_t thread, struct pid pid, uint64_t now_ns)
{
    struct worker *w = sched_worker(rt->ports.sched, thread);
    if (!w || table_key(worker_running(w)) != table_key(pid))
        return 0;

    uint64_t started = atomic_load_explicit(&w->turn_started_ns, memory_order_relaxed);
    return now_ns > started ? now_ns - started : 0;
}

static bool takes_processes(struct worker *w)
{
    /* relaxed: the flag is set before the worker is published. */
    return !atomic_load_explicit(&w->exclusive, memory_order_relaxed);
}

/* Returns the least loaded worker. Ties are broken round-robin. */
static struct worker *least_loaded(struct sched *s, uint64_t *least)
{
    uint32_t workers = s->options.workers; /* excludes the workers that were added later */
    uint32_t first = atomic_fetch_add_explicit(&s->next_worker, 1, memory_order_relaxed);
    uint64_t now = env_now_ns(s->rt->env);

    struct worker *best = NULL;
    for (uint32_t i = 0; i < workers; i++) {
        struct worker *w = sched_worker(s, THREAD_WORKER + (first + i) % workers);
        if (!takes_processes(w))
            continue;

        uint64_t load = load_of(w, now);
        if (!best || load < *least) {
            best = w;
            *least = load;
        }
    }

    ASSERT(best);
    return best;
}

/* A process normally starts on its spawner's worker, because the two are likely to exchange messages. */
static uint32_t choose_thread(void *ctx, struct thread *from)
{
    (void)ctx;
    struct sched *s = from->rt->ports.sched;
    bool parent_here =
        from->index >= THREAD_WORKER && from->index < THREADS_MAX && takes_processes(worker_of_thread(from));
    uint64_t mine =
        parent_here ? atomic_load_explicit(&worker_of_thread(from)->load, memory_order_relaxed) : 0;
    if (parent_here && mine <= BUSIER_OFFSET)
        return from->index;

    uint64_t least = 0;
    struct worker *best = least_loaded(s, &least);
    return parent_here && mine <= BUSIER_FACTOR * least + BUSIER_OFFSET ? from->index : best->thread.index;
}

uint32_t sched_rotate(struct sched *s, uint32_t *position)
{
    uint32_t workers = s->options.workers;
    uint64_t now = env_now_ns(s->rt->env), loads[WORKERS_MAX], least = UINT64_MAX;
    uint32_t at = *position % workers;

    /* The usual case needs no look at the other workers. */
    if (load_of(sched_worker(s, THREAD_WORKER + at), now) > BUSIER_OFFSET) {
        for (uint32_t i = 0; i < workers; i++) {
            loads[i] = load_of(sched_worker(s, THREAD_WORKER + i), now);
            least = loads[i] < least ? loads[i] : least;
        }
        while (loads[at] > BUSIER_FACTOR * least + BUSIER_OFFSET)
            at = (at + 1) % workers;
    }

    *position = at + 1;
    return THREAD_WORKER + at;
}

/* Returns a rotation's position, which is never 0 once it has been used. */
static uint32_t position_of(const struct rotations *r, uint64_t key)
{
    return (uint32_t)(uintptr_t)map_get(&r->next, key);
}

/* Each behaviour has its own rotation, and so has each supervisor for each behaviour. With a single one, the
 * children of two kinds that start alternately would divide an even number of workers between the kinds. A new
 * rotation takes its first position from the more general one, so that the first children are spread too. */
static uint32_t spread(struct rt *rt, struct pid supervisor, const char *behavior, size_t len, bool repeats)
{
    struct sched *s = rt->ports.sched;
    struct rotations *r = &s->rotations;
    uint64_t general = hash_fnv64(behavior, len);
    uint64_t own = pid_is_none(supervisor) ? general : general ^ hash_mix(table_key(supervisor));

    pthread_mutex_lock(&r->lock);
    if (r->next.count >= ROTATIONS_MAX) {
        map_fini(&r->next);
        map_init(&r->next);
    }

    uint32_t position = position_of(r, own);
    bool is_new = position == 0;
    if (is_new)
        position = position_of(r, general);
    if (position == 0)
        position = r->new_first++;
    if (repeats && !is_new)
        position--;
    uint32_t thread = sched_rotate(s, &position);

    map_put_must(&r->next, own, (void *)(uintptr_t)position);
    if (is_new)
        map_put_must(&r->next, general, (void *)(uintptr_t)position);
    pthread_mutex_unlock(&r->lock);
    return thread;
}

/* --- creation --- */

/* The caller holds the lock, unless no other thread can see the scheduler yet. */
static int add(struct sched *s, bool exclusive, bool is_protected, struct worker **out)
{
    uint32_t index = atomic_load_explicit(&s->count, memory_order_relaxed);
    if (index == THREADS_MAX)
        return ERR_TOOLARGE;

    int err = worker_new(s, index, NULL, out);
    if (err)
        return err;

    atomic_store_explicit(&(*out)->exclusive, exclusive, memory_order_relaxed);
    (*out)->is_protected = is_protected;
    atomic_store_explicit(&s->workers[index], *out, memory_order_relaxed);
    /* release: pairs with the acquire in sched_worker and thread_count. */
    atomic_store_explicit(&s->count, index + 1, memory_order_release);
    return 0;
}

static void delete_all(struct sched *s)
{
    for (uint32_t i = atomic_load_explicit(&s->count, memory_order_relaxed); i-- > 0;)
        worker_delete(sched_worker(s, i));
    carrier_delete_all(s);
    pthread_mutex_destroy(&s->lock);
    pthread_mutex_destroy(&s->rotations.lock);
    map_fini(&s->rotations.next);
}

static void fill_defaults(struct sched_options *o)
{
    uint32_t cores = usable_cores();
    if (o->workers == 0)
        o->workers = cores;
    if (o->workers > WORKERS_MAX)
        o->workers = WORKERS_MAX;

    if (!o->threads || cores < 2)
        o->spin_us = 0; /* spinning would take the core from the thread that we are waiting for */
}

int sched_init(struct sched *s, struct rt *rt, const struct sched_options *options,
               const struct sched_hooks *hooks)
{
    memset(s, 0, sizeof *s);
    s->rt = rt;
    s->options = *options;
    s->settings = carrier_read_settings();
    fill_defaults(&s->options);
    if (hooks)
        s->hooks = *hooks;

    pthread_mutex_init(&s->lock, NULL);
    pthread_mutex_init(&s->rotations.lock, NULL);
    map_init(&s->rotations.next);

    for (uint32_t i = 0; i <= s->options.workers; i++) {
        struct worker *w;
        int err = add(s, false, false, &w);
        if (err) {
            delete_all(s);
            return err;
        }
    }

    if (s->options.threads)
        headroom_open(&s->headroom);

    rt->ports.sched = s;
    rt->ports.post = post;
    rt->ports.end_burst = end_burst;
    rt->ports.thread_count = thread_count;
    rt->ports.thread_computes = thread_computes;
    rt->ports.deliver = inbox_arrive;
    rt->ports.choose_thread = choose_thread;
    rt->ports.spread = spread;
    return 0;
}

void sched_fini(struct sched *s)
{
    ASSERT(s->stopped || !s->started);
    delete_all(s);
    headroom_close(&s->headroom);
}

/* --- starting and stopping --- */

/* The system thread stops last, because the workers need it until they have stopped. */
static uint32_t stop_all(struct sched *s, uint32_t count, uint64_t deadline_ns)
{
    uint32_t abandoned = 0;
    for (uint32_t i = THREAD_WORKER; i < count; i++)
        worker_request_stop(sched_worker(s, i));
    for (uint32_t i = THREAD_WORKER; i < count; i++)
        abandoned += !worker_join_until(sched_worker(s, i), deadline_ns);

    if (count > THREAD_SYSTEM) {
        worker_request_stop(sched_worker(s, THREAD_SYSTEM));
        worker_join(sched_worker(s, THREAD_SYSTEM));
    }
    return abandoned;
}

int sched_start(struct sched *s)
{
    pthread_mutex_lock(&s->lock);
    ASSERT(!s->started);
    s->started = true;

    uint32_t count = atomic_load_explicit(&s->count, memory_order_relaxed);
    uint32_t begun = 0;
    int err = 0;
    while (begun < count && !err)
        if ((err = worker_start(sched_worker(s, begun))) == 0)
            begun++;

    for (uint32_t i = 0; i < begun; i++) {
        int failed = worker_await(sched_worker(s, i));
        err = err ? err : failed;
    }

    if (err) {
        (void)stop_all(s, begun, TIME_FOREVER);
        s->stopped = true;
    }
    pthread_mutex_unlock(&s->lock);
    return err;
}

uint32_t sched_stop_until(struct sched *s, uint64_t deadline_ns)
{
    pthread_mutex_lock(&s->lock);
    bool first = s->started && !s->stopped;
    s->stopped = true;
    pthread_mutex_unlock(&s->lock);
    return first ? stop_all(s, atomic_load_explicit(&s->count, memory_order_acquire), deadline_ns) : 0;
}

void sched_stop(struct sched *s)
{
    (void)sched_stop_until(s, TIME_FOREVER);
}

/* Finds an exclusive worker whose owner has exited, among the first `count` threads. The caller holds the
 * lock. */
static struct worker *vacant(struct sched *s, uint32_t count, bool is_protected, bool computes)
{
    for (uint32_t i = THREAD_WORKER; i < count; i++) {
        struct worker *w = sched_worker(s, i);
        bool is_suitable =
            !takes_processes(w) && w->is_protected == is_protected && worker_computes(w) == computes;
        if (is_suitable && !w->reserved && !table_find(&s->rt->table, w->owner))
            return w;
    }
    return NULL;
}

static int start(struct worker *w)
{
    int err = worker_start(w);
    err = err ? err : worker_await(w);
    if (err)
        worker_join(w);
    return err;
}

/* Adds a worker that is allowed to block, and starts it if the scheduler is running. The caller holds the
 * lock. */
static int grow(struct sched *s, bool exclusive, bool is_protected, struct worker **out)
{
    int err = s->stopped ? ERR_SHUTDOWN : add(s, exclusive, is_protected, out);
    if (!err)
        atomic_store_explicit(&(*out)->may_block, true, memory_order_relaxed);
    return err || !s->started ? err : start(*out);
}

int sched_add_home(struct sched *s)
{
    struct worker *w;
    pthread_mutex_lock(&s->lock);
    int err = grow(s, false, false, &w);
    pthread_mutex_unlock(&s->lock);
    return err ? err : (int)w->thread.index;
}

static int reserve(struct sched *s, enum rank rank, bool computes)
{
    pthread_mutex_lock(&s->lock);
    uint32_t count = atomic_load_explicit(&s->count, memory_order_relaxed);
    bool is_protected = rank >= RANK_SERVICE;
    bool is_full = rank == RANK_USER && count >= THREADS_USER;
    uint32_t usable_count = is_full ? THREADS_USER : count;

    struct worker *w = s->stopped ? NULL : vacant(s, usable_count, is_protected, computes);
    int err = 0;
    if (!w)
        err = is_full ? ERR_TOOLARGE : grow(s, true, is_protected, &w);
    else if (s->started && !w->running && !w->hooked)
        err = start(w);

    if (!err) {
        w->reserved = true;
        atomic_store_explicit(&w->computes, computes, memory_order_relaxed);
    }

    uint32_t index = err ? 0 : w->thread.index;
    pthread_mutex_unlock(&s->lock);

    /* A shortage of descriptors or threads is caused by load, and must not count towards a restart limit. */
    if (err == ERR_IO)
        return ERR_OVERLOADED;
    return err ? err : (int)index;
}

int sched_add_worker(struct sched *s, enum rank rank)
{
    return reserve(s, rank, false);
}

int sched_add_compute_worker(struct sched *s)
{
    return reserve(s, RANK_HELPER, true);
}

int sched_listener_worker(struct sched *s)
{
    struct worker *w = NULL;
    pthread_mutex_lock(&s->lock);
    int err = s->listener_thread ? OK : grow(s, true, true, &w);
    if (w && !err) {
        w->reserved = true; /* for ever, so that no other process gets the worker */
        s->listener_thread = w->thread.index;
    }
    int result = err ? err : (int)s->listener_thread;
    pthread_mutex_unlock(&s->lock);
    return result;
}

void sched_own(struct sched *s, uint32_t thread, struct pid owner)
{
    pthread_mutex_lock(&s->lock);
    struct worker *w = sched_worker(s, thread);
    w->owner = owner;
    w->reserved = false;
    pthread_mutex_unlock(&s->lock);
}
