/* state.h - the data structures of a scheduler and its threads. Each file that shares them may call only
 * the files after it in this list: sched, guard, loss, worker, standin, round.
 * Threads: documented per struct. */
#ifndef SCHED_STATE_H
#define SCHED_STATE_H

#include <pthread.h>
#include <stdbool.h>
#include <stdint.h>
#include <uv.h>
#include "proc/process.h"
#include "proc/rt.h"
#include "sched/section.h"
#include "sched/spin.h"
#include "sched/watchdog.h"

struct worker;

/* --- the guard (guard.h) --- */

/* Except for `failed`, the hooks are called on the system thread while the worker's thread is known to be
 * running rounds. */
struct guard_hooks {
    void *ctx;
    /* Interrupts the thread, which then sets w->guarded.heard and acts on w->guarded.asks. */
    void (*interrupt)(void *ctx, struct worker *w);
    /* The worker is lost: its thread can never reenter the core. The calling thread is about to end its
     * processes through w->thread. Memory that the user's code may still use must not be touched. */
    void (*take)(void *ctx, struct worker *w);
    /* The host cannot continue: too many workers were lost, or one cannot be replaced. Any thread of the
     * host. */
    void (*failed)(void *ctx, struct thread *t, const char *why);
};

enum guard_ask {
    ASK_REPORT = 1, /* report a traceback of the turn */
    ASK_END = 2,    /* end its process: `killed` after a kill, else `runaway` */
};

/* The guard's record of one worker. */
struct guarded {
    /* Held while the guard operates on the worker, and by the worker's thread when it starts and stops. */
    pthread_mutex_t lock;
    bool on; /* protected by `lock`: the worker is running rounds */
    struct watchdog watch;
    bool given_up; /* its section is closed */
    bool lost;     /* its processes have been ended by the system thread */
    uint64_t given_up_ns;
    enum reason reason;
    _Atomic bool exhausted; /* out of memory; see guard_exhausted */
    /* Requests to the thread, which clears them: */
    _Atomic uint32_t asks;       /* enum guard_ask, */
    _Atomic uint64_t asked_turn; /* about this turn, */
    _Atomic uint64_t age_ms;     /* and how long that had lasted */
    _Atomic bool heard;          /* set by the thread when it receives the interruption */
};

struct guard {
    bool enabled;
    struct guard_hooks hooks;
    struct watchdog_limits limits;
    struct timer timer;
    _Atomic bool called; /* another thread asks for an immediate check */
    uint64_t next_ns;    /* how long until the next check */
    uint32_t lost_count;
};

/* --- the stand-in (standin.h) --- */

#define STANDIN_PATIENCE                                                                                     \
    16u /* ticks without a visit or a message until the system thread sleeps in its loop */

/* The system thread's side of standing in. */
struct standin {
    _Atomic uint32_t rounds; /* enum rounds of standin.c */
    _Atomic(struct worker *)
        by; /* The worker that watches the loop. Changes only while the system thread holds its own rounds. */
    _Atomic uint32_t visits;
    /* Used by the thread that has the rounds: */
    uint32_t patience;  /* ticks left */
    struct worker *fed; /* the last waiting worker that was sent a message, */
    uint64_t fed_ns;    /* when that was recorded, */
    uint32_t cycles;    /* and how many consecutive times it was the same worker */
};

/* A worker's side of standing in. Used by its own thread only. */
struct standin_watch {
    uv_poll_t poll; /* on the worker's loop; polls the system thread's loop */
    bool made;
    bool on;
    bool resting; /* sleeps in its loop; a busy worker that only polls makes no visit */
    bool posted;  /* a message waits for the system thread, which was not woken */
};

/* --- threads --- */

/* The messages for one thread index. An inbox outlives a lost worker and is inherited by the replacement. */
struct inbox {
    char pad0[64];
    struct mpsc queue;
    char pad1[64];
};

struct worker {
    struct thread thread; /* first member: thread * and worker * convert */
    struct sched *sched;
    uv_loop_t loop; /* Lua code's luv lives on it, too */
    uv_async_t wake;
    uv_timer_t alarm; /* armed before sleeping, for thread.timers */
    uint64_t alarm_due_ns;
    uv_prepare_t before_poll;
    struct inbox *inbox;
    char pad0[64];
    _Atomic uint32_t asleep; /* 1: a producer must signal `wake` */
    _Atomic uint32_t load;   /* processes in the run queue at the last check; LOAD_MAX: that or more */
    _Atomic uint64_t turn;   /* number of the turn under way, 0 between turns; never repeats on this worker */
    _Atomic uint64_t turn_of;         /* slot << 32 | gen of the process whose turn it is, or was */
    _Atomic uint64_t turn_started_ns; /* last clock reading before the turn: up to a slice early */
    _Atomic uint64_t woken_ns;        /* when a producer last signalled `wake` */
    _Atomic bool stopping;
    _Atomic bool exclusive; /* choose_thread skips this worker */
    _Atomic bool may_block; /* only the CPU time of its turns is limited */
    struct section section; /* the scheduler is part of the core */
    char pad1[64];
    /* Used only by the worker's thread: */
    struct spin spin;
    uint64_t turns; /* number of turns so far */
    uint64_t slice_end_ns;
    uint32_t slice_left; /* calls of sched_should_yield until the slice is over */
    uint64_t next_loop_ns;
    uint64_t idle_ns;       /* when the thread became idle */
    uint64_t idle_turns;    /* `turns` at that time */
    uint64_t trimmed_turns; /* `turns` when free memory was last given back */
    struct guarded guarded;
    struct standin_watch watch;
    /* For exclusive workers, under the scheduler's lock: */
    struct pid owner; /* has this worker to itself while it lives */
    bool reserved;    /* for an owner that is not known yet */
    /* Used only by the scheduler's owner: */
    uv_thread_t id;
    uv_sem_t started; /* posted once thread_start has returned */
    uv_sem_t ended;   /* posted when the thread has finished or is abandoned */
    int start_error;  /* result of thread_start */
    bool replaces;    /* replaces a lost worker, so its start is not awaited */
    bool running;     /* a thread exists and was not joined */
    bool hooked;      /* without threads: thread_start was called, thread_stop was not */
};

struct sched_hooks {
    void *ctx;
    /* Called on each thread, including the system thread, before its first round and after its last. The
     * vm creates and frees its Lua state here. thread_stop is not called if thread_start failed. */
    int (*thread_start)(void *ctx, struct worker *w);
    void (*thread_stop)(void *ctx, struct worker *w);
    /* Called when the worker is idle and about to sleep, which is a good time to collect garbage. Returns
     * true to be called again before the worker sleeps. */
    bool (*idle)(void *ctx, struct worker *w);
};

struct sched_options {
    uint32_t workers; /* 0: one per core */
    uint32_t spin_us; /* 0: never spin; usually SPIN_DEFAULT_US */
    bool threads;     /* false: stepped by the owner */
};
#define SPIN_DEFAULT_US 20u

struct sched {
    struct rt *rt;
    struct sched_hooks hooks;
    struct sched_options options;
    _Atomic(struct worker *) workers[THREADS_MAX]; /* [0] is the system thread; valid below count */
    _Atomic uint32_t count;                        /* system thread included */
    _Atomic uint32_t next_worker;                  /* rotates to break ties in choose_thread */
    pthread_mutex_t lock;                          /* growing, replacing and stopping */
    bool started;
    bool stopped;
    struct guard guard;
    struct standin standin;
};

static inline struct worker *worker_of_thread(struct thread *t)
{
    return (struct worker *)(void *)t;
}

/* The present worker of a thread index. Any thread. */
static inline struct worker *sched_worker(struct sched *s, uint32_t index)
{
    /* acquire: pairs with the release in add (sched.c). */
    ASSERT(index < atomic_load_explicit(&s->count, memory_order_acquire));
    /* seq_cst: pairs with the store in put_fresh (loss.c), see post (sched.c). */
    return atomic_load_explicit(&s->workers[index], memory_order_seq_cst);
}

static inline bool worker_is_system(const struct worker *w)
{
    return w->thread.index == THREAD_SYSTEM;
}

static inline uint64_t worker_read_clock(struct worker *w)
{
    return w->thread.now_ns = env_now_ns(w->thread.rt->env);
}

#endif
