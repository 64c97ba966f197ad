#include "sched/round.h"

#include <sched.h>
#include <time.h>

#include "proc/inbox.h"

#define CLOCK_EVERY  8u    /* inbox messages between two clock reads on the system thread */
#define TIMER_MAX_NS 2000u /* the maximum run time that processes get for each fired timer */

/* --- turns --- */

void sched_turn_end(struct worker *w)
{
    w->thread.in_turn = false;
    /* release: pairs with the watchdog's acquire, so that later work is not counted as part of this turn. */
    atomic_store_explicit(&w->turn, 0, memory_order_release);
}

struct pid worker_running(struct worker *w)
{
    /* acquire: pairs with sched_turn_begin. */
    uint64_t turn = atomic_load_explicit(&w->turn, memory_order_acquire);
    uint64_t running = atomic_load_explicit(&w->turn_of, memory_order_relaxed);
    struct slot *slot = turn && running ? table_slot(&w->thread.rt->table, (uint32_t)(running >> 32)) : NULL;
    return slot ? (struct pid){table_node(slot), slot->index, (uint32_t)running} : PID_NONE;
}

bool sched_slice_over(struct worker *w)
{
    uint64_t now = worker_read_clock(w);
    return now >= w->slice_end_ns || now >= timers_next(&w->thread);
}

bool sched_slice_overrun(struct worker *w)
{
    struct timespec now;
    if (!w->sched->options.threads || clock_gettime(CLOCK_MONOTONIC_COARSE, &now))
        return false;
    if ((uint64_t)now.tv_sec * 1000000000u + (uint64_t)now.tv_nsec < w->slice_end_ns)
        return false;

    w->slice_left = 0;
    return true;
}

/* --- rounds --- */

/* The system thread stops draining after one time slice. Supervisors handle each message during delivery,
 * which can be slow, and must not delay the heartbeats on the same thread. */
static bool drain_inbox(struct worker *w)
{
    uint64_t end_ns = w->thread.now_ns + SLICE_NS;
    struct mpsc_node *node;
    unsigned n = 0;
    while (n < INBOX_BATCH && (node = mpsc_pop(&w->inbox->queue))) {
        inbox_deliver(&w->thread, container_of(node, struct msg, node));
        n++;
        if (n % CLOCK_EVERY == 0 && worker_is_system(w) && worker_read_clock(w) >= end_ns)
            break;
    }

    w->lending.has_batch = n > 1;
    if (n > 0)
        w->lending.patience = LEND_PATIENCE; /* more messages are likely to follow */
    return n > 0;
}

static bool run_processes(struct worker *w)
{
    bool any = false;
    w->slice_left = SLICE_STRETCHES - 1; /* the first process always runs */
    w->slice_end_ns = w->thread.now_ns + SLICE_NS;

    for (struct proc *p; (p = sched_next(w));) {
        p->kind->run(&w->thread, p);
        sched_turn_end(w);
        any = true;
        if (sched_should_yield(w))
            break;
    }
    return any;
}

/* Runs processes for as long as the round has taken to fire its timers. Intervals become due however far
 * their processes lag behind, and a due timer ends a slice, so an overloaded worker would otherwise do little
 * but fire them. */
static void make_up_for_timers(struct worker *w, uint64_t round_began_ns, unsigned fired)
{
    uint64_t now = worker_read_clock(w);
    uint64_t spent_ns = now - round_began_ns;
    uint64_t limit_ns = (uint64_t)fired * TIMER_MAX_NS; /* the thread may have been suspended meanwhile */
    uint64_t end_ns = now + (spent_ns < limit_ns ? spent_ns : limit_ns);

    /* The count ends the loop even if a simulated clock stands still. */
    for (unsigned slices = 0; slices < fired && now < end_ns && run_processes(w); slices++)
        now = worker_read_clock(w);
}

static void measure_load(struct worker *w)
{
    uint32_t load = 0;
    for (struct list *it = w->thread.runq.next; it != &w->thread.runq && load < LOAD_MAX; it = it->next)
        load++;
    /* relaxed: a hint for choose_thread. */
    atomic_store_explicit(&w->load, load, memory_order_relaxed);
}

/* A busy thread polls its event loop every LOOP_EVERY_NS. An idle thread sleeps in the loop instead. */
static void look_at_loop(struct worker *w)
{
    bool threads = w->sched->options.threads;
    if (threads && w->thread.now_ns < w->next_loop_ns)
        return;

    w->next_loop_ns = w->thread.now_ns + LOOP_EVERY_NS;
    measure_load(w);
    if (threads)
        uv_run(&w->loop, UV_RUN_NOWAIT);
}

/* Messages to other nodes are buffered during a round, so that many of them share one write. */
static void flush(struct worker *w)
{
    const struct ports *ports = &w->thread.rt->ports;
    if (!w->thread.unflushed)
        return;

    w->thread.unflushed = false;
    if (ports->flush)
        ports->flush(ports->remote, &w->thread);
}

/* Makes the watchdog's timer fire now if another thread has requested an immediate check. */
static void hurry_watchdog(struct worker *system, uint64_t now)
{
    struct watchdog_driver *g = &system->sched->watchdog;
    /* relaxed: a cheap test for the common case. The exchange below does the synchronization. */
    if (!atomic_load_explicit(&g->called, memory_order_relaxed))
        return;
    if (atomic_exchange_explicit(&g->called, false, memory_order_seq_cst) && g->enabled)
        timer_start_must(&system->thread, &g->timer, now);
}

/* Delivers the I/O events and all messages that have arrived so far, however many there are. Otherwise, after
 * a long turn, a timeout would overtake the result that has arrived in time. */
static bool catch_up(struct worker *w)
{
    if (w->sched->options.threads)
        uv_run(&w->loop, UV_RUN_NOWAIT);

    const struct mpsc_node *newest = mpsc_newest(&w->inbox->queue);
    bool any = false;
    for (struct mpsc_node *node; newest && (node = mpsc_pop(&w->inbox->queue)); any = true) {
        if (node == newest)
            newest = NULL;
        inbox_deliver(&w->thread, container_of(node, struct msg, node));
    }
    return any;
}

bool sched_step(struct worker *w)
{
    return sched_step_at(w, env_now_ns(w->thread.rt->env));
}

bool sched_step_at(struct worker *w, uint64_t now)
{
    w->thread.now_ns = now;
    worker_wake_owed(w);

    /* The system thread has no long turns, and its heartbeats must not wait for a full inbox. */
    bool any = timers_next(&w->thread) <= now && !worker_is_system(w) && catch_up(w);
    any |= drain_inbox(w);
    if (worker_is_system(w))
        hurry_watchdog(w, now);

    unsigned fired = timers_run(&w->thread, now);
    if (fired > 0) {
        any = true;
        if (fired > SLICE_LOOKS && !worker_is_system(w))
            make_up_for_timers(w, now, fired);
    }
    any |= run_processes(w);

    look_at_loop(w);
    flush(w);
    worker_wake_owed(w);
    return any;
}

uint64_t sched_next_ns(struct worker *w)
{
    return list_empty(&w->thread.lazy) ? timers_next(&w->thread) : w->thread.now_ns;
}

void sched_each_process(struct worker *w, void (*visit)(void *ctx, struct thread *t, struct proc *p),
                        void *ctx)
{
    process_each(&w->thread, visit, ctx);
}

/* --- waking --- */

/* All loads are seq_cst. Each pairs with a producer that first publishes its work and then reads `asleep`. */
bool worker_has_work(struct worker *w)
{
    return !mpsc_empty(&w->inbox->queue) || atomic_load_explicit(&w->stopping, memory_order_seq_cst) ||
           !list_empty(&w->thread.runq) || w->thread.unflushed || w->owed.messages > 0 ||
           section_is_closed(&w->section) ||
           (worker_is_system(w) && atomic_load_explicit(&w->sched->watchdog.called, memory_order_seq_cst));
}

void worker_wake(struct worker *w)
{
    /* seq_cst: pairs with the store in sleep_in_loop. Loading first means that producers do not write to this
     * cache line while the thread is awake. */
    if (atomic_load_explicit(&w->asleep, memory_order_seq_cst) == AWAKE)
        return;
    if (atomic_exchange_explicit(&w->asleep, AWAKE, memory_order_acq_rel) == AWAKE)
        return;

    /* relaxed: see sleep_in_loop. */
    atomic_store_explicit(&w->waker_cpu, sched_getcpu(), memory_order_relaxed);
    atomic_store_explicit(&w->woken_ns, env_now_ns(w->sched->rt->env), memory_order_relaxed);
    wakeup_send(&w->wake);
}

void worker_wake_from(struct worker *from, struct worker *w)
{
    if (atomic_load_explicit(&w->asleep, memory_order_seq_cst) == AWAKE) /* seq_cst: as in worker_wake */
        return;

    const struct env *env = from->thread.rt->env;
    uint64_t began = env_now_ns(env);
    worker_wake(w);
    from->lending.waking_ns += env_now_ns(env) - began;
}

void worker_wake_later(struct worker *from, uint32_t thread)
{
    from->owed.threads[thread / 64] |= 1ull << thread % 64;
    if (++from->owed.messages == OWED_MESSAGES)
        worker_wake_owed(from);
}

void worker_wake_owed(struct worker *from)
{
    struct owed_wakeups *owed = &from->owed;
    if (owed->messages == 0)
        return;

    owed->messages = 0;
    for (uint32_t i = 0; i < sizeof owed->threads / sizeof *owed->threads; i++)
        for (uint64_t *bits = &owed->threads[i]; *bits; *bits &= *bits - 1)
            worker_wake_from(from, sched_worker(from->sched, i * 64 + (uint32_t)__builtin_ctzll(*bits)));
}
