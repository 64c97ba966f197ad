/* supervisor.h - the state of one supervisor's process, shared by its modules: process, choice, info, starts.
 * Each module uses only those listed after it.
 * Owns:    the state machine, and the requests that await its reply.
 * Threads: the system thread. */
#ifndef SUP_SUPERVISOR_H
#define SUP_SUPERVISOR_H

#include "proc/crash_rate.h"
#include "proc/system_process.h"
#include "sup/children.h"
#include "sup/machine.h"
#include "supervisor/ports.h"
#include "term/read.h"

/* A request to which the state machine replies later. The state machine identifies it by the address of this
 * struct (`requester`). `ref` is 0 once the reply has been sent. */
struct pending_request {
    struct list open; /* supervisor.requests */
    struct pid from;
    uint64_t ref;
    uint16_t code;
};

/* NAMING: the cluster-wide name is being registered, and the state machine has not started yet. */
enum supervisor_phase { SUPERVISOR_NAMING, SUPERVISOR_RUNNING, SUPERVISOR_ENDED };

struct supervisor {
    struct driver *driver;
    struct system_process *process;
    struct sup *sup;
    enum supervisor_phase phase;
    struct pid starter; /* the process that sent this supervisor's SPAWN */
    struct pid keeper;  /* the keeper if this is a part; otherwise PID_NONE */
    /* True if the supervisor is a unit, or descends from one on this node. Its local children are then
     * guarded too (proc/lease.h). */
    bool guarded;
    bool ready;
    bool gave_up;      /* it exceeded its restart intensity */
    bool root;         /* it had no supervisor when it exited */
    uint64_t name_ref; /* the ref of the request for the cluster-wide name */
    char *id;          /* the name, or sup_<n>@<node id> */
    struct buf path;
    struct buf epoch;
    struct mailbox early; /* exits that arrived before the reply to their start (starts.c) */
    struct list requests; /* struct pending_request */
    struct map choices;   /* token -> REQ_SELECT_NODE that waits for a selector function (choice.c) */
    uint64_t tick_ms;     /* when the state machine needs its next sup_tick */
    uint64_t armed_ms;    /* when the next REQ_TICK arrives */
    struct crash_rate failed_restarts; /* rate-limits the log lines for failed restarts and pauses */
};

static inline struct pid supervisor_pid(const struct supervisor *s)
{
    return s->process->proc.pid;
}
static inline uint64_t supervisor_now(const struct supervisor *s)
{
    return env_now_ms(s->driver->rt->env);
}

#endif
