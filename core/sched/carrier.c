#include "sched/carrier.h"

#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/alloc.h"

/* A coroutine is resumed only while at most 1/RESUME_STACK_DIVISOR of the thread's C stack is in use. The
 * coroutine may need all the rest of the C stack, because the depth of its nested C calls is limited only by
 * the size of the coroutine's Lua stack (see STACK_BYTES in worker.c). */
static constexpr size_t RESUME_STACK_DIVISOR = 16;
static constexpr size_t NAME_BYTES = 16; /* the kernel's limit */

/* --- names, which `dozor dump` and `top -H` show --- */

static void format_name(const struct worker *w, char name[static NAME_BYTES])
{
    snprintf(name, NAME_BYTES, worker_is_system(w) ? "dozor system" : "dozor worker %u", w->thread.index);
}

void carrier_settle(struct carrier *c)
{
    c->home = carrier_running(c);
    ASSERT(c->home && worker_is_here(c->home));

    char name[NAME_BYTES];
    format_name(c->home, name);
    (void)pthread_setname_np(pthread_self(), name);
}

/* Writes to /proc instead of calling pthread_setname_np, because the write is harmless if the thread has
 * ended meanwhile. */
void carrier_rename(const struct worker *w)
{
    char path[48];
    snprintf(path, sizeof path, "/proc/self/task/%d/comm", worker_carrier(w)->thread_id);
    int fd = open(path, O_WRONLY | O_CLOEXEC);
    if (fd < 0)
        return;

    char name[NAME_BYTES];
    format_name(w, name);
    (void)!write(fd, name, strlen(name));
    close(fd);
}

/* --- the life of a carrier --- */

static void delete_profile_timer(struct carrier *c)
{
    /* acq_rel: pairs with the store in profile_open (vm/hooks/profile.c). */
    if (atomic_exchange_explicit(&c->has_profile_timer, false, memory_order_acq_rel))
        timer_delete(c->profile_timer);
}

static void add_to_list(struct sched *s, struct carrier *c)
{
    /* seq_cst: pairs with the load in `profile` (vm/hooks/profile.c). */
    c->next = atomic_load_explicit(&s->carriers, memory_order_relaxed);
    while (!atomic_compare_exchange_weak_explicit(&s->carriers, &c->next, c, memory_order_seq_cst,
                                                  memory_order_relaxed))
        continue;
}

struct thread_settings carrier_read_settings(void)
{
    struct thread_settings settings = {.priority = getpriority(PRIO_PROCESS, 0)};
    (void)sched_getaffinity(0, sizeof settings.affinity, &settings.affinity); /* a failure leaves it empty */
    return settings;
}

/* True if the calling thread's priority or affinity differs from `s->settings`, the settings with which the
 * scheduler's first workers started. A thread that the calling thread creates would then inherit the changed
 * settings. */
static bool has_own_settings(const struct sched *s)
{
    struct thread_settings own = carrier_read_settings();
    return own.priority != s->settings.priority || !CPU_EQUAL(&own.affinity, &s->settings.affinity);
}

struct carrier *carrier_new(struct worker *home)
{
    /* The new thread inherits the caller's priority and affinity. If either setting has been changed, `home`
     * is pinned, so that the new thread never takes over another worker. Without the pin, a process that
     * lowered its thread's priority and then created a worker could pass the low priority on to the other
     * workers, including the system thread. */
    if (!worker_is_system(home) && has_own_settings(home->sched))
        worker_pin(home);

    /* A worker's start may fail repeatedly. Each attempt reuses the carrier, so that the list of carriers
     * does not grow. */
    struct carrier *c = worker_carrier(home);
    if (c) {
        ASSERT(c->home == home && !atomic_load_explicit(&c->is_alive, memory_order_relaxed));
        delete_profile_timer(c);
        c->signal = 0;
        return c;
    }

    c = mem_zalloc(1, sizeof *c);
    if (!c)
        return nullptr;

    c->home = home;
    atomic_store_explicit(&home->carrier, c, memory_order_release); /* pairs with worker_carrier */
    add_to_list(home->sched, c);
    return c;
}

uintptr_t carrier_stack_floor(void)
{
    uintptr_t here = (uintptr_t)__builtin_frame_address(0);
    pthread_attr_t attributes;
    if (pthread_getattr_np(pthread_self(), &attributes)) /* the main thread needs /proc for this */
        return 0;

    void *end;
    size_t size;
    pthread_attr_getstack(&attributes, &end, &size);
    pthread_attr_destroy(&attributes);
    return here - (here - (uintptr_t)end) / RESUME_STACK_DIVISOR;
}

void carrier_begin(struct carrier *c)
{
    c->id = pthread_self();
    c->thread_id = (int)syscall(SYS_gettid);
    c->stack_floor = carrier_stack_floor();
    int err = pthread_getcpuclockid(c->id, &c->cpu_clock);
    ASSERT(!err); /* fails only for a thread that has ended */

    /* seq_cst: pairs with the load in `profile` (vm/hooks/profile.c). */
    atomic_store_explicit(&c->is_alive, true, memory_order_seq_cst);
    carrier_enter(c, c->home);
    carrier_settle(c);
}

void carrier_end(struct carrier *c)
{
    carrier_leave(c, c->home);
    atomic_store_explicit(&c->is_alive, false, memory_order_release); /* pairs with carrier_delete_all */
}

void carrier_delete_all(struct sched *s)
{
    /* acquire: pairs with add_to_list and carrier_end. */
    struct carrier *c = atomic_exchange_explicit(&s->carriers, nullptr, memory_order_acquire);
    for (struct carrier *next; c; c = next) {
        next = c->next;
        delete_profile_timer(c);
        if (!atomic_load_explicit(&c->is_alive, memory_order_acquire))
            mem_free(c);
    }
}
