/* machine.h - one supervisor as a state machine: events and the time go in, actions come out.
 * Owns:    its spec, the records of its children, the events that wait, the actions not taken yet.
 * Threads: one at a time; no I/O, no clock, no Lua.
 * Fails:   no call fails: an error becomes an action (a reply with an error, or an exit).
 *
 * The driver calls event functions, and takes every action with sup_next_action until that returns NULL. An event may
 * come while actions wait: what it leads to stands behind them. `now_ms` is monotonic.
 *
 * What the driver promises:
 *  - Each START is answered by one sup_started or sup_start_failed, even after a CANCEL, or by the loss of its node.
 *    That answer comes once it is certain whether there is a process; if there is one, the machine stops it.
 *  - Each STOP is answered by sup_exited of that process, or by the loss of its node.
 *  - sup_started of a process comes before its sup_exited.
 *  - sup_node_lost and sup_worker_lost stand for the exits of all processes there.
 *  - A START on a node that is lost, draining or does not answer is a start_failed with `refused`.
 *  - After EXIT it takes the replies that follow, then deletes the machine. The supervisor's names are free by
 *    then. */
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
    uint64_t seed;    /* of jitter and random placement */
    uint64_t now_ms;  /* monotonic */
    uint64_t wall_ms; /* since 1970 at now_ms, for started_at */
    /* The counter for tokens; NULL: the machine has its own. The driver gives the host's counter of refs,
     * so that a token is the ref of its request. */
    _Atomic uint64_t *tokens;
    struct sup_nodes *nodes;
};

/* Takes the spec. Nothing happens before sup_start. */
void sup_new(struct sup **out, struct sup_spec **spec, const struct sup_options *options);
void sup_delete(struct sup *s);

/* --- events: the supervisor itself --- */

/* Starts the static children. READY follows, or EXIT with `start_failed`. */
void sup_start(struct sup *s, uint64_t now_ms);
/* An exit signal ends the supervisor like sup_stop, but nobody waits for that. */
void sup_exit_signal(struct sup *s, uint64_t now_ms, const uint8_t *reason, size_t len);
/* The supervisor was killed. It ends without waiting for its children, whom the end of their parent ends. */
void sup_abandon(struct sup *s, uint64_t now_ms, const uint8_t *reason, size_t len);
/* The deadline of the last TIMER has come. */
void sup_tick(struct sup *s, uint64_t now_ms);

/* --- events: requests; each is answered by exactly one REPLY to `requester`, now or later --- */

/* `term`: a child spec, or the list of args under simple_one_for_one; or what ensure_child sends: see requests.c. It has
 * passed term_check. */
void sup_start_child(struct sup *s, uint64_t now_ms, uint64_t requester, const uint8_t *term, size_t len);
/* Stops it and removes its record; with `hold` the record stays, `stopped`, until restart_child starts it: no restart of its
 * siblings does. */
void sup_end_child(struct sup *s, uint64_t now_ms, uint64_t requester, const char *id, size_t id_len,
                   bool hold);
/* Stops it with this reason, one term, and removes its record. */
void sup_end_child_with(struct sup *s, uint64_t now_ms, uint64_t requester, const char *id, size_t id_len,
                        const uint8_t *reason, size_t len);
/* Finds a node, then stops the child and starts it there. Without a node the child is not touched. `node` (may be
 * NULL) takes the place of the selector. */
void sup_restart_child(struct sup *s, uint64_t now_ms, uint64_t requester, const char *id, size_t id_len,
                       const char *node, size_t node_len);
/* Only the first step of that: the reply says whether there is a node. */
void sup_check_restart(struct sup *s, uint64_t now_ms, uint64_t requester, const char *id, size_t id_len);
void sup_stop(struct sup *s, uint64_t now_ms, uint64_t requester, const uint8_t *reason, size_t len);

/* --- events: placement and starts, named by the token of the action --- */

/* Notes the process to notify if the START or ASK of that token is cancelled. */
void sup_sent(struct sup *s, uint64_t token, struct pid starter);
/* Answer to ASK: the node id the function gave (NULL: nil); or, when it raised or does not exist, node_id NULL and
 * `failure` the cause as one term. */
void sup_selected(struct sup *s, uint64_t now_ms, uint64_t token, const char *node_id, const uint8_t *failure,
                  size_t failure_len);
/* Answer to PROBE. `failure`: NULL if the node could start the child. */
void sup_probed(struct sup *s, uint64_t now_ms, uint64_t token, const struct sup_failure *failure);
/* The child, or one below it, saves its state on the node where it is starting or running. No other node fits it
 * from now on. */
void sup_pin_child(struct sup *s, const char *id, size_t len);
/* The child that is starting turned out to be a supervisor. It has all the time it needs, unless its spec
 * says how long. */
void sup_starts_tree(struct sup *s, uint64_t now_ms, const char *id, size_t len);
void sup_started(struct sup *s, uint64_t now_ms, uint64_t token, const struct sup_started *started);

void sup_start_failed(struct sup *s, uint64_t now_ms, uint64_t token, const struct sup_failure *failure);

/* --- events: ends --- */

/* A pid that belongs to no child any more is ignored. `how`: enum sup_how. */
void sup_exited(struct sup *s, uint64_t now_ms, struct pid pid, const uint8_t *reason, size_t len,
                unsigned how);
/* `node` is the index children were placed on. */
void sup_node_lost(struct sup *s, uint64_t now_ms, uint32_t node);
/* Some node came up (or stopped draining): children without a node are tried again. */
void sup_node_up(struct sup *s, uint64_t now_ms);
/* A worker is lost, with those of this supervisor's children that lived there; `running` is the one whose
 * turn it was, NULL if none of them. */
void sup_worker_lost(struct sup *s, uint64_t now_ms, const struct pid *pids, size_t count,
                     const struct pid *running, const uint8_t *reason, size_t len);

/* The next action to perform, or NULL. */
const struct sup_action *sup_next_action(struct sup *s);

enum sup_wait { WAITS_FOR_NOTHING, WAITS_FOR_SELECTOR, WAITS_FOR_PROBE, WAITS_FOR_START };
enum sup_wait sup_waits_for(const struct sup *s, uint64_t token);
/* The nodes for the selector function of an ASK. False: it has been cancelled. */
bool sup_ask_query(const struct sup *s, uint64_t token, struct selector_query *query);
/* The child whose START or ASK has that token. */
const struct sup_child *sup_starting(const struct sup *s, uint64_t token);

#endif
