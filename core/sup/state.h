/* state.h - the state of a supervisor's machine, shared by its parts: machine, units, requests, target, loss, restart, shutdown, place,
 * children, report; each uses only those that stand behind it.
 * Owns:    see each struct.
 * Threads: one at a time.
 *
 * One operation is under way at a time (`op`); all else waits in `queue`, in order of arrival. A function that ends
 * the operation only says so (sup_op_end); the machine then takes the next entry from the queue. */
#ifndef SUP_STATE_H
#define SUP_STATE_H

#include "base/heap.h"
#include "base/list.h"
#include "base/map.h"
#include "proc/pid_map.h"
#include "sup/actions.h"
#include "sup/intensity.h"

struct sup_blob {
    uint8_t *data; /* NULL: none */
    size_t len;
};

/* The phase of a child. children.c has the table of allowed transitions. */
enum child_phase {
    IS_IDLE,      /* no process, and nothing lies ahead of it */
    IS_HELD,      /* stopped by stop_child: only restart_child starts it again */
    IS_IN_GROUP,  /* stopped by a group restart, which has not started it again yet */
    IS_ENDED,     /* its process is gone, which is handled in its turn */
    IS_DELAYED,   /* a restart, which is counted already, waits for its time */
    IS_RETRYING,  /* another attempt to start it is in the queue */
    IS_UNPLACED,  /* no node takes it; it is tried again */
    IS_SELECTING, /* a node is chosen for it in its turn */
    IS_ASKING,    /* the selector function is asked */
    IS_THROTTLED, /* its node has SUP_STARTS_PER_NODE starts under way */
    IS_STARTING,  /* START is out */
    IS_CANCELLED, /* START and CANCEL are out */
    IS_RUNNING,
    IS_STOPPING, /* STOP is out */
    IS_UNWANTED, /* its process came after the CANCEL, and is stopped without events */
};

/* Why its process is stopped, or its start broken off. */
enum stop_reason {
    STOP_OWN,        /* the supervisor's own decision: a group restart, restart_child, the supervisor's end */
    STOP_AND_REMOVE, /* terminate_child */
    STOP_AND_HOLD,   /* stop_child */
    STOP_GIVEN_UP,   /* a part has exceeded its intensity; `failure` has the reason for the keeper */
};

/* The nodes that cannot run a child, and the first one's reason. */
struct declines {
    struct node_set *set; /* NULL: none */
    int code;
    struct sup_blob detail;
};

/* The request that a part is serving for a child. */
enum child_job {
    JOB_NONE,
    JOB_START_CHILD,
    JOB_RESTART_CHILD,
};

/* A child's own restart limit (per_child). Its clock stands still during the child's pauses. */
struct child_limit {
    struct intensity intensity;
    uint64_t paused_ms;     /* the sum of its pauses */
    uint64_t last_crash_ms; /* of those that counted, on that clock */
    uint32_t pause_step;
};

/* What a part keeps of a child beyond that. */
struct child_unit {
    enum child_job job;
    uint64_t requester;  /* of the job */
    struct list waiting; /* sup_entry: requests for this child that came while it was busy */
    uint64_t root_epoch; /* from its fencing token; 0: it has none */
    char *from_node;     /* until its first start: the node it comes from, or NULL, */
    char *cause;         /* and why */
};

/* Where a process runs. */
struct child_place {
    uint32_t node;
    uint32_t worker;    /* SUP_ANY_WORKER: not known, or any */
    uint64_t node_hash; /* of the node's id, which outlives the node's number */
    bool local;
};

enum sup_outcome {
    OUTCOME_UP,
    OUTCOME_FAILED,
    OUTCOME_NO_NODE,
    OUTCOME_BROKEN, /* terminate_child broke it off; no process is left */
};

struct sup_entry;
struct sup_child;

struct start_result {
    struct sup_child *child; /* NULL: nothing is decided yet */
    enum sup_outcome outcome;
    const struct sup_failure *failure; /* of FAILED and NO_NODE; stays until the next event */
};

struct sup_child {
    struct list order;      /* sup.children, then sup.removed */
    struct list group;      /* children of its node, of a loss entry, or sup.unplaced */
    struct list todo;       /* op.todo, sup.selecting, or sup_node.throttled */
    struct pid_node by_pid; /* sup.by_pid, while it has a process */
    struct heap_node timer; /* sup.timers: when the time of its phase is over */
    uint64_t seq;           /* its place in the start order */
    char *id;
    const struct child_spec *spec;
    struct child_spec *own_spec; /* of a child added by start_child */
    struct sup_blob args;        /* none: the spec's */
    enum child_phase phase;
    enum sup_status status; /* as shown to users */
    enum stop_reason stop_reason;
    uint64_t stop_requester;   /* gets a reply when that is done; not for STOP_OWN */
    struct sup_blob stop_with; /* the reason that terminate_child gave; none: "shutdown" */
    bool is_supervisor;
    bool durable;              /* its last process was */
    struct child_limit *limit; /* NULL before the first crash that counts against it */
    struct child_unit *unit;   /* in a part, else NULL; allocated behind this struct */

    struct pid pid;           /* its process, or the last one; an unwanted one is in by_pid only */
    struct child_place at;    /* where that runs, or the last one ran */
    struct sup_entry *queued; /* its end in the queue */

    uint64_t token;     /* of the start under way */
    struct pid starter; /* gets the CANCEL of that start */
    struct child_place target;
    const struct sup_failure *late; /* a failed start whose process still ends; or NULL */
    uint32_t excluded;              /* a node that is not to be selected */
    uint32_t refusals;              /* nodes that did not take it since it was launched */

    struct declines declines;
    uint64_t pinned_to; /* as in selector_query */

    bool too_old;    /* its last process found a record of a newer version, so its node has declined */
    bool end_told;   /* an event has told what followed the last end */
    bool lost;       /* the last end was its node's loss */
    bool superseded; /* a newer copy lives elsewhere: the child is asked for on its old node */
    uint32_t backoff_step;
    uint32_t unplaced_step;   /* 0: child_pending has not been told */
    uint32_t superseded_step; /* the same for a superseded or too old child, over its short lives */
    uint32_t restart_count;
    uint64_t started_ms;
    uint64_t down_ms; /* the beginning of its last outage */
    bool ever_started;
    uint64_t epoch;
    struct sup_blob functions; /* functions that start_child named, as in sup_release */
    struct sup_blob end;       /* reason of the last end */
    struct sup_blob failure;   /* why the last restart attempt failed */
};

/* The supervisor's children and starts on one node. */
struct sup_node {
    uint32_t node;
    uint32_t count; /* children with a process there */
    uint32_t starting;
    struct list children;  /* sup_child.group */
    struct list throttled; /* sup_child.todo */
};

enum sup_entry_type {
    ENTRY_START_CHILD,
    ENTRY_TERMINATE_CHILD,
    ENTRY_STOP_CHILD,
    ENTRY_RESTART_CHILD,
    ENTRY_EXIT,
    ENTRY_RETRY, /* for the child that has this id then */
    ENTRY_NODE_LOSS,
    ENTRY_WORKER_LOSS,
    ENTRY_NODE_UP,
    ENTRY_GIVE_UP, /* a part ends all its children */
    ENTRY_STOP,    /* waits for the supervisor's end */
};

struct sup_entry {
    struct list node;
    enum sup_entry_type type;
    uint64_t requester;
    char *id; /* TERMINATE_CHILD, RESTART_CHILD, RETRY */
    struct sup_blob
        term; /* START_CHILD: a spec, or args; read in its turn, as OTP does. TERMINATE_CHILD, GIVE_UP: the reason */
    struct sup_child *child; /* EXIT; WORKER_LOSS: the one in a turn, or NULL */
    unsigned how;            /* EXIT: enum sup_how */
    struct list lost;        /* losses: sup_child.group */
    uint64_t to;             /* RESTART_CHILD: as in sup_target */
    bool dry_run;            /* RESTART_CHILD: only checks that there is a node */
};

enum sup_op_kind {
    OP_NONE,
    OP_BOOT,
    OP_START_CHILD,
    OP_TERMINATE_CHILD,
    OP_RESTART_CHILD,
    OP_RESTART, /* starts what is in `todo` */
    OP_RESTART_GROUP,
    OP_SHUTDOWN,
};

/* restart_child's search for a node (target.c). */
struct sup_target {
    uint64_t to;    /* the hash of the node that the requester named; 0: the selector decides */
    uint64_t found; /* the hash of the result */
    uint32_t node;  /* the one that is being probed */
    uint64_t token; /* of the ASK or PROBE that is out; 0: none */
    bool probing;
    bool dry_run;
    uint64_t round_robin; /* before the search */
};

struct sup_op {
    enum sup_op_kind kind;
    uint64_t requester;
    struct sup_child *child;   /* the request's child; RESTART_GROUP: the crashed one */
    struct sup_child *waiting; /* its STOP is out */
    struct sup_child *cursor;  /* RESTART_GROUP: the next to stop (backwards) or to start */
    struct sup_child *last;    /* RESTART_GROUP: where stopping ends; NULL: all */
    bool starting;             /* RESTART_GROUP: the second half */
    uint64_t delay_ms;         /* RESTART_GROUP: between the halves */
    struct sup_target target;  /* RESTART_CHILD */
    bool resume;               /* a group restart goes on afterwards, which this child kept waiting */
    bool was_running;          /* RESTART_CHILD: the request has stopped the child */
    struct list todo;          /* RESTART */
    uint32_t under_way;        /* RESTART: starts */
    bool serial;               /* RESTART: one after another */
    size_t boot_index;
};

enum sup_phase { PHASE_NEW, PHASE_BOOTING, PHASE_READY, PHASE_STOPPING, PHASE_ENDED };

struct sup_scratch; /* memory that actions point to */

struct sup {
    struct sup_spec *spec;
    char *id;
    enum sup_phase phase;
    bool was_ready;
    uint64_t now_ms;
    uint64_t born_ms;
    uint64_t born_wall_ms;
    uint64_t random;

    struct list children; /* in start order */
    struct list removed;  /* freed when all actions are taken, which may point to them */
    struct list unplaced;
    struct list selecting;
    struct smap by_id;
    struct pid_map by_pid;
    struct map by_token; /* starts under way */
    struct map nodes;
    struct heap timers;
    struct intensity intensity;

    struct list queue;
    bool node_up_queued;
    struct sup_op op;
    struct heap_node target_timer; /* in `timers`: the deadline of op.target.token */
    struct declines target_declines;

    uint64_t next_seq;
    _Atomic uint64_t *tokens; /* the next one */
    _Atomic uint64_t own_tokens;
    uint64_t next_generated; /* simple_one_for_one */
    uint64_t epoch_floor;    /* no removed child's epoch was above it */
    uint64_t round_robin;
    uint32_t child_count;
    uint32_t by_status[CHILD_STATUSES]; /* of them */
    uint32_t active;
    uint32_t supervisors;
    uint32_t significant_active;
    uint64_t total_restarts;
    uint64_t node_failure_restarts;

    bool gave_up; /* the reason is too many restarts */
    struct sup_blob exit_reason;
    int start_error_code; /* while booting: the error that start raises */
    struct sup_blob start_error;

    struct sup_nodes *candidates;
    struct sup_action current; /* last result of sup_next_action */
    struct sup_action *actions;
    uint32_t action_first;
    uint32_t action_count;
    uint32_t action_cap;
    uint64_t announced_deadline;
    uint32_t check_credit; /* children that sup_check may visit */
    struct sup_scratch *scratch;
};

static inline bool sup_is_part(const struct sup *s)
{
    return sup_spec_is_part(s->spec);
}
/* True if the child has a restart limit of its own. */
static inline bool sup_counts_alone(const struct sup *s, const struct sup_child *c)
{
    if (s->spec->per_child != PER_CHILD_IF_DURABLE)
        return s->spec->per_child == PER_CHILD_ALWAYS;
    return c->durable && strategy_scope_of(s->spec->strategy) == SCOPE_SELF;
}
struct sup_entry *sup_enqueue(struct sup *s, enum sup_entry_type type);
void sup_enqueue_retry(struct sup *s, const struct sup_child *c);
void sup_entry_delete(struct sup_entry *e);
void sup_op_begin(struct sup *s, enum sup_op_kind kind);
void sup_op_end(struct sup *s);
uint64_t sup_random(struct sup *s);
/* False: out of memory, b empty. */
bool sup_blob_set(struct sup_blob *b, const uint8_t *data, size_t len);
void sup_blob_clear(struct sup_blob *b);
/* True if the blob is this string. */
bool sup_blob_is(const struct sup_blob *b, const char *text);
/* Sets a reason; without memory it becomes "out_of_memory". */
void sup_reason_set(struct sup_blob *b, const uint8_t *data, size_t len);
void sup_reason_text(struct sup_blob *b, const char *text);
void sup_declines_add(struct declines *d, uint32_t node, const struct sup_failure *failure);
void sup_declines_clear(struct declines *d);
/* Why a start failed. */
void sup_reason_failure(struct sup_blob *b, const struct sup_failure *failure);

#endif
