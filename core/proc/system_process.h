/* system_process.h - the core's own processes: supervisors, the event hub, the host's services.
 * Threads: they live on the system thread, as Lua processes live on their workers. Any thread may make one.
 * Fails:   ERR_NOMEM when made.
 * They never enter a Lua state: Lua work is a message to a worker. */
#ifndef PROC_SYSTEM_PROCESS_H
#define PROC_SYSTEM_PROCESS_H

#include "proc/process.h"

struct system_process;
struct system_process_ops {
    const char *name; /* shown as `behavior` in dozor.info */
    /* One message: CALL, CAST, SEND, INFO, REQUEST, NOTICE, REPLY, STOP, CHILD_EXIT, PARENT_EXIT, NODE_LOST,
     * DOWN, and EXIT of a linked process. Takes it. Other signals are handled before. */
    void (*handle)(struct thread *t, struct system_process *n, struct msg *msg);
    /* The process was killed or finished: free its `data`. It may still send; links, monitors and callers are told
     * right after. */
    void (*end)(struct thread *t, struct system_process *n);
    /* May be NULL. After the end, when pid and names are free and everybody was told: the last moment of
     * `data`, for answers that must find the process gone. `end` then leaves `data` alone. */
    void (*gone)(struct thread *t, struct pid pid, void *data);
};

struct system_process {
    struct proc proc;
    const struct system_process_ops *ops;
    void *data;
};

/* A process in the reserved slot `slot` with `pid` (a SPAWN's), or in a fresh one when slot is NULL. `spawn` is the
 * SPAWN message to answer with process_started, or NULL; taken on success. `data` is the ops' own, and theirs to free
 * in `end`. *pid is its pid from then on. `out` is for callers on the system thread; NULL for others. */
int system_process_new(struct thread *t, const struct system_process_ops *ops, void *data, bool hidden,
                       struct slot *slot, struct pid *pid, struct msg **spawn, struct system_process **out);
/* Inside `handle`: this message was the last one. */
void system_process_finish(struct thread *t, struct system_process *n, struct blob *reason);

/* Calls visit for each, in the order they were made, under a lock: it may read what never changes, and send. False
 * when there are none. Any thread. */
bool system_process_each(struct thread *t,
                         void (*visit)(void *ctx, struct thread *t, const struct system_process *n),
                         void *ctx);
/* The system process with this pid, or NULL. Valid while the caller holds rt->system_processes_lock. */
struct system_process *system_process_find(const struct rt *rt, struct pid pid);

/* A NODE_LOST for each. */
void system_process_node_lost(struct thread *t, uint32_t node, bool given_up);
/* A NOTICE with this code, ref and payload for each. */
void system_process_notify_all(struct thread *t, uint16_t code, uint64_t ref, const uint8_t *data,
                               size_t len);

#endif
