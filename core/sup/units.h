/* units.h - the requests of a part: a supervisor that runs one node's share of a shared supervisor.
 * Owns:    each child's job, and the requests that wait for it.
 *
 * Its keeper (lua/dozor/failover) claims a unit in the store, then asks the part to start it. A part differs from
 * other supervisors in these ways:
 *  - It starts no child by itself, and starts every child on its own node.
 *  - It has no operation under way. A request waits only for earlier requests for the same child.
 *  - It keeps no record of a child that has ended, and reports restarts and ends to the keeper (SUP_UNIT).
 *  - It outlives an exceeded intensity. */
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
/* The result of a start, or OUTCOME_BROKEN for a child that was told to end and has. */
void units_outcome(struct sup *s, struct sup_child *c, enum sup_outcome outcome,
                   const struct sup_failure *failure);

#endif
