/* machine.h - one supervisor as a state machine: it takes events and the time, and produces actions.
 * Owns:    its spec, the records of its children, the queued events, and the actions not yet taken.
 * Threads: one at a time; no I/O, no clock, no Lua.
 * Fails:   no call fails: an error becomes an action (a reply with an error, or an exit).
 *
 * The driver calls an event function, then calls sup_next_action until it returns NULL. An event may arrive
 * while actions are still queued; its actions are queued after them. `now_ms` is monotonic.
 *
 * The driver guarantees the following:
 *  - Each START, even a cancelled one, is answered by one sup_started or sup_start_failed, or by the loss of
 *    its node. The driver answers only when it knows whether a process exists. If a cancelled START has
 *    created a process, the state machine stops it.
 *  - Each STOP is answered by sup_exited for that process, or by the loss of its node.
 *  - For each process, sup_started is called before sup_exited.
 *  - sup_node_lost and sup_worker_lost replace sup_exited for all processes on that node or worker.
 *  - A START on a node that is lost, draining or unresponsive results in sup_start_failed with `refused`.
 *  - After EXIT, the driver takes the remaining replies, then deletes the state machine. The supervisor's
 *    names have been released by then. */
#ifndef SUP_MACHINE_H
#define SUP_MACHINE_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include "sup/actions.h"

struct sup;
struct sup_child;

struct sup_options {
    const char *id;   /* the name or sup_<n>@<node id>; copied */
    uint64_t seed;    /* for jitter and random placement */
    uint64_t now_ms;  /* monotonic */
    uint64_t wall_ms; /* the time since 1970 that corresponds to now_ms; used for started_at */
    /* The counter that generates tokens; NULL selects an internal counter. The driver passes the host's ref
     * counter, so that a token is also the ref of its request. */
    _Atomic uint64_t *tokens;
    struct sup_nodes *nodes;
};

/* Takes ownership of the spec. Nothing happens before sup_start. */
void sup_new(struct sup **out, struct sup_spec **spec, const struct sup_options *options);
void sup_delete(struct sup *s);

/* --- events: the supervisor itself --- */

/* Starts the static children. READY follows, or EXIT with `start_failed`. */
void sup_start(struct sup *s, uint64_t now_ms);
/* Stops the supervisor on an exit signal. Like sup_stop, but there is no requester to reply to. */
void sup_exit_signal(struct sup *s, uint64_t now_ms, const uint8_t *reason, size_t len);
/* The supervisor was killed. It exits without waiting for its children, which are terminated by the exit of
 * their parent. */
void sup_abandon(struct sup *s, uint64_t now_ms, const uint8_t *reason, size_t len);
/* Call this when the deadline of the last TIMER action has been reached. */
void sup_tick(struct sup *s, uint64_t now_ms);

/* --- events: requests; each is answered by exactly one REPLY to `requester`, now or later --- */

/* `term` is a child spec, an argument list under simple_one_for_one, or an ensure_child request (see
 * requests.c). It must have passed term_check. */
void sup_start_child(struct sup *s, uint64_t now_ms, uint64_t requester, const uint8_t *term, size_t len);
/* Stops the child and removes its record. With `hold`, the record remains with the status `stopped` until
 * restart_child starts the child; a restart of its siblings does not start it. */
void sup_end_child(struct sup *s, uint64_t now_ms, uint64_t requester, const char *id, size_t id_len,
                   bool hold);
/* Stops the child with the given reason (one term) and removes its record. */
void sup_end_child_with(struct sup *s, uint64_t now_ms, uint64_t requester, const char *id, size_t id_len,
                        const uint8_t *reason, size_t len);
/* Selects a node, then stops the child and starts it on that node. If no node is available, the child is left
 * unchanged. If `node` is not NULL, it overrides the selector. */
void sup_restart_child(struct sup *s, uint64_t now_ms, uint64_t requester, const char *id, size_t id_len,
                       const char *node, size_t node_len);
/* A dry run of sup_restart_child: the reply only reports whether a node is available. */
void sup_check_restart(struct sup *s, uint64_t now_ms, uint64_t requester, const char *id, size_t id_len);
void sup_stop(struct sup *s, uint64_t now_ms, uint64_t requester, const uint8_t *reason, size_t len);

/* --- events: placement and starts, named by the token of the action --- */

/* Records the process to notify if the START or ASK with this token is cancelled. */
void sup_sent(struct sup *s, uint64_t token, struct pid starter);
/* The result of an ASK. `node_id` is the value that the selector function returned (NULL for nil). If the
 * function raised an error or does not exist, `node_id` is NULL and `failure` is the cause, as one term. */
void sup_selected(struct sup *s, uint64_t now_ms, uint64_t token, const char *node_id, const uint8_t *failure,
                  size_t failure_len);
/* The result of a PROBE. `failure` is NULL if the node can start the child. */
void sup_probed(struct sup *s, uint64_t now_ms, uint64_t token, const struct sup_failure *failure);
/* Pins the child to the node on which it is starting or running, because the child or one of its descendants
 * saves its state there. From now on, no other node is eligible for the child. */
void sup_pin_child(struct sup *s, const char *id, size_t len);
/* Reports that a starting child is itself a supervisor. Its start timeout is cancelled, unless its spec sets
 * one explicitly. */
void sup_starts_tree(struct sup *s, uint64_t now_ms, const char *id, size_t len);
void sup_started(struct sup *s, uint64_t now_ms, uint64_t token, const struct sup_started *started);

void sup_start_failed(struct sup *s, uint64_t now_ms, uint64_t token, const struct sup_failure *failure);

/* --- events: ends --- */

/* A pid that no longer belongs to a child is ignored. `how` contains flags of enum sup_how. */
void sup_exited(struct sup *s, uint64_t now_ms, struct pid pid, const uint8_t *reason, size_t len,
                unsigned how);
/* `node` is the node index under which the children were placed. */
void sup_node_lost(struct sup *s, uint64_t now_ms, uint32_t node);
/* A node has come up or stopped draining. Placement is retried for children that have no node. */
void sup_node_up(struct sup *s, uint64_t now_ms);
/* A worker was lost. `pids` are this supervisor's children on that worker. `running` is the child that was
 * executing at the time, or NULL if none of them was. */
void sup_worker_lost(struct sup *s, uint64_t now_ms, const struct pid *pids, size_t count,
                     const struct pid *running, const uint8_t *reason, size_t len);

/* The next action to perform, or NULL. */
const struct sup_action *sup_next_action(struct sup *s);

enum sup_wait { WAITS_FOR_NOTHING, WAITS_FOR_SELECTOR, WAITS_FOR_PROBE, WAITS_FOR_START };
enum sup_wait sup_waits_for(const struct sup *s, uint64_t token);
/* Fills `query` with the nodes for the selector function of an ASK. Returns false if the ASK was
 * cancelled. */
bool sup_ask_query(const struct sup *s, uint64_t token, struct selector_query *query);
/* The child whose START or ASK has that token. */
const struct sup_child *sup_starting(const struct sup *s, uint64_t token);

#endif
