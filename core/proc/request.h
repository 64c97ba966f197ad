/* request.h - the operations of system processes, in one list shared by clients and servers. A REQUEST
 * carries a code and one term of data. Its REPLY carries a term, or an error table with the MSG_FAILED flag.
 * A NOTICE gets no reply. The codes are sent between nodes, so numbers are never changed or reused.
 * tests/lint/wire.txt lists them. */
#ifndef PROC_REQUEST_H
#define PROC_REQUEST_H

enum request {
    /* Requests to a supervisor. To stop a supervisor gracefully, send MSG_STOP. */
    REQ_START_CHILD = 1,     /* child spec (map), or args (array) for simple_one_for_one -> {pid, id} */
    REQ_TERMINATE_CHILD = 2, /* id, or { id=, reason= } -> nil */
    /* id, or { id=, node=, purpose= } -> pid, or nil if the child has finished (enum restart_purpose);
     * { id=, dry_run=true } -> nil if a node is available for the child */
    REQ_RESTART_CHILD = 3,
    REQ_CHILDREN = 4,       /* nil or { after=, limit=, status= } -> list of child records */
    REQ_CHILD = 5,          /* id or pid -> child record, including its last exit, or nil */
    REQ_COUNT_CHILDREN = 6, /* nil -> { specs, active, supervisors, workers } */
    REQ_STATS = 7,          /* nil -> stats table */
    REQ_IS_SUPERVISOR = 8,  /* nil -> false while the supervisor starts or stops, otherwise true */
    REQ_STOP_CHILD = 9,     /* id -> nil */
    REQ_RETRY_PENDING = 10, /* nil -> nil: tries to start the pending children immediately */
    REQ_SELECT_NODE = 11,   /* { id=, with=, nodes=, origin= } -> node id: see supervisor/choice.h */
    REQ_PIN_CHILD = 12, /* id -> nil: records that the child's saved state exists only on its current node */
    /* id -> false if the child runs or will start. Otherwise the reply is "template" if the supervisor's spec
     * has a child template, and "list" if not. */
    REQ_STAYS_STOPPED = 13,
    /* id -> the reason why the child could not leave its node, assuming that its saved state existed only
     * there: "node" (its selector names the node), "supervisor" (it can run only on its supervisor's node) or
     * "none". See place_pin_of. */
    REQ_PIN_OF = 14,
    REQ_UPDATE = 15, /* { spec=, ... } or { step=, ... }: see supervisor/machine/update.h */
    /* { id=, nodes = list of { id=, attributes= } } -> the ids of those nodes that match the `where` of the
     * child's selector. The list is empty if the selector has no `where`. */
    REQ_MATCH_WHERE = 16,

    /* A request to a supervisor: id -> { args =, is_exit_ignored = } (see sup_child), or nil. */
    REQ_CHILD_DETAILS = 29,

    /* A request to a supervisor: id -> the child's entry in the current spec. The reply is true instead if
     * the entry contains functions, and nil if the spec does not list the child. */
    REQ_LISTED_SPEC = 30,

    /* A request to a Lua or C process: see handover.h. For a supervisor, see supervisor/info.h. */
    REQ_HAND_OVER = 31,

    /* Requests to rt->system. */
    REQ_CLUSTER_START = 32,     /* config map -> node id, after the first exchange with the other nodes */
    REQ_CLUSTER_STOP = 33,      /* nil -> nil */
    REQ_CLUSTER_NODES = 34,     /* nil -> list of node records, starting with this node */
    REQ_CLUSTER_NODE = 35,      /* id -> record or nil */
    REQ_CLUSTER_STATUS = 36,    /* nil -> "starting" | "running" | "stopping" | "stopped" */
    REQ_GLOBAL_REGISTER = 37,   /* { name, pid, is_required } -> nil; fails with name_taken { name, owner } */
    REQ_GLOBAL_UNREGISTER = 38, /* name -> bool */
    REQ_GLOBAL_NAMES = 39,      /* nil -> map name -> pid */
    REQ_SUPERVISORS = 40,       /* nil -> list of pids of this node's supervisors */
    REQ_STATS_HOST = 41,        /* nil -> statistics of workers, memory, links */
    /* nil or a step's name -> nil: registers `from` for that step of the shutdown (host/shutdown.h). nil
     * selects the step that runs the user's hooks. During the step, the host sends { type = "shutdown" } to
     * `from` as a SEND, and waits for `from` to exit. In a named step, the message also has `time_left_ms`.
     * The request fails with `shutdown` if the named step has already begun. */
    REQ_ON_SHUTDOWN = 42,
    REQ_LOG_LINES = 43, /* n -> { text =, total = }: the retained part of the log after its first n bytes */
    /* bool -> nil: true starts draining this node; false makes it accept new children again */
    REQ_DRAIN = 44,
    REQ_PROCESSES = 45, /* see host/ranking.h: the processes of one thread with the highest load */
    REQ_RUNNING = 46,   /* nil -> pids of the processes that are currently running */
    /* nil -> string that describes the state of every thread. Each thread that is running a process also
     * reports a traceback in a `long_turn` event. */
    REQ_DUMP = 47,
    /* { path=, token= } -> nil, after the older instances of the children at or below the path have exited */
    REQ_SUPERSEDE = 48,
    REQ_CLUSTER_DIAL = 49,        /* { id, incarnation } -> nil */
    REQ_PROTECT_SUPERVISORS = 50, /* nil -> nil: see driver_protect; `from` must be on this node */
    REQ_KEEP_SOCKET = 51,         /* address -> nil: see listeners_keep; nil -> nil: see listeners_release */
    REQ_CLUSTER_CONNECT = 52,     /* "host:port" -> nil: see cluster_connect */

    /* Requests to rt->events. */
    /* Publishes an event. Sent as a NOTICE, or as a request whose reply is nil. data: a map with `type` and
     * the event's fields; ref: enum event_use. The event hub adds `timestamp` and `seq`. `seq` is incremented
     * only while there are subscribers. */
    REQ_EVENT = 64,
    /* { types = list or nil, cluster = bool } -> nil; `from` receives each event as a SEND */
    REQ_SUBSCRIBE = 65,
    REQ_UNSUBSCRIBE = 66, /* nil -> nil */
    /* Reads the history of events. There are three forms:
     *   { types = list or nil, since = ms since 1970 } -> the stored events
     *   { counts = true, since }                       -> restarts and moves per minute
     *   { missed_after = n }                           -> see history_build_missed_saves */
    REQ_HISTORY = 67,
    /* As a NOTICE, records that a supervisor has ended. The data is [record, spec or nil], where the record
     * is { path, named, at, reason, gave_up, is_missed, again, is_dynamic }. A root's record also has `pid`,
     * `was_stopped` and the count `forgotten`. A nested supervisor's record also has `parent` and `is_listed`
     * (see info_report_nested). The data [{ path, named, at, is_running = true }, nil] removes the path's
     * record instead.
     *
     * As a request: { path, at } -> nil. Removes the path's record if the record is older than `at`. */
    REQ_ROOT_ENDED = 68,
    /* nil -> list of the records of ended root supervisors (host/ended_roots.h); path -> that root's spec, or
     * nil */
    REQ_ENDED_ROOTS = 69,

    /* Requests to a Lua process, which are answered even while it waits (vm/hooks/activity.h). */
    /* nil or { call= } -> the callback that the process is running, what the process is waiting for, and the
     * progress of the given call */
    REQ_ACTIVITY = 88,
    REQ_REFUSE_CALL = 89, /* { call=, error= } -> true if the unhandled call was failed with that error */

    /* A request to a connection: { dry_run= } -> false if the connection keeps its handler; see
     * serve/connection.h. */
    REQ_REPLACE_HANDLER = 92,
    REQ_READ_BODY = 93, /* to a connection: { refuse= } -> a piece of an upload; see serve/upload.h */

    /* Messages between components of the core. */
    REQ_TICK = 96,    /* NOTICE sent by delay_notice; `ref` identifies the timer */
    REQ_NODE_UP = 97, /* NOTICE to system processes; data: the node id; ref: the node's number */
    /* NOTICE to a supervisor, never sent to another host: the listed children ended when their worker was
     * lost. data: [reason, string of packed struct pid]; from: the child that was running, or none. */
    REQ_WORKER_LOST = 98,
    /* NOTICE to a supervisor; data: child id. The child has turned out to be a supervisor, so the child's
     * start is not complete until its own children have started. */
    REQ_STARTS_TREE = 99,
    /* NOTICE to any process: handle the STOP in the mailbox now. Either half of the STOP's timeout has
     * elapsed, or the process is still waiting for a reply (ref) from the STOP's sender. */
    REQ_BREAK_OFF = 100,
    REQ_END_HANDOVER = 101, /* NOTICE to any process: the time limit of its REQ_HAND_OVER `ref` has passed */
    /* NOTICE to any process: its supervisor is gone, and its shutdown timeout has expired */
    REQ_END_ORPHAN = 102,
    /* To a listener: nil -> nil, after the listener has stopped accepting and its connections have ended. As
     * a NOTICE to a connection: respond to the requests already received, then close. */
    REQ_DRAIN_SERVER = 103,
    REQ_CUT_OFF = 104, /* NOTICE to a listener: the drain timeout has expired */
    /* NOTICE to system processes, never sent to another host; ref: the number of a node that is about to
     * leave */
    REQ_NODE_LEAVING = 105,
};

/* How the event hub handles an event that it receives in a NOTICE. */
enum event_use {
    EVENT_PUBLISH_AND_STORE = 0,
    EVENT_PUBLISH = 1, /* published, but not stored in the history; used for frequent events */
    EVENT_KEEP = 2,    /* stored in the history, but not published */
};

/* The type of the internal event which reports that a child missed its last save (handover.h). The event hub
 * of every node receives this event. */
#define EVENT_SAVE_MISSED "save_missed"

/* The types of events that can be subscribed to. */
#define EVENT_TYPES                                                                                          \
    "supervisor_started", "supervisor_stopped", "child_started", "child_stopped", "child_restarted",         \
        "child_migrated", "child_pending", "node_failure_detected", "node_up", "node_down",                  \
        "mailbox_overflow", "child_overloaded", "long_turn", "worker_stuck", "operator", "store_unavailable"

#endif
