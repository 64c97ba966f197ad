/* target.h - finds the node for restart_child before the child is stopped.
 * Owns:    op.target, its timer, and the set of nodes that have declined.
 *
 * target_begin [-> ASK -> target_selected] [-> PROBE -> target_probed].
 * A running child moves only to a node that confirms that it has the behaviour. Otherwise the selector
 * chooses again, excluding that node. */
#ifndef SUP_TARGET_H
#define SUP_TARGET_H

#include "sup/state.h"

/* Each function returns OUTCOME_UP when op.target.found is set, OUTCOME_NO_NODE when there is no node, or a
 * result whose `child` is NULL while an ASK or PROBE is outstanding. */
struct start_result target_begin(struct sup *s);
struct start_result target_selected(struct sup *s, const char *node_id, const uint8_t *failure,
                                    size_t failure_len);
/* `failure` is NULL if the node can start the child. */
struct start_result target_probed(struct sup *s, const struct sup_failure *failure);
struct start_result target_overdue(struct sup *s);

/* Cancels the outstanding ASK or PROBE, if there is one. */
void target_cancel(struct sup *s);

#endif
