/* table.h - the process table: one slot per process, readable by any thread.
 * Owns:    the process count and the slots. A slot's memory is not freed until the table is freed.
 * Threads: any. Only the thread recorded in a slot may dereference the slot's `proc`.
 * Fails:   ERR_NOMEM, ERR_TOOLARGE (more than TABLE_MAX processes). */
#ifndef PROC_TABLE_H
#define PROC_TABLE_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdint.h>
#include "proc/pid.h"

#define TABLE_CHUNK          1024u
#define TABLE_MAX            (TABLE_CHUNK * 16384u)
#define MAILBOX_MAX_MESSAGES 1000000u
#define MAILBOX_MAX_BYTES    (256u * 1024u * 1024u)
/* A mailbox is long if it exceeds either of these. Senders never pause for a shorter one. */
#define MAILBOX_LONG_MESSAGES 1000u
#define MAILBOX_LONG_BYTES    (64u << 20)

struct proc;
struct work_owner;

/* How the host treats a process. Each rank also has the properties of the ranks listed before it. */
enum rank {
    RANK_USER,
    RANK_HELPER, /* is hidden: not counted or listed, and does not keep the host running */
    /* Runs no user code, and is exempt from the user's limits. Its failure is logged, and it is restarted. */
    RANK_SERVICE,
    RANK_ESSENTIAL, /* ignores kills, stops and links. If it fails, the host stops instead of restarting it */
};

/* A receiver's progress, as observed by its senders (cluster/busy.c). The struct is small enough to be read
 * or written atomically. */
struct pace {
    uint64_t is_known : 1;
    uint64_t taken : 16;     /* the low bits of slot.taken */
    uint64_t moved_ms : 39;  /* when `taken` last changed, as seen by a sender; overflows after 17 years */
    uint64_t slow_ticks : 8; /* how long the receiver had been slow at `moved_ms` */
};

struct slot {
    _Atomic uint32_t gen;    /* generation; odd while the slot is in use or reserved */
    _Atomic uint32_t thread; /* index of the thread that runs the process (rt.h) */
    /* Room reserved by any thread, for messages in the inbox or the mailbox; see LOAD_MESSAGE. */
    _Atomic uint64_t load;
    _Atomic uint64_t load_local; /* room reserved by the process's own thread, which is the only writer */
    _Atomic uint64_t limit;      /* the mailbox limits, packed like `load` */
    union {
        struct proc *proc;  /* the live process; only its own thread may use the pointer */
        uint32_t next_free; /* used while the slot is free; protected by the table's lock */
    };
    uint32_t index;
    _Atomic uint32_t node;    /* the node number in the process's pid; see table_node */
    _Atomic uint32_t dropped; /* casts and sends dropped because the mailbox was full */
    _Atomic uint8_t named;    /* the process has registered names (names.h) */
    _Atomic uint8_t rank;     /* enum rank */
    _Atomic uint8_t killed;   /* a KILL has been posted to the process's thread */
    _Atomic uint8_t ending;   /* the process is certain to exit, or has been sent a KILL */
    uint32_t weight;          /* the process's part of table.weights; protected by the table's lock */
    /* This field and the next three are hints for back-pressure (cluster/busy.h). `taken` measures the
     * process's progress. The counter grows when the process dequeues a message, and when the process itself
     * pauses as a sender. */
    _Atomic uint32_t taken;
    _Atomic struct pace pace;
    _Atomic uint32_t verdict; /* the senders' saved verdict on the process's progress (cluster/busy.c) */
    /* Records what the process is waiting for. The value is AWAITED_IN_CALL while the process waits for a
     * callee, AWAITED_IN_PAUSE while the process pauses for a busy receiver, and otherwise 0. If the callee
     * or the receiver is on this host, the value is the AWAITED_ constant plus the slot index of that callee
     * or receiver. */
    _Atomic uint32_t awaited;
    /* A busy thread does not read its inbox, so the sender of a STOP or a REQ_HAND_OVER records the message
     * in the next two flags. handover.c uses them to detect a missed save. */
    _Atomic uint8_t stopped; /* a STOP with any reason but `superseded` was sent before `ending` was set */
    _Atomic uint8_t asked;   /* a REQ_HAND_OVER is on its way, or the latest one had the mode "final" */
    /* A call by name has arrived during `init` or `terminate`. Only the process's own thread uses this. */
    bool was_called_by_name;
    _Atomic uint8_t has_cleanup; /* see table_set_has_cleanup */
    /* The number of other nodes that have been told to pause sending to this mailbox; see
     * table_overdraw_room. */
    _Atomic uint32_t waiting_nodes;
    /* The supervisor's slot << 32 | gen; PARENT_REMOTE: the supervisor is on another node; 0: none. */
    _Atomic uint64_t parent;
    /* See work.h. Both are zero in a free slot. */
    /* When the current work began, or 0 if the process is idle. The two low bits are flags (work_begin). */
    _Atomic uint64_t work_began_ns;
    /* Identifies the child to which this process's work is attributed. Written under rt.work.lock. */
    _Atomic(struct work_owner *) owner;
};

#define PARENT_REMOTE    1ull
#define AWAITED_IN_CALL  TABLE_MAX
#define AWAITED_IN_PAUSE (2 * TABLE_MAX)
/* A load value packs a byte count (the low 36 bits) and a message count (the next 24 bits). In slot.load, the
 * top four bits are a tag derived from the generation. With that tag, a sender can detect that the slot has
 * been reused for another process. */
#define LOAD_MESSAGE (1ull << 36)
#define LOAD_BYTES   (LOAD_MESSAGE - 1)
#define LOAD_OWNER   (1ull << 60)

#define WEIGHT_MAX  1000000000u
#define NO_CAPACITY INT64_MAX

struct table {
    pthread_mutex_t lock;
    _Atomic(struct slot *) chunks[TABLE_MAX / TABLE_CHUNK];
    uint32_t chunk_count;
    uint32_t first_free; /* free slots form a queue, so that a generation is reused as late as possible */
    uint32_t last_free;
    _Atomic uint32_t count; /* number of processes that are not hidden */
    /* Counts the calls of table_set_parent_of, each of which may change the results of table_branch. */
    _Atomic uint64_t adoptions;
    _Atomic int64_t weights;  /* the node's load; written under the lock */
    _Atomic int64_t capacity; /* the upper limit for `weights`, or NO_CAPACITY */
};

int table_init(struct table *t);
void table_fini(struct table *t);

/* Reserves a slot with the default limits for a process on `thread`. The pid contains the node number `node`
 * and is valid immediately. Messages sent to the pid wait in that thread's inbox. */
int table_reserve(struct table *t, uint32_t thread, enum rank rank, uint32_t node, struct slot **slot,
                  struct pid *pid);
static inline enum rank table_rank(const struct slot *slot)
{
    /* relaxed: the rank is set before table_reserve publishes the slot. */
    return atomic_load_explicit(&slot->rank, memory_order_relaxed);
}
/* Frees the slot. When this returns, every thread sees the pid as dead. The caller must hold the names lock
 * (names.h). */
void table_release(struct table *t, struct slot *slot);

/* Returns the slot with this index, or NULL if it was never allocated. Slot 0 is never used. */
static inline struct slot *table_slot(const struct table *t, uint32_t index)
{
    if (index == 0 || index >= TABLE_MAX)
        return NULL;
    /* acquire: pairs with the release in grow (table.c). */
    struct slot *chunk = atomic_load_explicit(&((struct table *)(uintptr_t)t)->chunks[index / TABLE_CHUNK],
                                              memory_order_acquire);
    return chunk ? &chunk[index % TABLE_CHUNK] : NULL;
}
/* Returns the slot if the process is alive, otherwise NULL. Only `slot` and `gen` are compared, so the pid
 * must belong to this host. An even generation is rejected explicitly, because a script or a peer can put any
 * number into a pid. */
static inline struct slot *table_find(const struct table *t, struct pid pid)
{
    struct slot *s = pid.gen % 2 ? table_slot(t, pid.slot) : NULL;
    return s && atomic_load_explicit(&s->gen, memory_order_acquire) == pid.gen ? s : NULL;
}
/* Records that a KILL has been posted to the thread of the process. The flag is not inherited by the next
 * process in the slot. */
static inline void table_set_killed(const struct table *t, struct pid pid)
{
    struct slot *s = table_find(t, pid);
    if (s)
        atomic_store_explicit(&s->killed, 1, memory_order_relaxed);
}
static inline bool table_is_killed(const struct table *t, struct pid pid)
{
    struct slot *s = table_find(t, pid);
    return s && atomic_load_explicit(&s->killed, memory_order_relaxed);
}

/* Records that a STOP is being sent to the process. Does nothing if the process is already ending, for
 * example after a KILL. Any thread. */
static inline void table_set_stopped(struct slot *s)
{
    if (!atomic_load_explicit(&s->ending, memory_order_relaxed))
        atomic_store_explicit(&s->stopped, 1, memory_order_relaxed);
}
static inline bool table_is_stopped(const struct slot *s)
{
    return atomic_load_explicit(&s->stopped, memory_order_relaxed);
}
/* True if the process, or an ancestor on this node, has been sent a STOP. */
bool table_is_in_stopped_tree(const struct table *t, struct pid pid);

/* Records that a starting process must clean up if its start is cancelled, and so should not simply be
 * killed. That applies to a relay (relay.h), and to a process whose `init` has set its state early so that
 * `terminate` can run.
 *
 * relaxed: if a concurrent cancellation misses the flag, the effect is the same as if the cancellation had
 * come first. */
static inline void table_set_has_cleanup(struct slot *s, bool has_cleanup)
{
    atomic_store_explicit(&s->has_cleanup, has_cleanup, memory_order_relaxed);
}
static inline bool table_has_cleanup(const struct slot *s)
{
    return atomic_load_explicit(&s->has_cleanup, memory_order_relaxed);
}

static inline void table_set_asked(struct slot *s, bool is_asked)
{
    atomic_store_explicit(&s->asked, is_asked, memory_order_relaxed);
}
static inline bool table_is_asked(const struct slot *s)
{
    return atomic_load_explicit(&s->asked, memory_order_relaxed);
}

/* Marks the process as ending: its names will soon be free. Any thread. */
static inline void table_set_ending(struct slot *s)
{
    atomic_store_explicit(&s->ending, 1, memory_order_relaxed);
}
static inline bool table_is_ending(const struct table *t, struct pid pid)
{
    struct slot *s = table_find(t, pid);
    return !s || atomic_load_explicit(&s->ending, memory_order_relaxed);
}

/* Returns a key that uniquely identifies a process of this host, whichever host name its pid carries. */
static inline uint64_t table_key(struct pid pid)
{
    return (uint64_t)pid.slot << 32 | pid.gen;
}
/* Sets the process's parent to a supervisor's table_key or to PARENT_REMOTE. Returns false if the process
 * already has a parent. Any thread. */
static inline bool table_set_parent(struct slot *s, uint64_t parent)
{
    uint64_t none = 0;
    return atomic_compare_exchange_strong_explicit(&s->parent, &none, parent, memory_order_relaxed,
                                                   memory_order_relaxed);
}
/* Like table_set_parent, for a process that may exit concurrently. If the process has exited, changes nothing
 * and returns true, even if another process has reused the slot. Any thread. */
bool table_set_parent_of(struct table *t, struct pid pid, uint64_t parent);
/* Returns the child of `above` that is `pid` or an ancestor of `pid`. Returns PID_NONE if `pid` is not a
 * descendant of `above`. Only processes on this host are considered. Any thread; the result may be stale
 * immediately. */
struct pid table_branch(const struct table *t, struct pid pid, struct pid above);
/* Returns true if `pid` or one of its ancestors has this parent, which is a table_key or PARENT_REMOTE. */
bool table_is_below(const struct table *t, struct pid pid, uint64_t parent);

static inline void table_count_progress(struct slot *s)
{
    uint32_t taken = atomic_load_explicit(&s->taken, memory_order_relaxed); /* relaxed: only a hint */
    atomic_store_explicit(&s->taken, taken + 1, memory_order_relaxed);
}
static inline uint32_t table_awaited(const struct slot *s)
{
    return atomic_load_explicit(&s->awaited, memory_order_relaxed);
}
static inline void table_set_awaited(struct slot *s, uint32_t index)
{
    atomic_store_explicit(&s->awaited, index, memory_order_relaxed); /* relaxed: only a hint */
}

/* The node's *load* is the sum of the weights of the children that run on the node, and the node's *capacity*
 * limits that sum. (The node's load is unrelated to slot.load, which measures a mailbox.) The weight of an
 * ordinary supervisor's child counts towards the node's load from the reservation of the child's slot until
 * table_release. For the children of a shared supervisor, the coordinator adds and subtracts the weights
 * (lua/dozor/coordinator/capacity.lua). A weight is checked and added in one step under the table's lock, so
 * any thread may call the following functions. */

/* The next two functions use relaxed ordering, because no other data depends on the load or the capacity. */
static inline int64_t table_weights(const struct table *t)
{
    return atomic_load_explicit(&t->weights, memory_order_relaxed);
}
static inline int64_t table_capacity(const struct table *t)
{
    return atomic_load_explicit(&t->capacity, memory_order_relaxed);
}
/* True if the node's load stays within the capacity when `change` is added to the load. The result is always
 * true for a `change` of 0 or less, even if the load stays above the capacity. */
bool table_weight_fits(const struct table *t, int64_t change);
/* Adds `change` to the node's load. If `must_fit` is set and the change does not fit (table_weight_fits),
 * changes nothing and returns false. */
bool table_add_weight(struct table *t, int64_t change, bool must_fit);
/* Replaces the weight of the process or reserved slot `pid`, and changes the node's load by the difference,
 * as table_add_weight does. If `pid` is dead, changes nothing and returns true. */
bool table_set_weight(struct table *t, struct pid pid, uint32_t weight, bool must_fit);
/* Transfers the weight of a relay (relay.h) to the relay's successor, which must have no weight yet. Both
 * pids must be alive. */
void table_pass_weight(struct table *t, struct pid relay, struct pid successor);

/* Sets the mailbox limits; 0 selects the default. */
void table_set_limits(struct slot *s, uint32_t messages, uint64_t bytes);
static inline uint64_t table_load(const struct slot *s)
{
    return (atomic_load_explicit(&s->load, memory_order_relaxed) +
            atomic_load_explicit(&s->load_local, memory_order_relaxed)) %
           LOAD_OWNER;
}
/* The number of queued messages, and their size in bytes. */
static inline uint32_t table_messages(const struct slot *s)
{
    return (uint32_t)(table_load(s) / LOAD_MESSAGE);
}
static inline uint64_t table_bytes(const struct slot *s)
{
    return table_load(s) & LOAD_BYTES;
}
/* Reserves room for one message of size `bytes`, addressed to the process of generation `gen`. Release the
 * reservation with table_give_back. Returns false if the mailbox is full. If the process has exited, returns
 * true without reserving anything, because the message will not be delivered. */
bool table_reserve_room(struct slot *s, uint32_t gen, uint32_t bytes);
void table_give_back(struct slot *s, uint32_t bytes);
static inline bool table_fits(const struct slot *s, uint64_t load)
{
    uint64_t limit = atomic_load_explicit(&s->limit, memory_order_relaxed);
    return load % LOAD_OWNER / LOAD_MESSAGE <= limit / LOAD_MESSAGE &&
           (load & LOAD_BYTES) <= (limit & LOAD_BYTES);
}
/* Like table_reserve_room, but avoids a bus-locked instruction. Call it only on the process's own thread, and
 * not for system processes. */
static inline bool table_reserve_room_local(struct slot *s, uint32_t bytes)
{
    uint64_t here = atomic_load_explicit(&s->load_local, memory_order_relaxed) + LOAD_MESSAGE + bytes;
    if (!table_fits(s, here + atomic_load_explicit(&s->load, memory_order_relaxed)))
        return false;
    atomic_store_explicit(&s->load_local, here, memory_order_relaxed);
    return true;
}
static inline void table_give_back_local(struct slot *s, uint32_t bytes)
{
    uint64_t here = atomic_load_explicit(&s->load_local, memory_order_relaxed);
    atomic_store_explicit(&s->load_local, here - LOAD_MESSAGE - bytes, memory_order_relaxed);
    table_count_progress(s);
}

/* Returns the mailbox limit `limit`, raised to make room for the sends and casts that can be in flight from
 * other nodes. `links` is the number of network links from those nodes to this node. Each link is assumed to
 * be full of messages. */
uint64_t table_overdrawn_limit(uint64_t limit, uint32_t links);
/* Like table_reserve_room, but raises the mailbox's limit with table_overdrawn_limit. Call this function for
 * a mailbox that is full. When another node is asked to pause sending, that node may already have filled its
 * link with messages. The mailbox must accept the messages in that link, however low the mailbox's limit
 * is. */
bool table_overdraw_room(struct slot *s, uint32_t gen, uint32_t bytes, uint32_t links);

/* The following functions are for back-pressure. Any thread may call them, and the results are only hints. */

static inline uint32_t table_taken(const struct slot *s)
{
    return atomic_load_explicit(&s->taken, memory_order_relaxed);
}
static inline bool table_is_long(uint64_t load)
{
    return load / LOAD_MESSAGE > MAILBOX_LONG_MESSAGES || (load & LOAD_BYTES) > MAILBOX_LONG_BYTES;
}
/* Follows the chain of waits that begins at `s`. Each process in the chain waits for the next one, either in
 * a call or in a pause (see slot.awaited). The chain includes only processes on this host. If the chain leads
 * to the slot with the index `wanted`, returns the process just before that slot in the chain. Otherwise,
 * returns the last process of the chain. Returns NULL if the chain is too long to follow, or has a cycle. */
const struct slot *table_follow_waits(const struct table *t, const struct slot *s, uint32_t wanted);

/* Iterates over the pids of all live, visible processes in slot order. Set *index to 0 before the first call.
 * Returns false after the last process. */
bool table_next(const struct table *t, uint32_t *index, struct pid *pid);

/* Any thread. relaxed: a reader that races with the slot's reuse has an old generation, so it builds the pid
 * of a dead process with either number. */
static inline uint32_t table_node(const struct slot *s)
{
    return atomic_load_explicit(&s->node, memory_order_relaxed);
}

#endif
