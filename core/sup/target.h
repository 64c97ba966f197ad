/* target.h - finds the node for restart_child while the child is still untouched.
 * Owns:    op.target, its timer, and the nodes that have declined.
 *
 * target_begin [-> ASK -> target_selected] [-> PROBE -> target_probed]. A running child moves only to a node that
 * says it has the behaviour; otherwise the selector chooses again without that node. */
#ifndef SUP_TARGET_H
#define SUP_TARGET_H

#include "sup/state.h"

/* Each returns OUTCOME_UP when op.target.found is set, OUTCOME_NO_NODE, or no child while an answer is missing. */
struct start_result target_begin(struct sup *s);
struct start_result target_selected(struct sup *s, const char *node_id, const uint8_t *failure,
                                    size_t failure_len);
/* `failure`: NULL if the node could start the child. */
struct start_result target_probed(struct sup *s, const struct sup_failure *failure);
struct start_result target_overdue(struct sup *s);

/* Gives up the ASK or PROBE that is out, if there is one. */
void target_cancel(struct sup *s);

#endif
