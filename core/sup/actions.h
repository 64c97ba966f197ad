/* actions.h - the inputs (start results, exits) and outputs (actions) of a supervisor's state machine.
 * Owns:    nothing. Pointers in an action stay valid until sup_next_action has returned NULL. */
#ifndef SUP_ACTIONS_H
#define SUP_ACTIONS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include "base/err.h"
#include "proc/pid.h"
#include "sup/selector.h"
#include "sup/spec.h"
#include "sup/types.h"

struct sup_started {
    struct pid pid;
    uint32_t worker; /* the worker that runs the process; SUP_ANY_WORKER if unknown */
    /* A start function may return a supervisor's pid. Ignored if the spec determines the kind of child. */
    bool is_supervisor;
    /* The process runs on a new incarnation of a lost node, so the state machine stops it. */
    bool elsewhere;
};
struct sup_failure {
    int code;
    /* One term, or NULL: the cause. If sup_code_was_not_asked(code), an error table whose fields are
     * preserved. */
    const uint8_t *detail;
    size_t detail_len;
    bool refused;    /* the node is lost, draining or not connected; another node may be tried */
    bool draining;   /* the node itself reported that it is draining, so nothing was started there */
    bool declined;   /* the node lacks the child's code or record; another node may have them */
    bool superseded; /* a newer copy of the child is running; the child becomes pending */
    bool own;        /* detected by the state machine; the error is raised directly, not wrapped as a cause */
};
/* True if the error code means that the start failed before the child's own code ran. */
static inline bool sup_code_was_not_asked(int code)
{
    return code == ERR_NOBEHAVIOR || code == ERR_NONODE || code == ERR_NAMETAKEN || code == ERR_TIMEOUT ||
           code == ERR_NOCONNECTION;
}
/* Flags that describe how a child exited. */
enum sup_how {
    SUP_EXITED = 0,     /* it exited on its own, or in response to a STOP */
    SUP_SUPERSEDED = 1, /* a newer copy replaced it, or it requested a pause; it becomes pending */
    SUP_BY_MESSAGE = 2, /* it raised an error while it handled a call, or a message sent to its address */
    SUP_DURABLE = 4,    /* it keeps a record in the store */
};

enum sup_status {
    CHILD_STARTING,
    CHILD_RUNNING,
    CHILD_RESTARTING,
    CHILD_STOPPING,
    CHILD_STOPPED,
    CHILD_PENDING,
    CHILD_STATUSES,
};

/* --- actions --- */

enum sup_action_type {
    SUP_ASK,   /* run the selector function, then call sup_selected */
    SUP_PROBE, /* ask a node whether it can start the child (as.start), then call sup_probed */
    SUP_START,
    SUP_CANCEL, /* an ASK or START is no longer needed: abort the selector function or the init */
    SUP_STOP,
    SUP_KILL,  /* the process has not exited within its shutdown_timeout */
    SUP_TIMER, /* call sup_tick at the given time; replaces the previous timer */
    SUP_READY, /* the static children are running; send the supervisor's pid to its starter */
    SUP_REPLY,
    SUP_EVENT,
    SUP_RELEASE, /* a child's record was removed: Lua states may release its start_child functions */
    SUP_UNIT,    /* a status report for the keeper of a part (see units.h) */
    SUP_TROUBLE, /* a problem to be logged */
    SUP_EXIT,    /* the supervisor exits; only REPLY actions follow */
};

enum sup_event_type {
    EVENT_SUPERVISOR_STARTED,
    EVENT_SUPERVISOR_STOPPED,    /* reason */
    EVENT_CHILD_STARTED,         /* child_id, node, pid, epoch */
    EVENT_CHILD_STOPPED,         /* child_id, reason */
    EVENT_CHILD_RESTARTED,       /* child_id, node, attempt, reason; pid and epoch too */
    EVENT_CHILD_MIGRATED,        /* child_id, from_node, node (to_node); pid and epoch too */
    EVENT_CHILD_PENDING,         /* child_id, reason (the cause) */
    EVENT_NODE_FAILURE_DETECTED, /* node, affected, affected_count */
};

struct sup_event {
    enum sup_event_type type;
    const char *child_id;
    const char *reason; /* readable text */
    /* CHILD_PENDING: lists each node and why it cannot run the child; NULL if unknown */
    const char *nodes;
    struct pid pid;
    struct pid ended; /* the process that was replaced, or has stopped */
    uint32_t node;
    uint32_t from_node;
    const char *from_id; /* CHILD_MIGRATED in a part: replaces from_node, and `reason` is reported too */
    uint32_t attempt;
    uint64_t epoch;
    uint64_t root_epoch;         /* as in sup_start */
    const char *const *affected; /* child ids in start order */
    size_t affected_count;
};

struct sup_select {
    uint64_t token;
    const char *child_id;
    const struct dz_selector *selector;
};

struct sup_start {
    uint64_t token;
    const char *child_id;
    const struct child_spec *spec; /* the template under simple_one_for_one */
    const uint8_t *args;           /* the complete argument list, as one array term */
    size_t args_len;
    uint32_t node;
    uint32_t worker;     /* the child's previous worker on that node, or SUP_ANY_WORKER */
    uint64_t timeout_ms; /* limit for the child's init; TIME_INFINITY: no limit */
    uint64_t epoch;      /* the last component of the child's epoch, appended to the supervisor's epoch */
    uint64_t root_epoch; /* replaces the supervisor's epoch for a unit with a fencing token; otherwise 0 */
    uint32_t attempt;    /* 0 for the child's first process */
    bool fresh;          /* requested by restart_child: a changed behaviour file is reloaded */
    bool superseded;     /* a newer copy replaced the previous process and may still be running */
};

struct sup_stop_action {
    struct pid pid;
    const char *child_id;
    const uint8_t *reason; /* one term; NULL: "shutdown" */
    size_t reason_len;
    uint64_t timeout_ms; /* time until KILL; TIME_INFINITY: never; 0 if `brutal` is set */
    bool brutal;         /* kill at once */
};

struct sup_cancel {
    uint64_t token;
    const struct sup_child *child;
};

struct sup_reply {
    uint64_t requester;
    int code;     /* 0, or the error's code */
    bool has_pid; /* set for start_child, restart_child, and duplicate_child (the running child) */
    struct pid pid;
    const char *child_id; /* start_child, restart_child: the given or generated id */
    const uint8_t *error; /* code != 0: the complete error table as one term */
    size_t error_len;
};

struct sup_release {
    const uint8_t *functions; /* concatenated EXT_FUNCTION payloads, one for each reference */
    size_t len;
};

enum sup_unit_status {
    UNIT_RUNNING,    /* the unit has been restarted: pid, worker */
    UNIT_RESTARTING, /* its restart is delayed, or an attempt failed: reason, retry_in_ms */
    UNIT_ENDED,      /* its record was removed: reason */
};
struct sup_unit {
    enum sup_unit_status status;
    const char *child_id;
    struct pid pid;
    uint32_t worker;
    const uint8_t *reason; /* one term */
    size_t len;
    uint64_t retry_in_ms;
};

/* Problems that are logged because no reply reports them. */
enum sup_trouble_type {
    TROUBLE_RESTART_FAILED,
    TROUBLE_PAUSES,   /* the child has exceeded its own restart limit */
    TROUBLE_GIVES_UP, /* more restarts than the intensity allows */
};
struct sup_trouble {
    enum sup_trouble_type type;
    const char *child_id;
    const uint8_t *reason; /* one term: why the start failed, or the last exit reason */
    size_t len;
    uint32_t restarts_left; /* before the supervisor gives up; INTENSITY_UNLIMITED: no limit */
    uint64_t pause_ms;      /* TROUBLE_PAUSES */
};

struct sup_exit {
    bool gave_up;
    const uint8_t *reason; /* one term */
    size_t len;
    bool start_failed; /* READY was never reached; `error` is what start raises */
    int code;          /* of that error */
    const uint8_t *error;
    size_t error_len;
};

struct sup_action {
    enum sup_action_type type;
    union {
        struct sup_select ask;
        struct sup_start start;
        struct sup_cancel cancel;
        struct sup_stop_action stop; /* STOP, KILL */
        uint64_t deadline_ms;        /* TIMER; TIME_INFINITY: none needed */
        struct sup_reply reply;
        struct sup_event event;
        struct sup_release release;
        struct sup_unit unit;
        struct sup_trouble trouble;
        struct sup_exit exit;
    } as;
};

#endif
