/* restart.h - what follows the end of a child: its restart, a group restart, retries, waiting for a node.
 * Owns:    the operations RESTART (children start again) and RESTART_GROUP (a group stops, then starts).
 *
 * A child that cannot be started keeps a group restart from finishing. It waits for its next attempt, those behind it stay
 * IS_IN_GROUP, and the supervisor is free meanwhile. That attempt begins a new group restart, which takes them along. */
#ifndef SUP_RESTART_H
#define SUP_RESTART_H

#include "sup/state.h"

void restart_handle_exit(struct sup *s, struct sup_child *c, unsigned how);
/* Counts a restart of the child. If it exceeds a limit of its own, *delay_ms is raised to its pause. False:
 * the supervisor's limit is exceeded, and it gives up. */
bool restart_count(struct sup *s, struct sup_child *c, const struct sup_blob *cause, uint64_t *delay_ms);
/* Applies the strategy to an idle child whose restart has been counted. */
void restart_after(struct sup *s, struct sup_child *c, uint64_t delay_ms);
void restart_handle_retry(struct sup *s, const char *id);
void restart_handle_node_up(struct sup *s);
void restart_group(struct sup *s, struct sup_child *from, uint64_t delay_ms);
/* Starts the children that are IS_IN_GROUP, from `cursor` on; under one_for_all all of them. */
void restart_resume_group(struct sup *s, struct sup_child *cursor);
void restart_stopped(struct sup *s, struct sup_child *c);
void restart_group_outcome(struct sup *s, struct sup_child *c, enum sup_outcome outcome,
                           const struct sup_failure *failure);
/* Starts what the caller put into op.todo. */
void restart_begin(struct sup *s, bool serial);
void restart_child_outcome(struct sup *s, struct sup_child *c, enum sup_outcome outcome,
                           const struct sup_failure *failure);

/* Makes a child without a process pending. It is placed again with backoff, and when a node comes up. */
void restart_wait_for_node(struct sup *s, struct sup_child *c, const struct sup_failure *failure);

#endif
