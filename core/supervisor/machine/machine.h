/* machine.h - the state machine of one supervisor. Its inputs are events and the current time, and its
 * outputs are actions.
 * Owns:    its spec, the records of its children, the queued events, and the queued actions.
 * Threads: one at a time; no I/O, no clock, no Lua.
 * Fails:   never. Errors are reported as actions: either an error reply or the supervisor's exit.
 *
 * The driver calls an event function, then calls sup_next_action until it returns NULL. If an event arrives
 * while actions are still queued, the new actions are added to the end of the queue. `now_ms` is monotonic.
 *
 * The driver guarantees the following:
 *  - The driver reports exactly one result for each START action, even a cancelled one. The result is
 *    sup_started, sup_start_failed, or the loss of the node. The driver reports the result only when it knows
 *    whether a process was created. If a cancelled START has created a process, the state machine stops that
 *    process.
 *  - For each STOP action, the driver either calls sup_exited for the process or reports the loss of its
 *    node.
 *  - For each process, sup_started is called before sup_exited.
 *  - When a node or worker is lost, the driver calls sup_node_lost or sup_worker_lost once, instead of
 *    calling sup_exited for each process.
 *  - A START on a node that is lost, draining or unresponsive results in sup_start_failed with `refused` set.
 *  - After EXIT, the driver sends the remaining replies, then deletes the state machine. The supervisor's
 *    names have been released by then. */
#ifndef SUPERVISOR_MACHINE_MACHINE_H
#define SUPERVISOR_MACHINE_MACHINE_H

#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>
#include "supervisor/machine/actions.h"

struct sup;
struct sup_child;

struct sup_options {
    const char *id;   /* the supervisor's name, or sup_<n>@<node id>; the string is copied */
    uint64_t seed;    /* for jitter and random placement */
    uint64_t now_ms;  /* monotonic */
    uint64_t wall_ms; /* the time since 1970 that corresponds to now_ms; used for started_at */
    /* The counter that generates tokens; if NULL, an internal counter is used. The driver passes the counter
     * that generates the host's refs, so each token can also serve as the ref of its request. */
    _Atomic uint64_t *tokens;
    struct sup_nodes *nodes;
    bool is_shared; /* part of a shared tree, whose children must keep running even if a move fails */
    /* True if this supervisor is being started by an update of one of its ancestors. A child for which no
     * node is available then becomes pending, instead of failing the supervisor's start. */
    bool is_by_update;
    bool is_nested; /* the supervisor is a child of another one */
    /* True if this supervisor, or one of its ancestors, has been placed by a selector with a `where` or a
     * `node`. Children without a selector then run only on this supervisor's node. */
    bool is_bound;
};

/* Takes ownership of the spec. The supervisor does nothing until sup_start is called. */
void sup_new(struct sup **out, struct sup_spec **spec, const struct sup_options *options);
void sup_delete(struct sup *s);

/* --- events: the supervisor itself --- */

/* Starts the static children. Produces a READY action on success, or an EXIT action with `start_failed` set
 * on failure. */
void sup_start(struct sup *s, uint64_t now_ms);
/* Stops the supervisor on an exit signal. Like sup_stop, but there is no requester to reply to. */
void sup_exit_signal(struct sup *s, uint64_t now_ms, const uint8_t *reason, size_t len);
/* Call this when the supervisor is killed. The supervisor exits without waiting for its children; the
 * children then terminate because their parent has exited. */
void sup_abandon(struct sup *s, uint64_t now_ms, const uint8_t *reason, size_t len);
/* Call this when the deadline of the last TIMER action has been reached. */
void sup_tick(struct sup *s, uint64_t now_ms);

/* --- events: requests; each produces exactly one REPLY to `requester`, immediately or later --- */

/* `term` is a child spec, an argument list under simple_one_for_one, or an ensure_child request (see
 * requests.c). The term must have passed term_check. */
void sup_start_child(struct sup *s, uint64_t now_ms, uint64_t requester, const uint8_t *term, size_t len);
/* Stops the child and removes its record. If `hold` is true, the record is kept, and the child stays
 * `stopped` until restart_child is called. Restarting its siblings does not start the child. */
void sup_end_child(struct sup *s, uint64_t now_ms, uint64_t requester, const char *id, size_t id_len,
                   bool hold);
/* Stops the child with the given reason (one term) and removes its record. */
void sup_end_child_with(struct sup *s, uint64_t now_ms, uint64_t requester, const char *id, size_t id_len,
                        const uint8_t *reason, size_t len);
/* Selects a node, then stops the child and starts it on that node. If no node is available, the child is left
 * unchanged. If `node` is not NULL, it overrides the selector. */
void sup_restart_child(struct sup *s, uint64_t now_ms, uint64_t requester, const char *id, size_t id_len,
                       const char *node, size_t node_len, enum restart_purpose purpose);
void sup_stop(struct sup *s, uint64_t now_ms, uint64_t requester, const uint8_t *reason, size_t len);

struct sup_update_request {
    /* A map that has passed term_check. lua/dozor/planned/update.lua describes the fields. */
    const uint8_t *term;
    size_t len;
    const struct pid *outdated; /* one for each element of the term's `outdated` */
    size_t outdated_count;
    const char *path;  /* the supervisor's path, for the list of changes */
    struct pid sender; /* becomes the director, if the request opens an update (see update.h) */
};
void sup_update(struct sup *s, uint64_t now_ms, uint64_t requester, const struct sup_update_request *request);
/* Kills the child's process at once, whatever operation is in progress. The exit does not count as a crash.
 * Directly after this call, the driver must request the child's restart with the purpose "kill". Unlike the
 * kill, that request may have to wait in the queue. */
void sup_kill_child(struct sup *s, const char *id, size_t len);
/* Reports that the process named in a MONITOR action has exited, or that its node was lost. */
void sup_monitored_exited(struct sup *s, uint64_t now_ms, struct pid pid);
/* While a supervisor is protected, it counts no restarts and so never gives up. A child that keeps failing is
 * retried every SUP_PROTECTED_RETRY_MS. */
void sup_protect(struct sup *s, bool is_protected);

/* --- events: results of node selection and starts, identified by the action's token --- */

/* Records the process to notify if the START or SELECT with this token is cancelled. */
void sup_sent(struct sup *s, uint64_t token, struct pid starter);
/* Reports the result of a SELECT action. `node_id` is the value that the selector function returned (NULL for
 * nil). If the function raised an error or does not exist, `node_id` is NULL and `failure` is the cause, as
 * one term. */
void sup_selected(struct sup *s, uint64_t now_ms, uint64_t token, const char *node_id, const uint8_t *failure,
                  size_t failure_len);
/* Reports the result of a PROBE action. `failure` is NULL if the node can start the child. */
void sup_probed(struct sup *s, uint64_t now_ms, uint64_t token, const struct sup_failure *failure);
/* Pins the child to the node where it is starting or running. Call this when the child or one of its
 * descendants saves state or runs a server on that node. From now on, no other node is eligible for the
 * child. */
void sup_pin_child(struct sup *s, const char *id, size_t len);
/* Reports that a starting child is itself a supervisor. The child's start timeout is cancelled, unless its
 * spec sets a timeout explicitly. */
void sup_starts_tree(struct sup *s, uint64_t now_ms, const char *id, size_t len);
void sup_started(struct sup *s, uint64_t now_ms, uint64_t token, const struct sup_started *started);

void sup_start_failed(struct sup *s, uint64_t now_ms, uint64_t token, const struct sup_failure *failure);

/* --- events: process exits and node changes --- */

/* Reports that a process has exited. A pid that no longer belongs to a child is ignored. `how` is a
 * combination of enum sup_how flags. */
void sup_exited(struct sup *s, uint64_t now_ms, struct pid pid, const uint8_t *reason, size_t len,
                unsigned how);
/* `node` is the node index under which the children were placed. */
void sup_node_lost(struct sup *s, uint64_t now_ms, uint32_t node);
/* Reports that a node is about to leave, and accepts no further starts. The children on that node are evicted
 * (see loss.h). */
void sup_node_leaving(struct sup *s, uint64_t now_ms, uint32_t node);
/* Reports that a PREPARE action has ended, successfully or not. If the action names a leaving node,
 * sup_node_lost for that node also ends it. */
void sup_prepared(struct sup *s, uint64_t now_ms, uint64_t token);
/* Call this before sup_node_lost if the children on the lost node may still be running. If the supervisor has
 * a child on that node, returns true and postpones all starts until sup_resume_starts is called. */
bool sup_hold_starts(struct sup *s, uint32_t node);
void sup_resume_starts(struct sup *s, uint64_t now_ms);
/* Reports that a node has come up or stopped draining. Placement is retried for children that have no
 * node. */
void sup_node_up(struct sup *s, uint64_t now_ms);
/* Reports that a worker was lost. `pids` are this supervisor's children on that worker. `running` is the
 * child that was executing at the time, or NULL if no child was executing. */
void sup_worker_lost(struct sup *s, uint64_t now_ms, const struct pid *pids, size_t count,
                     const struct pid *running, const uint8_t *reason, size_t len);

/* Returns the next action to perform, or NULL if there is none. */
const struct sup_action *sup_next_action(struct sup *s);

enum sup_wait { WAITS_FOR_NOTHING, WAITS_FOR_SELECTOR, WAITS_FOR_PROBE, WAITS_FOR_START, WAITS_FOR_HANDOVER };
enum sup_wait sup_waits_for(const struct sup *s, uint64_t token);
/* Fills `query` with the candidate nodes to pass to the selector function of a SELECT action. Returns false
 * if the SELECT was cancelled. */
bool sup_select_query(const struct sup *s, uint64_t token, struct selector_query *query);
/* Returns the child whose START or SELECT action has the given token. */
const struct sup_child *sup_starting(const struct sup *s, uint64_t token);

#endif
