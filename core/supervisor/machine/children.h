/* children.h - the records of a supervisor's children, and the indexes for looking them up.
 * Owns:    each child record, from children_add until the record has been removed and the action queue is
 *          empty.
 * Fails:   children_add returns NULL when out of memory. Running out of memory for the small token and node
 *          indexes aborts the program. */
#ifndef SUPERVISOR_MACHINE_CHILDREN_H
#define SUPERVISOR_MACHINE_CHILDREN_H

#include "supervisor/machine/state.h"

/* Creates a child record, appends it to the start order and indexes it by id. Returns NULL when out of
 * memory. */
struct sup_child *children_add(struct sup *s, const char *id, const struct child_spec *spec);
/* Removes the record. The child must have no process and no start in progress. */
void children_remove(struct sup *s, struct sup_child *c);
/* Moves the requests that were waiting for this child back to the supervisor's queue. Only shares
 * have such requests (see units.h). */
void children_requeue(struct sup *s, struct sup_child *c);
/* Resets the child's own restart limit. */
void children_forget_limit(struct sup_child *c);
void children_free(struct sup_child *c);
struct sup_child *children_find(const struct sup *s, const char *id, size_t len);
struct sup_child *children_first(const struct sup *s);
struct sup_child *children_last(const struct sup *s);
struct sup_child *children_next(const struct sup *s, const struct sup_child *c);
struct sup_child *children_before(const struct sup *s, const struct sup_child *c);
/* Returns the child that has `index` children before it, which must exist. It continues from its previous result,
 * so that listing all children page by page takes linear time. */
struct sup_child *children_at(struct sup *s, uint32_t index);
struct sup_child *children_by_pid(const struct sup *s, struct pid pid);
/* Iterates over the nodes on which children run. Set *it to 0 first. Returns NULL at the end. */
const struct sup_node *children_next_node(const struct sup *s, uint32_t *it);
/* The number of child specs. As in OTP, simple_one_for_one has exactly one: the template. */
static inline uint32_t children_specs(const struct sup *s)
{
    return s->spec->strategy == SIMPLE_ONE_FOR_ONE ? 1 : s->child_count;
}
/* Returns the time that the child has to stop: 0 for brutal_kill, or TIME_INFINITY. */
uint64_t child_shutdown_ms(const struct sup_child *c);
const char *child_status_name(enum sup_status status);
static inline bool child_has_process(const struct sup_child *c)
{
    return c->phase >= IS_RUNNING;
}
static inline struct pid child_pid(const struct sup_child *c)
{
    return child_has_process(c) ? c->by_pid.pid : PID_NONE;
}
/* Returns the time of the child's last start in ms since 1970, or 0 if the child has never started. */
static inline uint64_t child_started_at(const struct sup *s, const struct sup_child *c)
{
    return c->ever_started ? s->born_wall_ms + (c->started_ms - s->born_ms) : 0;
}
/* Returns the monotonic time of the child's delayed restart or next placement attempt, or 0 if none is
 * scheduled. */
static inline uint64_t child_retry_ms(const struct sup_child *c)
{
    bool waits = c->phase == IS_DELAYED || c->phase == IS_UNPLACED;
    return waits && heap_holds(&c->timer) ? c->timer.key : 0;
}
static inline bool child_is_starting(const struct sup_child *c)
{
    return c->phase >= IS_SELECTING && c->phase <= IS_CANCELLED;
}
/* The attempt number of the child's next process, starting at 0. */
static inline uint32_t child_attempt(const struct sup_child *c)
{
    return c->ever_started ? c->restart_count + 1 : 0;
}
/* True if another attempt to start the child is scheduled. */
static inline bool child_will_restart(const struct sup_child *c)
{
    return c->phase == IS_DELAYED || c->phase == IS_RETRYING;
}
void children_set_spec(struct sup *s, struct sup_child *c, const struct child_spec *spec);
/* Makes the child the last in the start order. */
void children_move_last(struct sup *s, struct sup_child *c);
void children_set_phase(struct sup *s, struct sup_child *c, enum child_phase phase);
void children_set_status(struct sup *s, struct sup_child *c, enum sup_status status);
/* Records whether a pending child is waiting for a node with enough capacity. The flag is cleared when the
 * child stops being pending. */
void children_set_lacks_room(struct sup *s, struct sup_child *c, bool lacks_room);
/* Records the child's new process in the indexes and counters. */
void children_attach(struct sup *s, struct sup_child *c, const struct sup_started *started);
/* Records that the child's process has exited, and saves the reason. `next` is the child's new phase, either
 * IS_ENDED or IS_IDLE. */
void children_detach(struct sup *s, struct sup_child *c, enum child_phase next, const uint8_t *reason,
                     size_t len);
/* Cancels all scheduled work for a child that has no process. This work includes the pending exit handling,
 * the timer and the next start attempt. */
void children_forget_plans(struct sup *s, struct sup_child *c);
struct sup_node *children_node(struct sup *s, uint32_t node); /* creates the entry if it is missing */
/* Frees the node's entry if no child is running, starting or waiting to start on that node. */
void children_release_node(struct sup *s, struct sup_node *n);
/* Sorts a list of children into start order. The list must be linked through the `group` field. */
void children_sort(struct list *group);

/* Sends the child's process a STOP, and starts its shutdown_timeout_ms. */
void children_stop(struct sup *s, struct sup_child *c);
/* Like children_stop, but the current operation waits until the process has exited. Returns false if the
 * child has no process. */
bool children_stop_for_op(struct sup *s, struct sup_child *c);
/* Kills a process that has not exited within its shutdown_timeout_ms. */
void children_kill(struct sup *s, struct sup_child *c);
/* Completes a terminate_child or stop_child request, and replies to the requester. terminate_child removes
 * the child's record, whereas stop_child keeps it. */
void children_end_terminate(struct sup *s, struct sup_child *c);

#endif
