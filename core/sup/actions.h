/* actions.h - what the machine of a supervisor hears of starts and ends, and what it decides.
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
    uint32_t worker; /* where it runs on its node, SUP_ANY_WORKER if unknown */
    /* A start function may return a supervisor's pid; ignored where the spec says what it is. */
    bool is_supervisor;
    bool elsewhere; /* its node has been lost and is back in a new life: the machine ends the process */
};
struct sup_failure {
    int code;
    /* One term: the cause, or (sup_code_was_not_asked) an error table whose fields are kept; may be NULL. */
    const uint8_t *detail;
    size_t detail_len;
    bool refused;    /* the node is lost, draining or not connected: another one may take it */
    bool draining;   /* the node said so itself: nothing was started there */
    bool declined;   /* the node lacks the code or the record: another one may have them */
    bool superseded; /* a newer copy lives; the child waits like one without a node */
    bool own;        /* found by the machine itself: the error is raised as it is, not as a cause */
};
/* True for codes of starts that failed before the child's own code ran. */
static inline bool sup_code_was_not_asked(int code)
{
    return code == ERR_NOBEHAVIOR || code == ERR_NONODE || code == ERR_NAMETAKEN || code == ERR_TIMEOUT ||
           code == ERR_NOCONNECTION;
}
/* How a child ended: flags. */
enum sup_how {
    SUP_EXITED = 0,     /* by itself, or by the STOP that was asked for */
    SUP_SUPERSEDED = 1, /* for a newer copy, or it asked for a pause: the child is pending */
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
    SUP_ASK,   /* have the selector function decide, call sup_selected */
    SUP_PROBE, /* ask a node whether it could start the child (as.start), call sup_probed */
    SUP_START,
    SUP_CANCEL, /* the answer to that ASK or START is not wanted any more: end the function or the init */
    SUP_STOP,
    SUP_KILL,  /* the process has not ended within its shutdown_timeout */
    SUP_TIMER, /* call sup_tick at this time; replaces the timer set before */
    SUP_READY, /* the static children run; the starter gets the supervisor's pid */
    SUP_REPLY,
    SUP_EVENT,
    SUP_RELEASE, /* the Lua states may forget the functions that a start_child named: its record is gone */
    SUP_UNIT,    /* for the keeper of a part */
    SUP_TROUBLE, /* for the log */
    SUP_EXIT,    /* the supervisor ends; only replies follow */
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
    /* CHILD_PENDING: each node with the reason why it does not take the child; NULL: not known */
    const char *nodes;
    struct pid pid;
    struct pid ended; /* the process that was replaced, or has stopped */
    uint32_t node;
    uint32_t from_node;
    const char *from_id; /* CHILD_MIGRATED in a part: takes the place of from_node, and `reason` is shown */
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
    const uint8_t *args;           /* one array term, complete */
    size_t args_len;
    uint32_t node;
    uint32_t worker;     /* where it ran before on that node, SUP_ANY_WORKER: any */
    uint64_t timeout_ms; /* for its init; TIME_INFINITY none */
    uint64_t epoch;      /* the last number of the placement's epoch, behind the supervisor's own */
    uint64_t root_epoch; /* of a unit with a fencing token: replaces the supervisor's own epoch; else 0 */
    uint32_t attempt;    /* 0 the first process of this child */
    bool fresh;          /* restart_child asked for it: a changed behaviour file is loaded */
    bool superseded;     /* the last process ended for a newer copy: that one may still live */
};

struct sup_stop_action {
    struct pid pid;
    const char *child_id;
    const uint8_t *reason; /* one term; NULL: "shutdown" */
    size_t reason_len;
    uint64_t timeout_ms; /* KILL follows then; TIME_INFINITY: never. 0 with brutal */
    bool brutal;         /* kill at once */
};

struct sup_cancel {
    uint64_t token;
    const struct sup_child *child;
};

struct sup_reply {
    uint64_t requester;
    int code;     /* 0, or the error's code */
    bool has_pid; /* start_child, restart_child; duplicate_child: of the one that runs */
    struct pid pid;
    const char *child_id; /* start_child, restart_child: the id, also a generated one */
    const uint8_t *error; /* code != 0: the complete error table as one term */
    size_t error_len;
};

struct sup_release {
    const uint8_t *functions; /* payloads of EXT_FUNCTION, one after another, one for each mention */
    size_t len;
};

enum sup_unit_status {
    UNIT_RUNNING,    /* it has been restarted: pid, worker */
    UNIT_RESTARTING, /* its restart is delayed, or an attempt failed: reason, retry_in_ms */
    UNIT_ENDED,      /* its record is gone: reason */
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

/* Trouble that no reply tells of. */
enum sup_trouble_type {
    TROUBLE_RESTART_FAILED,
    TROUBLE_PAUSES,   /* the child has exceeded its own limit */
    TROUBLE_GIVES_UP, /* more restarts than the intensity allows */
};
struct sup_trouble {
    enum sup_trouble_type type;
    const char *child_id;
    const uint8_t *reason; /* why the start failed, or the last end: one term */
    size_t len;
    uint32_t restarts_left; /* before it gives up; INTENSITY_UNLIMITED: any number */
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
