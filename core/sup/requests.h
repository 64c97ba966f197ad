/* requests.h - start_child, terminate_child, stop_child and restart_child in their turn.
 * Owns:    the operations of these names; each ends with exactly one reply. */
#ifndef SUP_REQUESTS_H
#define SUP_REQUESTS_H

#include "sup/state.h"

void requests_handle_start(struct sup *s, struct sup_entry *e);
/* True when the entry restores a kept child, and may do so beside those that are starting. Such requests are answered
 * when the start begins. */
bool requests_joins_restore(const struct sup *s, const struct sup_entry *e);
void requests_handle_terminate(struct sup *s, struct sup_entry *e);
void requests_handle_restart(struct sup *s, struct sup_entry *e);
void requests_outcome(struct sup *s, struct sup_child *c, enum sup_outcome outcome,
                      const struct sup_failure *failure);
void requests_stopped(struct sup *s, struct sup_child *c);

#endif
