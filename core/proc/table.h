/* table.h - the process table: one slot per process, readable by any thread.
 * Owns:    the slots (type-stable: never freed before the table), the count of processes.
 * Threads: any. Only the thread recorded in a slot may dereference the slot's `proc`.
 * Fails:   ERR_NOMEM, ERR_TOOLARGE (more than TABLE_MAX processes). */
#ifndef PROC_TABLE_H
#define PROC_TABLE_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>
#include "proc/pid.h"

#define TABLE_CHUNK          1024u
#define TABLE_MAX            (TABLE_CHUNK * 16384u)
#define MAILBOX_MAX_MESSAGES 1000000u
#define MAILBOX_MAX_BYTES    (256u * 1024u * 1024u)

struct proc;

struct slot {
    _Atomic uint32_t gen;    /* odd while a process lives here or the slot is reserved for one */
    _Atomic uint32_t thread; /* index of the thread the process lives on (rt.h) */
    _Atomic uint64_t load; /* room reserved from any thread, inbox and mailbox together, see LOAD_MESSAGE; */
    _Atomic uint64_t load_local; /* and from the thread the process lives on, which alone writes it */
    _Atomic uint64_t limit;      /* the same form */
    union {
        struct proc *proc;  /* the living process; its own thread only */
        uint32_t next_free; /* while free; under the table's lock */
    };
    uint32_t index;
    uint32_t node;            /* identity its pid carries */
    _Atomic uint32_t dropped; /* casts and sends dropped because the mailbox was full */
    _Atomic uint8_t named;    /* has entries in names.h */
    _Atomic uint8_t hidden;   /* a helper of the core: not counted and not listed */
    _Atomic uint8_t killed;   /* a KILL is on its way to the thread it lives on */
    _Atomic uint8_t ending;   /* its end is decided, or a KILL was sent */
    _Atomic uint64_t parent;  /* its supervisor's slot << 32 | gen; PARENT_REMOTE: on another node; 0: none */
};

#define PARENT_REMOTE 1ull
/* A load value packs a byte count and a message count. In `load` only, the top four bits distinguish
 * successive processes in the same slot. */
#define LOAD_MESSAGE (1ull << 36)
#define LOAD_BYTES   (LOAD_MESSAGE - 1)
#define LOAD_OWNER   (1ull << 60)

struct table {
    pthread_mutex_t lock;
    _Atomic(struct slot *) chunks[TABLE_MAX / TABLE_CHUNK];
    uint32_t chunk_count;
    uint32_t first_free; /* a queue, so that a generation is reused as late as possible */
    uint32_t last_free;
    _Atomic uint32_t count; /* visible processes */
};

int table_init(struct table *t);
void table_fini(struct table *t);

/* Reserves a slot with the default limits for a process on `thread`. The pid, which carries the identity
 * `node`, is valid immediately; messages to it wait in that thread's inbox. */
int table_reserve(struct table *t, uint32_t thread, bool hidden, uint32_t node, struct slot **slot,
                  struct pid *pid);
/* Frees the slot. When this returns, every thread sees the pid as dead. The caller holds the names lock
 * (names.h). */
void table_release(struct table *t, struct slot *slot);

/* The slot of an index, NULL if there never was one. Slot 0 is never used. */
static inline struct slot *table_slot(const struct table *t, uint32_t index)
{
    if (index == 0 || index >= TABLE_MAX)
        return NULL;
    /* acquire: pairs with the release in grow (table.c). */
    struct slot *chunk = atomic_load_explicit(&((struct table *)(uintptr_t)t)->chunks[index / TABLE_CHUNK],
                                              memory_order_acquire);
    return chunk ? &chunk[index % TABLE_CHUNK] : NULL;
}
/* The slot if that process still lives, else NULL. Only this host's pids (slot and gen). A script or a peer
 * can write any number into a pid: an even generation is never alive. */
static inline struct slot *table_find(const struct table *t, struct pid pid)
{
    struct slot *s = pid.gen % 2 ? table_slot(t, pid.slot) : NULL;
    return s && atomic_load_explicit(&s->gen, memory_order_acquire) == pid.gen ? s : NULL;
}
/* Records that a KILL has been posted to the thread of the process. The mark lasts only as long as the
 * process. */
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
/* Makes the process a child of that supervisor: a key, or PARENT_REMOTE. False: it has a parent already.
 * Any thread. */
static inline bool table_set_parent(struct slot *s, uint64_t parent)
{
    uint64_t none = 0;
    return atomic_compare_exchange_strong_explicit(&s->parent, &none, parent, memory_order_relaxed,
                                                   memory_order_relaxed);
}
/* The same for a process that may end meanwhile; the next process in its slot gets no parent. True also
 * when it has ended. Any thread. */
bool table_set_parent_of(struct table *t, struct pid pid, uint64_t parent);
/* Returns the child of `above` that is `pid` or an ancestor of `pid`; none if `pid` is not a descendant of
 * `above`. Only processes on this host are considered. Any thread; the result may be stale immediately. */
struct pid table_branch(const struct table *t, struct pid pid, struct pid above);

/* Sets the mailbox limits; 0 selects the default. */
void table_set_limits(struct slot *s, uint32_t messages, uint64_t bytes);
static inline uint64_t table_load(const struct slot *s)
{
    return (atomic_load_explicit(&s->load, memory_order_relaxed) +
            atomic_load_explicit(&s->load_local, memory_order_relaxed)) %
           LOAD_OWNER;
}
/* Messages and bytes waiting. */
static inline uint32_t table_messages(const struct slot *s)
{
    return (uint32_t)(table_load(s) / LOAD_MESSAGE);
}
static inline uint64_t table_bytes(const struct slot *s)
{
    return table_load(s) & LOAD_BYTES;
}
/* Reserves room for one message of `bytes` to the process of generation `gen`; release it with
 * table_give_back. Returns false if the mailbox is full. If the process has exited, returns true without
 * reserving anything, because the message will not be delivered. */
bool table_reserve_room(struct slot *s, uint32_t gen, uint32_t bytes);
void table_give_back(struct slot *s, uint32_t bytes);
static inline bool table_fits(const struct slot *s, uint64_t load)
{
    uint64_t limit = atomic_load_explicit(&s->limit, memory_order_relaxed);
    return load % LOAD_OWNER / LOAD_MESSAGE <= limit / LOAD_MESSAGE &&
           (load & LOAD_BYTES) <= (limit & LOAD_BYTES);
}
/* The same without a bus-locked instruction, on the thread that the process lives on. Not for system
 * processes. */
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
}

/* Pids of all living, visible processes in slot order; *index starts at 0; false at the end. */
bool table_next(const struct table *t, uint32_t *index, struct pid *pid);

#endif
