/* place.h - starts a child: selects its node, throttles the starts on that node, and handles the result.
 * place_launch -> place_select [-> ASK -> place_selected] -> START -> place_started or place_failed.
 * A restart on the child's previous node skips the selector. */
#ifndef SUP_PLACE_H
#define SUP_PLACE_H

#include "sup/state.h"

enum place_how {
    PLACE_SAME_NODE,
    PLACE_SELECT,
    PLACE_ELSEWHERE, /* selects among the nodes that have not declined the child yet */
};
void place_launch(struct sup *s, struct sup_child *c, enum place_how how);
/* Aborts a start. Returns false if the abort is complete, true if a START is still awaiting its result. */
bool place_break_off(struct sup *s, struct sup_child *c);
/* Like place_break_off, but does not wait for the result. */
void place_abandon(struct sup *s, struct sup_child *c);
/* Selects another node for each child that is throttled on the lost node `n`. */
void place_release_throttled(struct sup *s, struct sup_node *n);

/* The nodes as this child's selector sees them. Valid until the next event. */
struct selector_query place_query(const struct sup *s, const struct sup_child *c,
                                  const struct declines *declines);
/* selector_check_answer for the node whose id has this hash. */
int place_check_node(const struct selector_query *q, uint64_t hash, size_t *at, const char **cause);
/* Builds the failure for a selection that found no node. The cause is `term`, or `text` if `term` is NULL.
 * The result has the lifetime of an action. */
const struct sup_failure *place_no_node(struct sup *s, const struct sup_child *c,
                                        const struct selector_query *q, int code, const char *text,
                                        const uint8_t *term, size_t len);

/* Each function below returns the result of the start, if the call decides it. */

/* Chooses a node for the child that has waited longest. */
struct start_result place_select(struct sup *s);
struct start_result place_selected(struct sup *s, uint64_t token, const char *node_id, const uint8_t *failure,
                                   size_t failure_len);
struct start_result place_started(struct sup *s, uint64_t token, const struct sup_started *started);
struct start_result place_failed(struct sup *s, uint64_t token, const struct sup_failure *failure);
/* Handles a START or ASK that has timed out. */
struct start_result place_overdue(struct sup *s, struct sup_child *c);
/* Handles the loss of the node on which the child was starting. */
struct start_result place_lost(struct sup *s, struct sup_child *c);
/* Handles the exit of the unwanted process of a start that completed too late. */
struct start_result place_late_gone(struct sup *s, struct sup_child *c);

#endif
