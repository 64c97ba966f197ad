/* A worker's visit may leave work undone, such as a watcher that libuv has not registered yet or a timer that
 * is due later. That work is done by the next visit, or by the system thread after a tick without a visit. */
#include "sched/standin.h"

#include <poll.h>
#include <time.h>

#include "base/assert.h"
#include "sched/round.h"

#define VISIT_ROUNDS 8u /* maximum rounds per visit, after which the worker returns to its own work */

enum rounds {
    ROUNDS_OWN = 0, /* held by the system thread */
    ROUNDS_LENT,    /* available to a worker or to the system thread */
    ROUNDS_TAKEN,   /* held by a worker for one visit */
};

static bool pass(struct standin *s, uint32_t from, uint32_t to)
{
    /* seq_cst: the next holder of the rounds sees the previous holder's writes, and all messages that were
     * posted without a wakeup (standin_leave). */
    return atomic_compare_exchange_strong_explicit(&s->rounds, &from, to, memory_order_seq_cst,
                                                   memory_order_relaxed);
}

/* --- the system thread --- */

/* Waits for one tick. Returns true if the event loop has events and no worker is polling it. */
static bool wait_tick(struct worker *system)
{
    struct pollfd fd = {.fd = uv_backend_fd(&system->loop), .events = POLLIN};
    bool watched = atomic_load_explicit(&system->sched->standin.by, memory_order_relaxed) != NULL;
    return poll(&fd, watched ? 0 : 1, STANDIN_TICK_MS) > 0;
}

static bool take_back(struct standin *s)
{
    const struct timespec pause = {.tv_nsec = 20000};
    if (pass(s, ROUNDS_LENT, ROUNDS_OWN))
        return true;

    nanosleep(&pause, NULL); /* a worker is in the middle of a visit */
    return false;
}

static void await_return(struct worker *system)
{
    struct standin *s = &system->sched->standin;
    uint32_t first = atomic_load_explicit(&s->visits, memory_order_relaxed), seen, now = first;
    bool called;
    /* The rounds stay lent while a worker visits in every tick and no event is left unattended. */
    do {
        seen = now;
        called = wait_tick(system);
        now = atomic_load_explicit(&s->visits, memory_order_relaxed);
    } while ((now != seen && !called) || !take_back(s));

    if (now != first)
        s->patience = STANDIN_PATIENCE;
}

/* Returns the worker that should poll the system thread's event loop, or NULL. */
static struct worker *choose_watcher(struct standin *s, uint64_t now)
{
    struct worker *fed = s->fed;
    s->fed = NULL;
    if (!fed)
        return NULL;

    s->cycles = now - s->fed_ns < STANDIN_CYCLE_NS ? s->cycles + 1 : 0;
    s->fed_ns = now;
    if (s->cycles < STANDIN_CYCLES)
        return NULL;

    s->cycles = 0;
    return fed;
}

bool standin_lend(struct worker *system)
{
    struct standin *s = &system->sched->standin;
    struct worker *watcher = choose_watcher(s, system->thread.now_ns);
    if (!watcher && s->patience == 0)
        return false;
    s->patience -= s->patience > 0;

    /* seq_cst: from here on, producers signal the loop. worker_has_work sees any earlier message. */
    atomic_store_explicit(&system->asleep, 1, memory_order_seq_cst);
    if (!worker_has_work(system)) {
        atomic_store_explicit(&s->by, watcher, memory_order_seq_cst);
        bool lent = pass(s, ROUNDS_OWN, ROUNDS_LENT);
        ASSERT(lent);
        if (watcher)
            worker_wake(watcher); /* a worker that is already asleep is not polling our loop yet */

        await_return(system);
        system->next_loop_ns = 0; /* poll the loop in the next round, because it may have events */
        atomic_store_explicit(&s->by, NULL, memory_order_seq_cst);
    }
    atomic_store_explicit(&system->asleep, 0, memory_order_seq_cst);
    return true;
}

void standin_note_fed(struct worker *w)
{
    /* relaxed: `fed` is only a hint. */
    if (atomic_load_explicit(&w->turn, memory_order_relaxed) == 0)
        w->sched->standin.fed = w;
}

/* --- the worker --- */

bool standin_is(const struct worker *w)
{
    return atomic_load_explicit(&w->sched->standin.by, memory_order_relaxed) == w;
}

bool standin_leave(struct thread *from)
{
    struct standin *s = &worker_of_thread(from)->sched->standin;
    /* seq_cst: pairs with the exchange in pass. If the system thread holds the rounds, it must be woken as
     * usual. If it takes them back after this load, it sees the message before it sleeps. */
    if (atomic_load_explicit(&s->rounds, memory_order_seq_cst) == ROUNDS_OWN)
        return false;
    worker_of_thread(from)->watch.posted = true;
    return true;
}

/* Runs the system thread's rounds, and also its event loop if `loop` is set. Returns true if work remains. */
static bool run_rounds(struct worker *system, bool loop)
{
    unsigned rounds = 0;
    bool more;
    do {
        atomic_store_explicit(&system->asleep, 0, memory_order_seq_cst);
        if (loop)
            uv_run(&system->loop, UV_RUN_NOWAIT);
        sched_step(system);

        /* seq_cst: as in standin_lend. */
        atomic_store_explicit(&system->asleep, 1, memory_order_seq_cst);
        more = worker_has_work(system);
    } while (++rounds < VISIT_ROUNDS && more);
    return more;
}

/* Returns false if this worker cannot take the system thread's rounds now. */
static bool visit(struct worker *w, bool loop)
{
    struct standin *s = &w->sched->standin;
    struct worker *system = sched_worker(w->sched, THREAD_SYSTEM);
    if (!pass(s, ROUNDS_LENT, ROUNDS_TAKEN))
        return false;

    bool allowed = !w->watched.given_up, more = false;
    if (allowed) {
        atomic_store_explicit(&w->asleep, 0, memory_order_seq_cst); /* producers need not wake this worker */
        more = run_rounds(system, loop);
        atomic_fetch_add_explicit(&s->visits, 1, memory_order_relaxed);
    }

    bool returned = pass(s, ROUNDS_TAKEN, ROUNDS_LENT);
    ASSERT(returned);
    if (more)
        worker_wake(system);
    return allowed;
}

void standin_serve(struct worker *w)
{
    if (!w->watch.posted)
        return;

    w->watch.posted = false;
    if (worker_has_work(w) || !visit(w, false))
        worker_wake(sched_worker(w->sched, THREAD_SYSTEM));
}

static void stop_watching(struct worker *w)
{
    uv_poll_stop(&w->watch.poll);
    w->watch.on = false;
}

static void on_readable(uv_poll_t *poll, int status, int events)
{
    struct worker *w = poll->data;
    (void)events;
    if (status || !w->watch.resting || !standin_is(w) || !visit(w, true))
        stop_watching(w);
}

static void start_watching(struct worker *w)
{
    struct standin_watch *watch = &w->watch;
    int fd = uv_backend_fd(&sched_worker(w->sched, THREAD_SYSTEM)->loop);
    watch->is_initialized = watch->is_initialized || uv_poll_init(&w->loop, &watch->poll, fd) == 0;
    if (!watch->is_initialized)
        return;

    watch->poll.data = w;
    watch->on = uv_poll_start(&watch->poll, UV_READABLE, on_readable) == 0;
}

void standin_before_sleep(struct worker *w)
{
    bool should_poll = standin_is(w);
    w->watch.resting = should_poll;
    if (should_poll && !w->watch.on)
        start_watching(w);
    else if (!should_poll && w->watch.on)
        stop_watching(w);
}

void standin_glance(struct worker *w)
{
    if (!standin_is(w))
        return;

    standin_before_sleep(w);
    uv_run(&w->loop, UV_RUN_NOWAIT);
    w->watch.resting = false;
}
