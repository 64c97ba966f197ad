/* supervisor.h - the state of one supervisor's process, shared by its modules: process, choice, info, starts.
 * Each module depends only on later modules in this list.
 * Owns:    the state machine, and the requests that await its reply.
 * Threads: the system thread.
 *
 * A *root* is a supervisor without a parent. A *helper* is a root that was started by a supervised child, or
 * by a process that is a part of that child (proc/work.h). A *share* runs the units of a shared supervisor on
 * one node (supervisor/machine/units.h). A *handover* brings processes to a point at which a planned
 * operation can stop them without failing a call (proc/handover.h). */
#ifndef SUP_SUPERVISOR_H
#define SUP_SUPERVISOR_H

#include "base/crash_rate.h"
#include "proc/pid_map.h"
#include "proc/system_process.h"
#include "supervisor/machine/children.h"
#include "supervisor/machine/machine.h"
#include "supervisor/ports.h"
#include "term/read.h"

/* A request to which the state machine replies later. The state machine identifies the request by the address
 * of this struct, which it receives as `requester`. `ref` is 0 once the reply has been sent.
 *
 * Requests are indexed by *branch*: the child of this supervisor that is the sender, or an ancestor of the
 * sender. Before the supervisor stops a child, it uses this index to find the requests from that subtree. */
struct pending_request {
    struct list open; /* linked into supervisor.requests */
    /* Contains the branch's pid. This node is in supervisor.branches only for the first request of each
     * branch. */
    struct pid_node branch;
    struct list same_branch; /* links all requests of the branch in a ring without a head */
    struct pid from;
    uint64_t ref;
    uint16_t code;
};

/* In the NAMING phase, the cluster-wide name is being registered, and the state machine has not started
 * yet. */
enum supervisor_phase { SUPERVISOR_NAMING, SUPERVISOR_RUNNING, SUPERVISOR_ENDED };

/* A root's place in the order in which a host stops its roots; see driver_sort_roots. */
struct root_order {
    uint64_t serial;   /* numbers the host's supervisors in order of creation, from 1 */
    uint32_t position; /* the number of the root's entry in the config, from 1; 0 if the config lacks it */
    /* For a helper, the local root whose tree contains the child that started the helper. PID_NONE for any
     * other supervisor. */
    struct pid owner;
};

/* The latest child for which the port `spread` has chosen a worker. */
struct last_spread {
    struct pid pid;
    uint64_t behavior; /* the hash of its behaviour's name */
    unsigned repeats;  /* how many children in a row before it have had its worker */
    bool has_finished; /* it has exited with a normal reason */
};

struct supervisor {
    struct driver *driver;
    struct system_process *process;
    struct sup *sup;
    enum supervisor_phase phase;
    struct pid starter;     /* the process that sent this supervisor's SPAWN */
    struct pid coordinator; /* the coordinator of a share (supervisor/machine/units.h), or PID_NONE */
    /* True if the supervisor is a unit of a shared supervisor, or a descendant of a unit. Its children are
     * then paused while their node's lease is invalid (proc/lease.h). */
    bool guarded;
    bool is_remote_child; /* the supervisor was started with SPAWN_REMOTE_CHILD */
    /* For a root, true if it is a helper. For a nested supervisor, true if the supervisor or an ancestor was
     * added at run time (see SPAWN_DYNAMIC). */
    bool is_dynamic;
    /* True if the spec has ROLE_TREE_UNIT. Other threads read this field instead of the spec, because an
     * update may replace the spec. */
    bool is_tree_unit;
    bool is_leaving;   /* a planned operation has begun to hand this supervisor's tree over */
    bool is_final;     /* no new processes will replace the children after this supervisor stops */
    bool has_prepared; /* the supervisor has requested a handover of some of its children */
    bool ready;
    bool gave_up;      /* the supervisor exceeded its restart intensity */
    bool was_stopped;  /* the supervisor received a STOP, possibly while it was already giving up */
    bool child_failed; /* see struct sup_exit */
    /* Set when a root that is not a helper exits. Only such an exit affects driver_gave_up and
     * driver_child_failed. */
    bool decides_exit;
    /* The number of unfinished children, added at run time, that were lost when this supervisor's shutdown
     * stopped its nested supervisors on this node. It is the sum of `sup.forgotten` over those
     * supervisors. */
    uint32_t forgotten_below;
    uint64_t name_ref; /* the ref of the request that registers the cluster-wide name */
    /* The ref of the latest `await_lost_leases` call to the coordinator, or 0. The reply lets the supervisor
     * start children again (see starts_await_remote_children). */
    uint64_t leases_ref;
    char *id;                /* the name, or sup_<n>@<node id> */
    char *child_id;          /* the id under which the parent has started this supervisor, or NULL */
    struct root_order order; /* `position` is guarded by system_processes_lock */
    struct buf path;
    struct buf epoch;
    struct last_spread last_spread;
    struct mailbox early;    /* exit messages that arrived before the process's start reply (starts.c) */
    struct list requests;    /* struct pending_request */
    struct pid_map branches; /* the first pending request of each branch, by the branch's pid */
    uint64_t adoptions;      /* table.adoptions when the requests' branches were last checked */
    struct map choices;      /* REQ_SELECT_NODE requests waiting for a selector function, by token */
    uint64_t tick_ms;        /* when the state machine needs its next sup_tick */
    uint64_t armed_ms;       /* when the next REQ_TICK is scheduled to arrive */
    struct crash_rate failed_restarts; /* rate-limits the log lines for failed restarts and pauses */
    /* The values that sup.total_restarts and sup.node_failure_restarts had when they were last added to the
     * host's metrics. */
    uint64_t counted_restarts, counted_moves;
};

static inline struct pid supervisor_pid(const struct supervisor *s)
{
    return s->process->proc.pid;
}
/* True if the supervisor has or had a parent. `parent` alone is not enough, because that field is cleared
 * when the parent's node is lost. */
static inline bool supervisor_is_nested(const struct supervisor *s)
{
    const struct proc *p = &s->process->proc;
    return !pid_is_none(p->parent) || s->child_id != NULL || (p->flags & PROC_ADOPTED);
}
static inline uint64_t supervisor_now(const struct supervisor *s)
{
    return env_now_ms(s->driver->rt->env);
}

#endif
