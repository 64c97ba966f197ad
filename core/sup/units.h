/* units.h - the requests of a part: a supervisor that runs one node's share of a shared supervisor.
 * Owns:    each child's job, and the requests that wait for that job.
 *
 * The part's keeper (lua/dozor/failover) claims a unit in the store, then asks the part to start the unit. A
 * part differs from other supervisors in these ways:
 *  - It starts no child on its own initiative, and it starts every child on the local node.
 *  - No operation blocks its queue. A request waits only for earlier requests for the same child.
 *  - It removes the record of a child that has ended, and reports restarts and exits to the keeper
 *    (SUP_UNIT).
 *  - It keeps running when its restart intensity is exceeded. */
#ifndef SUP_UNITS_H
#define SUP_UNITS_H

#include "sup/state.h"

/* If the request is for a child that is busy, moves the entry to that child's list and returns true. */
bool units_defer(struct sup *s, struct sup_entry *e);
/* The term is a child spec, a list of args, or { ensure = id, with =, token =, from_node =, cause = }. */
void units_handle_start(struct sup *s, const struct sup_entry *e);
void units_handle_terminate(struct sup *s, const struct sup_entry *e);
void units_handle_restart(struct sup *s, const struct sup_entry *e);
void units_handle_give_up(struct sup *s, const struct sup_entry *e);
/* Handles the result of a start, or OUTCOME_BROKEN when a child that was asked to stop has exited. */
void units_outcome(struct sup *s, struct sup_child *c, enum sup_outcome outcome,
                   const struct sup_failure *failure);

#endif
