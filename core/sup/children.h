/* children.h - the records of children, and the indexes that find them without walking the list.
 * Owns:    each record from children_add until every action is taken after children_remove.
 * Fails:   children_add returns NULL; the small tables by token and node abort when memory runs out. */
#ifndef SUP_CHILDREN_H
#define SUP_CHILDREN_H

#include "sup/state.h"

/* NULL when out of memory. The record is in the order and in by_id. */
struct sup_child *children_add(struct sup *s, const char *id, const struct child_spec *spec);
/* Removes the record. The child has no process, and no start under way. */
void children_remove(struct sup *s, struct sup_child *c);
/* Puts the requests that waited for this child of a part back into the queue. */
void children_requeue(struct sup *s, struct sup_child *c);
/* Resets the child's own restart limit. */
void children_forget_limit(struct sup_child *c);
void children_free(struct sup_child *c);
struct sup_child *children_find(const struct sup *s, const char *id, size_t len);
struct sup_child *children_first(const struct sup *s);
struct sup_child *children_last(const struct sup *s);
struct sup_child *children_next(const struct sup *s, const struct sup_child *c);
struct sup_child *children_before(const struct sup *s, const struct sup_child *c);
struct sup_child *children_by_pid(const struct sup *s, struct pid pid);
/* A node where children run; *it starts at 0; NULL at the end. */
const struct sup_node *children_next_node(const struct sup *s, uint32_t *it);
/* As OTP counts: under simple_one_for_one the template is the one spec. */
static inline uint32_t children_specs(const struct sup *s)
{
    return s->spec->strategy == SIMPLE_ONE_FOR_ONE ? 1 : s->child_count;
}
const char *child_status_name(enum sup_status status);
static inline bool child_has_process(const struct sup_child *c)
{
    return c->phase >= IS_RUNNING;
}
static inline struct pid child_pid(const struct sup_child *c)
{
    return child_has_process(c) ? c->by_pid.pid : PID_NONE;
}
/* When it last started, in ms since 1970; 0: never. */
static inline uint64_t child_started_at(const struct sup *s, const struct sup_child *c)
{
    return c->ever_started ? s->born_wall_ms + (c->started_ms - s->born_ms) : 0;
}
/* When a delayed restart or the next try is due, on the monotonic clock; 0: none is. */
static inline uint64_t child_retry_ms(const struct sup_child *c)
{
    bool waits = c->phase == IS_DELAYED || c->phase == IS_UNPLACED;
    return waits && heap_holds(&c->timer) ? c->timer.key : 0;
}
static inline bool child_is_starting(const struct sup_child *c)
{
    return c->phase >= IS_SELECTING && c->phase <= IS_CANCELLED;
}
/* The number of the child's next process, from 0 on. */
static inline uint32_t child_attempt(const struct sup_child *c)
{
    return c->ever_started ? c->restart_count + 1 : 0;
}
/* Another attempt to start it is planned. */
static inline bool child_will_restart(const struct sup_child *c)
{
    return c->phase == IS_DELAYED || c->phase == IS_RETRYING;
}
void children_set_phase(struct sup *s, struct sup_child *c, enum child_phase phase);
void children_set_status(struct sup *s, struct sup_child *c, enum sup_status status);
/* Notes the child's new process in the indexes and counters. */
void children_attach(struct sup *s, struct sup_child *c, const struct sup_started *started);
/* Notes that the process is gone, and keeps the reason. `next`: IS_ENDED or IS_IDLE. */
void children_detach(struct sup *s, struct sup_child *c, enum child_phase next, const uint8_t *reason,
                     size_t len);
/* Cancels what is planned for a child without a process: the handling of its end, its timer, its next try. */
void children_forget_plans(struct sup *s, struct sup_child *c);
struct sup_node *children_node(struct sup *s, uint32_t node); /* made if missing */
void children_release_node(struct sup *s, struct sup_node *n);
/* Sorts a list linked through `group` by start order. */
void children_sort(struct list *group);

/* Sends the child's process a STOP, and starts its shutdown_timeout. */
void children_stop(struct sup *s, struct sup_child *c);
/* The same for an operation, which goes on when the process is gone. False: the child has none. */
bool children_stop_for_op(struct sup *s, struct sup_child *c);
/* Kills a process that has not ended within that time. */
void children_kill(struct sup *s, struct sup_child *c);
/* Ends a terminate_child or stop_child: the record is removed or held, and the requester gets its reply. */
void children_end_terminate(struct sup *s, struct sup_child *c);

#endif
