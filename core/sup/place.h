/* place.h - a child's start: the node it runs on, its turn there, the answer.
 * place_launch -> place_select [-> ASK -> place_selected] -> START -> place_started or place_failed. A restart where the
 * child ran skips the selector. */
#ifndef SUP_PLACE_H
#define SUP_PLACE_H

#include "sup/state.h"

enum place_how {
    PLACE_SAME_NODE,
    PLACE_SELECT,
    PLACE_ELSEWHERE, /* selects among the nodes that have not declined the child yet */
};
void place_launch(struct sup *s, struct sup_child *c, enum place_how how);
/* Breaks a start off. False: it is over. True: START was out, and its answer is still to come. */
bool place_break_off(struct sup *s, struct sup_child *c);
/* The same without waiting for the answer. */
void place_abandon(struct sup *s, struct sup_child *c);
/* Children that wait for their turn on a lost node select another one. */
void place_release_throttled(struct sup *s, struct sup_node *n);

/* The nodes as this child's selector sees them. Valid until the next event. */
struct selector_query place_query(const struct sup *s, const struct sup_child *c,
                                  const struct declines *declines);
/* selector_check_answer for the node whose id has this hash. */
int place_check_node(const struct selector_query *q, uint64_t hash, size_t *at, const char **cause);
/* The failure of a selection without a node. The cause is `term`, or else `text`. Valid like an action. */
const struct sup_failure *place_no_node(struct sup *s, const struct sup_child *c,
                                        const struct selector_query *q, int code, const char *text,
                                        const uint8_t *term, size_t len);

/* Each returns the result of the start, if that is decided now. */

/* Chooses a node for the one that has waited longest. */
struct start_result place_select(struct sup *s);
struct start_result place_selected(struct sup *s, uint64_t token, const char *node_id, const uint8_t *failure,
                                   size_t failure_len);
struct start_result place_started(struct sup *s, uint64_t token, const struct sup_started *started);
struct start_result place_failed(struct sup *s, uint64_t token, const struct sup_failure *failure);
/* A START or ASK that is not answered in time. */
struct start_result place_overdue(struct sup *s, struct sup_child *c);
/* The node is lost on which the child was starting. */
struct start_result place_lost(struct sup *s, struct sup_child *c);
/* The unwanted process of a start that came too late is gone. */
struct start_result place_late_gone(struct sup *s, struct sup_child *c);

#endif
