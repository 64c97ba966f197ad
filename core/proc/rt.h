/* rt.h - the state shared by all processes of a host, and the per-thread context.
 * Owns:    the process table, the names, the node identities, the common exit reasons.
 * Threads: see each member; a struct thread is used by its own thread.
 * The host sets the ports once, before any thread starts. Every function that may send takes the current
 * thread as an argument. */
#ifndef PROC_RT_H
#define PROC_RT_H

#include "base/env.h"
#include "base/heap.h"
#include "base/list.h"
#include "base/log.h"
#include "base/map.h"
#include "proc/message.h"
#include "proc/names.h"
#include "proc/pid.h"
#include "proc/table.h"

#define THREAD_SYSTEM  0u                   /* transport, membership, event hub, supervisors: no Lua */
#define THREAD_WORKER  1u                   /* the first worker; worker n is thread n */
#define THREADS_USER   256u                 /* `own_worker` is refused beyond it */
#define THREADS_MAX    (THREADS_USER + 16u) /* the rest is for commands and the store */
#define WORKERS_MAX    (THREADS_USER - 2u)  /* beside the system thread and the script's worker */
#define THREAD_SPARES  1024u
#define THREAD_FOREIGN THREADS_MAX /* an embedder's own thread: may send, nothing lives there */

/* No timeout. */
#define TIME_FOREVER UINT64_MAX

struct proc;
struct spawn;
struct rt;

enum reason {
    REASON_NORMAL,
    REASON_SHUTDOWN,
    REASON_KILLED,
    REASON_NOPROC,
    REASON_NOCONNECTION,
    REASON_NODE_DOWN,
    REASON_SUPERSEDED,
    REASON_RUNAWAY,
    REASON_WORKER_STUCK,
    REASON_OUT_OF_MEMORY,
    REASON_COUNT
};

struct thread {
    struct rt *rt;
    uint32_t index;
    bool in_turn;       /* a Lua or C process's turn runs here */
    bool unflushed;     /* something was sent to another node and may wait for ports.flush */
    struct list runq;   /* ready processes of this thread (proc.run) */
    struct list paused; /* ready processes that wait for the lease (lease.h) */
    struct heap timers;
    struct list lazy;            /* timers not armed yet (timer.h) */
    struct list remote;          /* links and monitors with processes of other nodes (proc_link.remote) */
    struct list remote_waits;    /* waits for answers of other nodes (wait.remote) */
    struct list delayed;         /* system thread: messages to send after a while (delay.h) */
    struct msg *spare;           /* cached small message blocks, */
    uint32_t spares;             /* at most THREAD_SPARES */
    uint64_t next_ref, last_ref; /* range of ref numbers reserved by this thread */
    uint64_t now_ns; /* read once in each round of the scheduler: good for timeouts, not for measuring */
    void *sched;     /* struct worker */
    void *vm;        /* struct vm, NULL on the system thread */
    _Atomic uint64_t lua_bytes; /* of this thread's Lua state when last counted; any thread may read it */
};

struct ports {
    void *ctx;    /* the host's */
    void *remote; /* struct cluster: the first argument of the ports about other nodes */
    void *sched;  /* struct sched, for post and choose_thread */
    /* Puts the message into that thread's inbox and wakes it if it sleeps. Any thread. Takes the message;
     * never fails. */
    void (*post)(void *ctx, struct thread *from, uint32_t thread, struct msg *msg);
    /* The number of threads that `post` takes, the system thread included. Any thread. May be NULL: one. */
    uint32_t (*thread_count)(const void *sched);
    /* Delivers a message to a process of this thread when appending it to the mailbox is not enough. If
     * `slot` is NULL, there is no such process and `err` is the reason. Takes ownership of the message. */
    void (*deliver)(struct thread *t, struct slot *slot, struct msg *msg, int err);
    /* Without a cluster, all ports may be NULL except post, deliver, spawn and choose_thread.
     *
     * Sends a message to another node (msg->to.node is not this host). Any thread. Returns 0, or
     * ERR_OVERLOADED, ERR_NOMEM or ERR_NOCONNECTION; after an error the caller still owns the message (if
     * the link had little room, a signal or reply may have been replaced by a shorter one). Preserves the
     * order for each pair (from, to). */
    int (*wire)(void *remote, struct thread *from, struct msg **take);
    /* The same for the process with this local name on that node, which may be this host. msg->to is
     * ignored. */
    int (*wire_named)(void *remote, struct thread *from, const char *node_id, size_t node_len,
                      const char *name, size_t name_len, struct msg **take);
    /* Sends a packed SPAWN (from and ref set) to another node; the REPLY comes to `from` like a local one.
     * *cancel (may be NULL) gets a pid: a KILL or ANSWERED sent to it cancels the start. */
    int (*spawn_remote)(void *remote, struct thread *from, const char *node_id, size_t node_len,
                        struct msg **take, struct pid *cancel);
    /* Sends what this thread has collected for other nodes in this round. NULL: nothing is collected. */
    void (*flush)(void *remote, struct thread *t);
    /* True while there is a session with that incarnation of a node. Call it after creating a link or
     * monitor to a process on that node: either the loss of the node breaks the link, or this returns
     * false. Any thread. */
    bool (*reachable)(void *remote, uint32_t node);
    /* The thread a new process should live on: the parent's own (`from`) unless it is clearly busier. Any
     * thread. */
    uint32_t (*choose_thread)(void *ctx, struct thread *from);
    /* The owner of a cluster-wide name as far as this node knows, or none. Any thread. */
    struct pid (*global_whereis)(void *remote, const char *name, size_t len);
    /* A SPAWN message reached the thread it was meant for: make the process (process.h). Takes the
     * message. */
    void (*spawn)(void *ctx, struct thread *t, struct slot *slot, struct msg *msg);
    /* A message to slot 0 of this thread of a kind that proc does not know. Takes the message. */
    void (*thread_message)(void *ctx, struct thread *t, struct msg *msg);
    /* Called when a process with cluster-wide names exits, before the exit can be observed. */
    void (*global_end)(void *remote, struct thread *t, struct pid pid);
    /* Releases functions that messages to `owner` referred to and that `owner` no longer needs.
     * `functions` is a sequence of EXT_FUNCTION payloads. If this port is NULL, the Lua states retain the
     * functions until `owner` exits. */
    void (*release)(void *ctx, struct thread *t, struct pid owner, const uint8_t *functions, size_t len);
    /* Appends the path of a supervised process of this host, such as "shop/orders"; nothing for any other. The
     * system thread only. May be NULL. */
    void (*child_path)(void *ctx, struct pid pid, struct buf *out);
    /* Reports that a full mailbox rejected a message. The implementation limits the rate of reports. */
    void (*overflow)(void *ctx, struct thread *t, struct pid pid);
    /* A process ended; for the log. `last` is the message it was handling, or NULL. */
    void (*crashed)(void *ctx, struct thread *t, struct proc *proc, struct blob *reason);
};

struct rt {
    const struct env *env;
    const struct log *log;
    struct nodes nodes;
    struct table table;
    struct names names;
    struct blob *reasons[REASON_COUNT];
    struct ports ports;
    struct pid system; /* the host's service process on the system thread; takes the REQUESTs of request.h */
    struct pid events; /* the event hub */
    /* Number of event subscribers. At 0, emitters build no events. A subscription is counted (release;
     * emitters acquire) before its owner goes on, so that it misses nothing from then on. */
    _Atomic uint32_t event_listeners;
    _Atomic uint64_t next_ref;       /* numbers for refs: unique in this host */
    _Atomic uint64_t lease_until_ns; /* see lease.h */
    atomic_bool is_stopping;         /* the host's graceful shutdown has begun */
    atomic_bool
        /* A system call of user code is still running in libuv's thread pool, and the host's shutdown
         * waits for it. */
        is_held_up;
    pthread_mutex_t system_processes_lock;
    struct map system_processes; /* the core's own processes, by slot */
};

int rt_init(struct rt *rt, const struct env *env, const struct log *log);
/* Call only after every process has exited and every thread has stopped. */
void rt_fini(struct rt *rt);

void thread_init(struct thread *t, struct rt *rt, uint32_t index);
void thread_fini(struct thread *t);

/* The process with this name: registered here, or else cluster-wide. None when there is no such process.
 * Any thread. */
struct pid rt_whereis(struct rt *rt, const char *name, size_t len);
/* The same, but only if the process lives on this host: for { name =, node = } with this node's id. */
struct pid rt_whereis_local(struct rt *rt, const char *name, size_t len);

/* A supervisor or another process of the core (system_process.h). Any thread. */
static inline bool slot_is_system(const struct slot *slot)
{
    return atomic_load_explicit(&slot->thread, memory_order_relaxed) == THREAD_SYSTEM;
}

/* The slot of a living process of this host, else NULL. */
static inline struct slot *rt_slot(const struct rt *rt, struct pid pid)
{
    return nodes_is_self(&rt->nodes, pid.node) ? table_find(&rt->table, pid) : NULL;
}

static inline uint32_t rt_thread_count(const struct rt *rt)
{
    return rt->ports.thread_count ? rt->ports.thread_count(rt->ports.sched) : 1;
}

/* A number for a new ref; unique among all threads of the host. */
uint64_t rt_next_ref(struct rt *rt);
/* The same, taken from a block of numbers the thread has for itself. */
#define THREAD_REFS 1024u
static inline uint64_t thread_next_ref(struct thread *t)
{
    if (t->next_ref == t->last_ref) {
        t->next_ref = atomic_fetch_add_explicit(&t->rt->next_ref, THREAD_REFS, memory_order_relaxed);
        t->last_ref = t->next_ref + THREAD_REFS;
    }
    return t->next_ref++;
}

/* A message with room for MSG_SMALL_ROOM bytes and `len` 0. Blocks that were freed on this thread are used
 * again, because they are still in its cache. NULL when out of memory. */
struct msg *thread_make_message(enum msg_kind kind);
static inline struct msg *thread_new_message(struct thread *t, enum msg_kind kind)
{
    struct msg *m = t->spare;
    if (!m)
        return thread_make_message(kind);
    t->spare = msg_next(m);
    t->spares--;
    *m = (struct msg){.kind = (uint8_t)kind, .flags = MSG_SMALL, .data = m->bytes};
    return m;
}
/* msg_free, but small blocks are cached for reuse. Accepts NULL. */
static inline void thread_free_message(struct thread *t, struct msg *m)
{
    if (!m || !(m->flags & MSG_SMALL) || m->blob || t->spares >= THREAD_SPARES) {
        msg_free(m);
        return;
    }
    msg_set_next(m, t->spare);
    t->spare = m;
    t->spares++;
}

/* Runs fn(ctx) on another thread, in its turn. 0 or ERR_NOMEM. Any thread. */
int thread_post(struct thread *from, uint32_t thread, void (*fn)(struct thread *t, void *arg), void *arg);
/* The same; aborts when out of memory. */
void thread_post_must(struct thread *from, uint32_t thread, void (*fn)(struct thread *t, void *arg),
                      void *arg);
/* Like thread_post, with a copy of `len` (> 0) bytes. `arg` points to the unaligned copy while fn runs.
 * Nothing leaks if the thread stops before it runs fn. */
int thread_post_copy(struct thread *from, uint32_t thread, void (*fn)(struct thread *t, void *arg),
                     const void *data, size_t len);
/* The same; aborts when out of memory. */
void thread_post_copy_must(struct thread *from, uint32_t thread, void (*fn)(struct thread *t, void *arg),
                           const void *data, size_t len);
/* The other end of thread_post: runs and frees a TASK message. */
void thread_run_task(struct thread *t, struct msg *msg);

#endif
