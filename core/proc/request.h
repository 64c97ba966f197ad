/* request.h - the operations of core processes, in one list shared by clients and servers. A REQUEST
 * carries a code and data (one term) and gets a REPLY (a term, or an error table with MSG_FAILED). A
 * NOTICE gets no reply. The codes are sent between nodes, so numbers are never reused. */
#ifndef PROC_REQUEST_H
#define PROC_REQUEST_H

enum request {
    /* to a supervisor. It is stopped gracefully with MSG_STOP. */
    REQ_START_CHILD = 1, /* child spec (map), or args (array) for simple_one_for_one -> {pid, id} */
    REQ_TERMINATE_CHILD, /* id, or { id=, reason= } -> nil */
    REQ_RESTART_CHILD,   /* id, or { id=, node= } -> pid; { id=, dry_run=true } -> nil if it has a node */
    REQ_CHILDREN,        /* nil or { from=, limit=, status= } -> list of child records */
    REQ_CHILD,           /* id or pid -> child record, with how it ended last, or nil */
    REQ_COUNT_CHILDREN,  /* nil -> { specs, active, supervisors, workers } */
    REQ_STATS,           /* nil -> stats table */
    REQ_IS_SUPERVISOR,   /* nil -> true */
    REQ_STOP_CHILD,      /* id -> nil */
    REQ_RETRY_PENDING,   /* nil -> nil: pending children are tried now */
    REQ_SELECT_NODE,     /* { id=, with=, nodes=, origin= } -> node id: see supervisor/choice.h */
    REQ_PIN_CHILD,       /* id -> nil: only the node that the child is on has its saved state */
    REQ_STAYS_STOPPED,   /* id -> true if the child does not run, and no start of it is planned */

    /* to rt->system */
    REQ_CLUSTER_START = 32, /* config map -> node id, once the first exchange is over */
    REQ_CLUSTER_STOP,       /* nil -> nil */
    REQ_CLUSTER_NODES,      /* nil -> list of node records, this one first */
    REQ_CLUSTER_NODE,       /* id -> record or nil */
    REQ_CLUSTER_STATUS,     /* nil -> "starting" | "running" | "stopping" | "stopped" */
    REQ_GLOBAL_REGISTER,    /* { name, pid } -> nil; fails name_taken { name, owner } */
    REQ_GLOBAL_UNREGISTER,  /* name -> bool */
    REQ_GLOBAL_NAMES,       /* nil -> map name -> pid */
    REQ_SUPERVISORS,        /* nil -> list of pids of this node's supervisors */
    REQ_SHUTDOWN,           /* exit code -> nil; the host stops gracefully */
    REQ_STATS_HOST,         /* nil -> statistics of workers, memory, links */
    /* nil, "units" or "last" -> nil: in that step of the shutdown (host/shutdown.h; nil: the user's hooks),
     * `from` gets { type = "shutdown" } as SEND and is waited for until it has ended. Fails with `shutdown`
     * if the named stage has begun. */
    REQ_ON_SHUTDOWN,
    REQ_LOG_LINES, /* n -> { text =, total = }: the retained part of the log after its first n bytes */
    REQ_DRAIN,     /* bool -> nil: this node is draining, or takes new children again */
    REQ_PROCESSES, /* see host/ranking.h: the processes of one thread with the highest load */
    REQ_RUNNING,   /* nil -> pids of the processes that are in a turn */
    /* nil -> string: the state of every thread; threads in a turn report a traceback as `long_turn` */
    REQ_DUMP,
    REQ_SUPERSEDE,    /* { path=, token= } -> nil, once the older copies at or below the path have ended */
    REQ_CLUSTER_DIAL, /* { id, incarnation } -> nil */

    /* to rt->events */
    /* NOTICE, or a request with the reply nil: a map with `type` and its fields; ref: enum event_use. The
     * hub adds timestamp and seq; seq is incremented while there are subscribers. */
    REQ_EVENT = 64,
    REQ_SUBSCRIBE,   /* { types = list or nil, cluster = bool } -> nil; from gets each event as SEND */
    REQ_UNSUBSCRIBE, /* nil -> nil */
    REQ_HISTORY,     /* { types = list or nil, since = ms since 1970 } -> the stored events;
                      * { counts = true, since } -> restarts and moves per quarter of an hour */
    REQ_ROOT_ENDED,  /* NOTICE: [{ path, named, at, reason, gave_up, again }, spec or nil] */
    REQ_ENDED_ROOTS, /* nil -> the list of those records (host/ended_roots.h); path -> that root's spec, or nil */

    /* between core parts */
    REQ_TICK = 96,   /* NOTICE by delay_notice: ref says which */
    REQ_NODE_UP,     /* NOTICE to system processes: node id text; ref: identity index */
    REQ_SELECT,      /* to a selector's helper process: { nodes, child_id } -> node id */
    REQ_WORKER_LOST, /* NOTICE to a supervisor: [reason, string of struct pid]: these children ended with
                             their worker; from: the one of them that was running, or none. Stays on this host */
    REQ_STARTS_TREE, /* NOTICE to a supervisor: child id: this child has turned out to be a supervisor,
                        whose start takes as long as its children's */
    /* NOTICE to any process: handle the STOP in the mailbox now. Either half of the STOP's timeout has
     * elapsed, or the process is still waiting for a reply (ref) from the STOP's sender. */
    REQ_BREAK_OFF,
    REQ_END_ORPHAN, /* NOTICE to any process: its supervisor is gone, and the time it had to end is over */
    REQ_DRAIN_SERVER, /* to a listener: nil -> nil, once it has stopped accepting and its connections have ended.
                         As a NOTICE to a connection: answer the requests that have arrived, then close */
    REQ_CUT_OFF,      /* NOTICE to a listener: the time to drain is over */
};

/* The hub's use of the event in a NOTICE. */
enum event_use {
    EVENT_TELL_AND_KEEP,
    EVENT_TELL, /* published but not stored in the history: a frequent event */
    EVENT_KEEP, /* goes into the history only */
};

/* The types of events that can be subscribed to. */
#define EVENT_TYPES                                                                                          \
    "supervisor_started", "supervisor_stopped", "child_started", "child_stopped", "child_restarted",         \
        "child_migrated", "child_pending", "node_failure_detected", "node_up", "node_down",                  \
        "mailbox_overflow", "long_turn", "worker_stuck", "operator", "store_unavailable"

#endif
