/* supervisor.h - the state of one supervisor's process, shared by its parts: process, choice, info, starts; each uses only those
 * that stand behind it.
 * Owns:    the machine, and the requests that it has not answered.
 * Threads: the system thread. */
#ifndef SUP_SUPERVISOR_H
#define SUP_SUPERVISOR_H

#include "proc/crash_rate.h"
#include "proc/system_process.h"
#include "sup/children.h"
#include "sup/machine.h"
#include "supervisor/ports.h"
#include "term/read.h"

/* A request that the machine answers later. The machine knows it by its address (`requester`). `ref` is 0
 * once its sender has been answered. */
struct pending_request {
    struct list open; /* supervisor.requests */
    struct pid from;
    uint64_t ref;
    uint16_t code;
};

/* NAMING: before the machine runs, while the cluster-wide name is asked for. */
enum supervisor_phase { SUPERVISOR_NAMING, SUPERVISOR_RUNNING, SUPERVISOR_ENDED };

struct supervisor {
    struct driver *driver;
    struct system_process *process;
    struct sup *sup;
    enum supervisor_phase phase;
    struct pid starter; /* sent the SPAWN of this supervisor */
    struct pid keeper;  /* of a part; else none */
    bool guarded;       /* it is a unit, or below one on this node: so are its children here (proc/lease.h) */
    bool ready;
    bool gave_up;      /* more restarts than its intensity allows */
    bool root;         /* it had no supervisor when it ended */
    uint64_t name_ref; /* of the request for the cluster-wide name */
    char *id;          /* the name, or sup_<n>@<node id> */
    struct buf path;
    struct buf epoch;
    struct mailbox early; /* ends that came before the answer of their start (starts.c) */
    struct list requests; /* struct pending_request */
    struct map choices;   /* token -> REQ_SELECT_NODE that waits for a selector function (choice.c) */
    uint64_t tick_ms;     /* when the machine wants to be ticked */
    uint64_t armed_ms;    /* when the next REQ_TICK comes */
    struct crash_rate failed_restarts; /* limits log lines: of failed restarts and of pauses */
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
