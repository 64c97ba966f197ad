/* system_process.h - the core's own processes: supervisors, the event hub and the host's services.
 * Threads: system processes run on the system thread. Any thread may create a system process.
 * Fails:   ERR_NOMEM on creation.
 * A system process never enters a Lua state. To run Lua code, it sends a message to a worker. */
#ifndef PROC_SYSTEM_PROCESS_H
#define PROC_SYSTEM_PROCESS_H

#include "proc/process.h"

struct system_process;
struct system_process_ops {
    const char *name; /* shown as `behavior` in dozor.info */
    /* Handles one message and takes ownership of it. The message is a CALL, CAST, SEND, INFO, REQUEST,
     * NOTICE, REPLY, STOP, CHILD_EXIT, PARENT_EXIT, NODE_LOST, DOWN, or the EXIT of a linked process. The
     * core handles all other signals itself. */
    void (*handle)(struct thread *t, struct system_process *n, struct msg *msg);
    /* Called when the process has been killed or has finished, to free its `data`. The callback may still
     * send messages. Linked processes, monitors and callers are notified immediately afterwards. */
    void (*end)(struct thread *t, struct system_process *n);
    /* Optional. Called after the exit, when the pid and names are free and all notifications are sent. This
     * is the last callback that receives `data`. Use it to send replies that must not arrive before the
     * process is gone. If `gone` is set, `end` must not free `data`. */
    void (*gone)(struct thread *t, struct pid pid, void *data);
};

struct system_process {
    struct proc proc;
    const struct system_process_ops *ops;
    void *data;
};

/* Creates a process in the reserved `slot` with `pid` (from a SPAWN), or in a new slot if `slot` is NULL.
 * `spawn` is the SPAWN message that process_started replies to, or NULL. On success, the process takes
 * ownership of the message. `data` belongs to the ops, which free it in `end`. *pid receives the pid. Only
 * callers on the system thread may pass `out`; others pass NULL. */
int system_process_new(struct thread *t, const struct system_process_ops *ops, void *data, enum rank rank,
                       struct slot *slot, struct pid *pid, struct msg **spawn, struct system_process **out);
/* Ends the process. Call it from `handle`; the current message is the last one handled. */
void system_process_finish(struct thread *t, struct system_process *n, struct blob *reason);

/* Calls `visit` for each system process, in order of creation, under a lock. `visit` may read immutable
 * fields and send messages. Returns false if there are no system processes. Any thread. */
bool system_process_each(struct thread *t,
                         void (*visit)(void *ctx, struct thread *t, const struct system_process *n),
                         void *ctx);
/* Returns the system process with this pid, or NULL. The pointer is valid while the caller holds
 * rt->system_processes_lock. */
struct system_process *system_process_find(const struct rt *rt, struct pid pid);

/* Sends a NODE_LOST to each system process. */
void system_process_node_lost(struct thread *t, uint32_t node, bool given_up);
/* Sends a NOTICE with this code, ref and payload to each system process. */
void system_process_notify_all(struct thread *t, uint16_t code, uint64_t ref, const uint8_t *data,
                               size_t len);

#endif
