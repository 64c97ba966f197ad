/* target.h - finds the node for restart_child before the child is stopped.
 * Owns:    op.target, its timer, and the set of nodes that have declined the child.
 *
 * target_begin [-> SELECT -> target_selected] [-> PROBE -> target_probed]. A running child is moved only
 * after the new node has confirmed that the child's behaviour is available there. If the node lacks the
 * behaviour, the selector chooses again from the remaining nodes. */
#ifndef SUPERVISOR_MACHINE_TARGET_H
#define SUPERVISOR_MACHINE_TARGET_H

#include "supervisor/machine/state.h"

/* Each function returns OUTCOME_UP if a node was found (see op.target.found), or OUTCOME_NO_NODE if no node
 * is available. While a SELECT or PROBE is outstanding, the result's `child` is NULL. */
struct start_result target_begin(struct sup *s);
struct start_result target_selected(struct sup *s, const char *node_id, const uint8_t *failure,
                                    size_t failure_len);
/* `failure` is NULL if the node can start the child. */
struct start_result target_probed(struct sup *s, const struct sup_failure *failure);
struct start_result target_overdue(struct sup *s);

/* Cancels the outstanding SELECT or PROBE, if there is one. */
void target_cancel(struct sup *s);

#endif
