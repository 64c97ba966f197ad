#include "sched/visit.h"

#include <errno.h>
#include <poll.h>
#include <string.h>
#include <sys/timerfd.h>
#include <unistd.h>

#include "sched/carrier.h"
#include "sched/round.h"

static constexpr uint64_t AVERAGE_OF = 8;  /* rounds */
static constexpr uint32_t WATCH_AFTER = 8; /* wakeups of one worker by the system thread */
static constexpr uint64_t NS_PER_MS = 1000000;
static constexpr uint64_t NS_PER_S = 1000000000;

static uint64_t later_of(uint64_t a_ns, uint64_t b_ns)
{
    return a_ns > b_ns ? a_ns : b_ns;
}

/* --- who holds a worker --- */

/* `lending.holder` tells which thread *holds* the worker, which means that only that thread may run the
 * worker. The field is either one of the following values or a thread index. While a visitor (a visiting
 * thread) holds the worker, the field is normally the thread index of the visitor's home (visit.h). That
 * index lets the worker's sleeper exchange homes with the visitor. */
enum : uint32_t {
    HELD_AT_HOME = THREADS_MAX, /* held by the thread that has the worker as its home */
    HELD_BY_NOBODY,             /* the worker is lent, and has no visitor */
    /* The worker is held by a visitor that cannot give up its own home, so the sleeper must wait until the
     * visit ends. Only the system thread is visited in this way. */
    HELD_BRIEFLY,
};

static uint32_t as_visitor(const struct carrier *c)
{
    return worker_is_pinned(c->home) ? HELD_BRIEFLY : c->home->thread.index;
}

static bool change_holder(struct worker *w, uint32_t from, uint32_t to)
{
    /* acq_rel: the next holder sees the previous holder's writes, both to `w` and to the previous holder's
     * home. */
    return atomic_compare_exchange_strong_explicit(&w->lending.holder, &from, to, memory_order_acq_rel,
                                                   memory_order_relaxed);
}

/* Tries to take a lent worker for a visit. Once the visit has begun, the sleeper may take the visitor's home
 * at any time, so the visitor leaves its home first. */
static bool try_to_enter(struct carrier *c, struct worker *w, uint32_t visitor)
{
    carrier_leave(c, c->home);

    bool has_entered = change_holder(w, HELD_BY_NOBODY, visitor);
    carrier_enter(c, has_entered ? w : c->home);
    return has_entered;
}

/* Ends a visit. If the sleeper has taken the visitor's home, returns false, and the visitor keeps running
 * `w`. */
static bool try_to_return(struct carrier *c, struct worker *w, uint32_t visitor)
{
    carrier_leave(c, w);

    bool has_returned = change_holder(w, visitor, HELD_BY_NOBODY);
    carrier_enter(c, has_returned ? c->home : w);
    return has_returned;
}

/* Ends the loan of `w`. Returns the worker that the sleeper holds afterwards. That worker is `w`, unless `w`
 * has a visitor, in which case it is the visitor's home. */
static struct worker *take_back(struct worker *w)
{
    for (;;) {
        /* relaxed: if the value is stale, change_holder fails and the loop reads the value again. */
        uint32_t holder = atomic_load_explicit(&w->lending.holder, memory_order_relaxed);
        ASSERT(holder != HELD_AT_HOME);

        if (holder == HELD_BRIEFLY) /* `w` is the system thread, so the visit will end soon */
            nanosleep(&(struct timespec){.tv_nsec = 20000}, nullptr);
        else if (change_holder(w, holder, HELD_AT_HOME))
            return holder == HELD_BY_NOBODY ? w : sched_worker(w->sched, holder);
    }
}

/* --- the nudge --- */

/* The nudge's timer is not registered with the worker's loop, because a visitor that polls the loop would
 * consume the timer's event. */
int visit_init(struct worker *w)
{
    atomic_init(&w->lending.holder, HELD_AT_HOME);
    w->lending.nudge = -1;
    if (!w->sched->options.threads)
        return 0;

    w->lending.nudge = timerfd_create(CLOCK_MONOTONIC, TFD_CLOEXEC | TFD_NONBLOCK);
    return w->lending.nudge < 0 ? uv_translate_sys_error(errno) : 0;
}

void visit_fini(struct worker *w)
{
    ASSERT(atomic_load_explicit(&w->lending.holder, memory_order_relaxed) == HELD_AT_HOME);
    if (w->lending.nudge >= 0)
        close(w->lending.nudge);
}

/* Returns the time at which the nudge expires, or 0 if no nudge is pending. While a nudge is pending, the
 * sleeper is certain to wake and look for work. */
static uint64_t nudge_due_ns(const struct worker *w)
{
    /* seq_cst: pairs with take_nudge. */
    return atomic_load_explicit(&w->lending.nudge_ns, memory_order_seq_cst);
}

static void start_timer(struct worker *w, uint64_t delay_ns)
{
    struct itimerspec delay = {.it_value.tv_nsec = (long)delay_ns};
    int err = timerfd_settime(w->lending.nudge, 0, &delay, nullptr);
    ASSERT(!err);
}

/* Makes the nudge expire in about NUDGE_NS. `now_ns` may be stale. Any thread. Setting the timerfd can take
 * longer than handling several requests, so this function does not set a timerfd that is already running.
 * When the timerfd then fires too early, the sleeper sets it again for the remaining time (take_nudge). */
static void restart_nudge(struct worker *w, uint64_t now_ns)
{
    /* Most visits return here without a store, so the cache line of `nudge_ns` stays shared between the
     * cores. */
    if (nudge_due_ns(w) > now_ns + NUDGE_NS - BRIEF_NS)
        return;

    /* seq_cst: pairs with nudge_due_ns and with take_nudge. */
    if (atomic_exchange_explicit(&w->lending.nudge_ns, now_ns + NUDGE_NS, memory_order_seq_cst) == 0)
        start_timer(w, NUDGE_NS);
}

/* Makes sure that the sleeper wakes within NUDGE_NS. Any thread. */
static void set_nudge(struct worker *w, uint64_t now_ns)
{
    /* If `w` is watched (visit.h), this function does not postpone a pending nudge; only visit_watch does. So
     * once the watcher has no events to handle, or is too busy to handle them, the nudge expires and ends the
     * watch.
     * relaxed: even if the value of `watcher` is stale, the sleeper wakes in time. */
    bool is_watched = atomic_load_explicit(&w->lending.watcher, memory_order_relaxed) != nullptr;
    if (!is_watched || nudge_due_ns(w) == 0)
        restart_nudge(w, now_ns);
}

/* Call when the nudge's timerfd has fired. Returns true if the nudge has expired. If the nudge has been
 * postponed, sets the timerfd again and returns false. */
static bool take_nudge(struct worker *w)
{
    uint64_t expiries, due_ns = nudge_due_ns(w);
    (void)!read(w->lending.nudge, &expiries, sizeof expiries);

    do {
        /* If `due_ns` has passed, or if a test has stopped the node's clock, the subtraction wraps around.
         * `left_ns` is then huge, and the nudge counts as expired. */
        uint64_t left_ns = due_ns - uv_hrtime();
        if (left_ns > BRIEF_NS && left_ns <= NUDGE_NS) {
            start_timer(w, left_ns);
            return false;
        }
        /* seq_cst: pairs with nudge_due_ns. */
    } while (!atomic_compare_exchange_weak_explicit(&w->lending.nudge_ns, &due_ns, 0, memory_order_seq_cst,
                                                    memory_order_seq_cst));
    return true;
}

/* --- the pace of a worker --- */

/* Adds the duration from `from_ns` to `to_ns` to a moving average. `limit_ns` is the threshold with which the
 * average will be compared. The duration is capped, so that a single long round or preemption does not push
 * the average over that threshold. */
static void add_sample(uint64_t *average_ns, uint64_t from_ns, uint64_t to_ns, uint64_t limit_ns)
{
    uint64_t ns = later_of(from_ns, to_ns) - from_ns;
    uint64_t cap_ns = limit_ns * AVERAGE_OF / 2;
    *average_ns += (ns < cap_ns ? ns : cap_ns) / AVERAGE_OF - *average_ns / AVERAGE_OF;
}

static uint64_t lend_limit_ns(const struct lending *l)
{
    return l->has_batch ? BRIEF_NS : LEND_NS;
}

uint64_t visit_step(struct worker *w, uint64_t now_ns)
{
    struct lending *l = &w->lending;
    section_enter(&w->section); /* blocks forever if the watchdog has abandoned this worker */
    ASSERT(worker_is_here(w));

    now_ns = later_of(now_ns, w->thread.now_ns);
    /* If the worker's average round is shorter than TINY_NS, a round sends its first message soon after the
     * round starts. The round's start time is then recorded as the time of that message, which saves a clock
     * read. */
    if (l->posted_ns == 0 && l->small_round_ns < TINY_NS)
        l->posted_ns = now_ns;

    bool has_worked = sched_step_at(w, now_ns);
    uint64_t end_ns = worker_read_clock(w);

    /* The round's duration excludes the time spent on waking threads. Otherwise the wakeups would make the
     * worker's rounds look too long for the worker to be lent, and visits could never replace those
     * wakeups. */
    uint64_t own_end_ns = end_ns - l->waking_ns;
    if (has_worked) {
        add_sample(&l->round_ns, now_ns, own_end_ns, lend_limit_ns(l));
        add_sample(&l->small_round_ns, now_ns, own_end_ns, TINY_NS);
    }
    if (has_worked && l->posted_ns)
        add_sample(&l->lag_ns, l->posted_ns, own_end_ns, LAG_NS);
    l->posted_ns = l->waking_ns = 0;
    return end_ns;
}

bool visit_may_lend(const struct worker *w)
{
    const struct lending *l = &w->lending;
    /* A worker that is about to stop or to renew its Lua state is not lent, because only the worker's own
     * thread may do either.
     * relaxed: a stale value of `stopping` is harmless, because the flag is read again at the next visit. */
    bool is_ending =
        atomic_load_explicit(&w->stopping, memory_order_relaxed) || !pid_is_none(w->renews_after);
    bool needs_its_thread = is_ending || worker_is_pinned(w) || visit_is_watcher(w);
    return l->patience > 0 && l->round_ns < lend_limit_ns(l) && !needs_its_thread;
}

/* True if the sender is likely to keep running after it has sent a message. The receiver should then run in
 * parallel with the sender, instead of after it. The sender's other work does not count if the receiver is
 * the system thread, because a supervisor's step takes less time than the wakeup would. */
static bool runs_on_after_sending(struct worker *from, const struct worker *to)
{
    const struct lending *l = &from->lending;
    bool has_more_work = l->has_batch || !list_empty(&from->thread.runq) || !mpsc_empty(&from->inbox->queue);
    return l->lag_ns >= LAG_NS || (has_more_work && l->small_round_ns >= TINY_NS && !worker_is_system(to));
}

/* --- the sender --- */

static bool may_visit(const struct carrier *c, const struct worker *w)
{
    return worker_is_system(w) || !worker_is_pinned(c->home);
}

/* Adds `w` to the workers that this thread will visit. Returns false if the caller must wake `w` instead. */
static bool add_visit(struct carrier *c, struct worker *w, uint64_t now_ns)
{
    /* If `w` is already in `c->due`, its nudge was set when it was added. If that nudge has since expired,
     * the sender's current round is taking a long time, so `w` must be woken. */
    for (uint32_t i = 0; i < c->due_count; i++)
        if (c->due[i] == w)
            return nudge_due_ns(w) != 0;
    if (c->due_count == VISITS_MAX)
        return false;

    c->due[c->due_count++] = w;
    set_nudge(w, now_ns);
    return true;
}

/* Plans a visit to `w` after the current round of `from`. Returns false if the caller must wake `w`
 * instead. */
static bool plan_visit(struct worker *from, struct worker *w)
{
    struct lending *l = &from->lending;
    if (!l->is_open || !may_visit(worker_carrier(from), w))
        return false;
    ASSERT(worker_is_here(from));

    if (l->posted_ns == 0)
        l->posted_ns = env_now_ns(from->thread.rt->env);
    if (runs_on_after_sending(from, w))
        return false;

    /* seq_cst: as in worker_wake. */
    if (atomic_load_explicit(&w->asleep, memory_order_seq_cst) == ASLEEP_LENT)
        return add_visit(worker_carrier(from), w, l->posted_ns);

    /* relaxed: the flag is only a hint. It is stored only if it is not set yet, so that its cache line stays
     * shared between the cores. */
    if (!atomic_load_explicit(&w->lending.was_missed, memory_order_relaxed))
        atomic_store_explicit(&w->lending.was_missed, true, memory_order_relaxed);
    return false;
}

/* Called when the system thread has sent a message to `w` and cannot visit `w`. Counts the system thread's
 * rounds that send such a message while `w` is idle. The count restarts if the receiver changes, or if two
 * such rounds are NUDGE_NS or more apart. Once the count has reached WATCH_AFTER, `w` starts to watch the
 * system thread (visit.h). */
static void note_fed(struct worker *system, struct worker *w)
{
    struct lending *l = &system->lending;
    /* If a visitor is running the system thread and `w` is that visitor's home, the message wakes no thread,
     * and is therefore not counted.
     * relaxed: `turn` is only a hint. */
    if (atomic_load_explicit(&w->turn, memory_order_relaxed) != 0 || w == worker_carrier(system)->home)
        return;

    uint64_t now_ns = system->thread.now_ns;
    if (l->fed != w || now_ns - l->fed_ns >= NUDGE_NS)
        l->fed_count = 0;
    else if (now_ns != l->fed_ns)
        l->fed_count++;
    l->fed = w;
    l->fed_ns = now_ns;

    if (l->fed_count >= WATCH_AFTER)
        l->patience = LEND_PATIENCE;
}

void visit_or_wake(struct worker *from, struct worker *w, bool may_wait)
{
    if (plan_visit(from, w))
        return;

    if (worker_is_system(from) && from->lending.is_open && w != from)
        note_fed(from, w);
    if (may_wait)
        worker_wake_later(from, w->thread.index);
    else
        worker_wake_from(from, w);
}

/* --- the visitor --- */

/* Runs a round of `w`. Then runs the event loop of `w` if the round has left work for the loop, such as a
 * descriptor to register. The visitor can ignore the timers of `w` that are not due yet, because the sleeper
 * wakes soon after the last visit and then waits for those timers. */
static void run_guest_round(struct worker *w, uint64_t now_ns)
{
    if (now_ns >= w->next_loop_ns)
        uv_update_time(&w->loop);
    visit_step(w, now_ns);

    if (uv_backend_timeout(&w->loop) == 0) {
        uv_run(&w->loop, UV_RUN_NOWAIT);
        worker_read_clock(w);
    }
    timers_arm(&w->thread, w->thread.now_ns);
}

/* Puts the visited worker `w` back to sleep, and makes the calling thread run its own home again. Returns
 * false if the sleeper of `w` has taken that home. */
static bool end_visit(struct carrier *c, struct worker *w, uint32_t visitor, uint64_t now_ns)
{
    /* seq_cst: as in sleep_in_loop (worker.c). */
    bool may_lend = visit_may_lend(w);
    atomic_store_explicit(&w->asleep, may_lend ? ASLEEP_LENT : ASLEEP, memory_order_seq_cst);
    bool has_work = worker_has_work(w) || timers_next(&w->thread) <= now_ns || !pid_is_none(w->renews_after);

    if (!try_to_return(c, w, visitor)) {
        atomic_store_explicit(&w->asleep, AWAKE, memory_order_seq_cst);
        return false;
    }

    if (has_work && !(may_lend && add_visit(c, w, now_ns)))
        worker_wake(w);
    return true;
}

/* Runs one round of `w`, and ends the visit. The thread must have just taken `w` by passing `visitor` to
 * try_to_enter. Returns the time after the round. */
static uint64_t stay(struct carrier *c, struct worker *w, uint32_t visitor, uint64_t now_ns)
{
    set_nudge(w, now_ns);
    /* The round is skipped if `w` is about to renew its Lua state, because a new process could otherwise
     * start in the old state. */
    if (pid_is_none(w->renews_after))
        run_guest_round(w, now_ns);
    now_ns = later_of(now_ns, w->thread.now_ns);

    /* If `w` was pinned during the visit, `w` becomes this thread's home. The nudge then wakes the sleeper of
     * `w`, and the sleeper takes this thread's former home. */
    if (worker_is_pinned(w) || !end_visit(c, w, visitor, now_ns)) {
        ASSERT(visitor != HELD_BRIEFLY);
        w->next_loop_ns = 0; /* the sleeper may have woken for an event of this loop */
        carrier_settle(c);
    }
    return now_ns;
}

static uint64_t visit(struct carrier *c, struct worker *w, uint64_t now_ns)
{
    /* Whichever thread changes `asleep` to AWAKE must make sure that `w` runs.
     * seq_cst: as in worker_wake. */
    if (atomic_exchange_explicit(&w->asleep, AWAKE, memory_order_seq_cst) == AWAKE)
        return now_ns;

    uint32_t visitor = as_visitor(c);
    if (try_to_enter(c, w, visitor))
        return stay(c, w, visitor, now_ns);

    wakeup_send(&w->wake);
    return now_ns;
}

/* True once this thread has been crowded (see `crowded_ns` in state.h) for more than BRIEF_NS without a
 * break. The workers in `c->due` should then run on their own threads. */
static bool is_crowded(struct carrier *c, uint64_t now_ns)
{
    if (c->due_count == 1 && !worker_has_work(c->home))
        c->crowded_ns = 0;
    else if (c->crowded_ns == 0)
        c->crowded_ns = now_ns;
    return c->crowded_ns != 0 && now_ns > c->crowded_ns + BRIEF_NS;
}

uint64_t visit_due(struct carrier *c, uint64_t now_ns)
{
    if (c->due_count == 0) {
        c->crowded_ns = 0;
        return now_ns;
    }

    /* The thread may spend a long time visiting workers that message each other. The thread therefore polls
     * its home's loop between two visits once BRIEF_NS has passed. Otherwise the home's events would wait. */
    if (now_ns + LOOP_EVERY_NS - BRIEF_NS >= c->home->next_loop_ns)
        c->home->next_loop_ns = 0;

    /* Visits that are planned during the following `for` loop wait until the thread's home has run another
     * round. */
    for (uint32_t left = c->due_count; left > 0; left--) {
        struct worker *w = c->due[0];
        bool must_wake = is_crowded(c, now_ns) || !may_visit(c, w);
        c->due_count--;
        memmove(c->due, c->due + 1, c->due_count * sizeof(struct worker *));

        if (must_wake)
            worker_wake(w);
        else
            now_ns = visit(c, w, now_ns);
    }
    return now_ns;
}

/* --- the sleeper --- */

/* Returns how long the sleeper may wait, or TIME_FOREVER. Normally the result is libuv's timeout, which is
 * rounded up to whole milliseconds so that timers share wakeups. If the nudge ended the previous sleep, the
 * result is the exact time until the next timer. That timer may have been started during a visit, and the
 * sleeper learns of such a timer only after the nudge. Rounding could delay the timer by another
 * millisecond. */
static uint64_t sleep_limit_ns(const struct worker *w)
{
    int timeout_ms = uv_backend_timeout(&w->loop);
    uint64_t rounded_ns = timeout_ms < 0 ? TIME_FOREVER : (uint64_t)timeout_ms * NS_PER_MS;
    if (!w->lending.was_nudged || w->alarm_due_ns == TIME_FOREVER)
        return rounded_ns;

    uint64_t exact_ns = w->alarm_due_ns - w->thread.now_ns;
    return exact_ns < rounded_ns ? exact_ns : rounded_ns;
}

/* Waits at most `limit_ns` for the nudge or for an event of `loop_fd`. Pass -1 as `loop_fd` to wait only for
 * the nudge. Returns true if the nudge ended the wait. */
static bool await_nudge(struct worker *w, int loop_fd, uint64_t limit_ns)
{
    struct pollfd fds[] = {{.fd = w->lending.nudge, .events = POLLIN}, {.fd = loop_fd, .events = POLLIN}};
    for (uint64_t began_ns = uv_hrtime(), slept_ns = 0; slept_ns < limit_ns;
         slept_ns = uv_hrtime() - began_ns) {
        uint64_t left_ns = limit_ns - slept_ns;
        struct timespec left = {(time_t)(left_ns / NS_PER_S), (long)(left_ns % NS_PER_S)};
        if (ppoll(fds, 2, limit_ns == TIME_FOREVER ? nullptr : &left, nullptr) <= 0 || !fds[0].revents)
            return false;
        if (take_nudge(w))
            return true;
    }
    return false;
}

/* Returns the worker that should watch `w` (visit.h) during the coming sleep of `w`, or NULL if no worker
 * should. */
static struct worker *choose_watcher(struct worker *w)
{
    if (w->lending.fed_count < WATCH_AFTER)
        return nullptr;

    w->lending.fed_count = 0;
    restart_nudge(w, w->thread.now_ns);
    return w->lending.fed;
}

bool visit_lend(struct worker *w)
{
    struct lending *l = &w->lending;
    struct carrier *c = worker_carrier(w);
    ASSERT(worker_is_here(w) && c->home == w && c->due_count == 0 && !worker_is_pinned(w));

    uint64_t limit_ns = sleep_limit_ns(w);
    if (limit_ns == 0)
        return true;

    struct worker *watcher = choose_watcher(w);
    int loop_fd = uv_backend_fd(&w->loop);
    l->patience--;
    carrier_leave(c, w);
    bool is_lent = change_holder(w, HELD_AT_HOME, HELD_BY_NOBODY);
    ASSERT(is_lent);

    bool was_nudged;
    if (watcher) {
        /* seq_cst: pairs with visit_is_watcher. If the watcher is already awake, worker_wake does nothing.
         * The watcher still learns that it must watch, because it reads `l->watcher` before it next
         * sleeps. */
        atomic_store_explicit(&l->watcher, watcher, memory_order_seq_cst);
        worker_wake(watcher);
        was_nudged = await_nudge(w, -1, TIME_FOREVER); /* the watcher's visits also fire the timers */
        /* relaxed: if the watcher still reads the old value, the only effect is that its try_to_enter
         * fails. */
        atomic_store_explicit(&l->watcher, nullptr, memory_order_relaxed);
    } else {
        was_nudged = await_nudge(w, loop_fd, limit_ns);
    }

    struct worker *home = take_back(w);
    carrier_enter(c, home);
    if (home == w) {
        l->was_nudged = was_nudged;
        return true;
    }

    /* The visitor now has `w` as its home. A thread is named after its home, but the visitor would rename
     * itself only after the current turn of `w`. That turn may never end, so the sleeper renames the visitor
     * here.
     * acquire: pairs with sched_turn_begin. */
    if (atomic_load_explicit(&w->turn, memory_order_acquire) != 0)
        carrier_rename(w);
    carrier_settle(c);
    return false;
}

/* --- the watcher --- */

bool visit_is_watcher(const struct worker *w)
{
    /* seq_cst: pairs with the store in visit_lend. */
    const struct worker *system = sched_worker(w->sched, THREAD_SYSTEM);
    return atomic_load_explicit(&system->lending.watcher, memory_order_seq_cst) == w;
}

bool visit_watch(struct worker *w)
{
    struct carrier *c = worker_carrier(w);
    struct worker *system = sched_worker(w->sched, THREAD_SYSTEM);
    ASSERT(worker_is_here(w) && c->home == w && w != system);

    int timeout_ms = uv_backend_timeout(&w->loop);
    struct pollfd fds[] = {{.fd = uv_backend_fd(&w->loop), .events = POLLIN},
                           {.fd = uv_backend_fd(&system->loop), .events = POLLIN}};
    if (poll(fds, 2, timeout_ms) <= 0 || !fds[1].revents)
        return true;

    if (!try_to_enter(c, system, HELD_BRIEFLY)) {
        /* This thread could not visit the system thread, so the event of the system thread's loop may remain
         * pending, and would then make every poll return at once. `w` therefore stops watching. The system
         * thread's sleeper handles the event after the nudge.
         * relaxed: as for the store that clears `watcher` in visit_lend. */
        atomic_store_explicit(&system->lending.watcher, nullptr, memory_order_relaxed);
        return true;
    }

    /* seq_cst: as in worker_wake. Both `w` and the system thread are marked as awake, so that producers do
     * not wake them. */
    atomic_store_explicit(&w->asleep, AWAKE, memory_order_seq_cst);
    atomic_store_explicit(&system->asleep, AWAKE, memory_order_seq_cst);
    system->next_loop_ns = 0;
    restart_nudge(system, worker_read_clock(w));
    stay(c, system, HELD_BRIEFLY, w->thread.now_ns);
    return timeout_ms == 0 || fds[0].revents;
}
