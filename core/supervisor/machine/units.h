/* units.h - handles the requests sent to a *share*, which runs the units of a cluster-wide
 * (shared) supervisor on one node. The keys `is_local_supervisor` and `local_supervisors`, which appear in
 * replies and in JSON, refer to shares.
 * Owns:    the request in progress for each child, and the requests that are queued behind it.
 *
 * A *unit* is a child, or a supervision tree, that fails over as a whole. The *coordinator*
 * (lua/dozor/coordinator) is the process that holds the node's lease. The coordinator claims a unit in the
 * store, then asks the share to start the unit. A share differs from other supervisors:
 *  - It starts children only on request, and only on its own node.
 *  - No operation blocks the request queue. A request waits only for earlier requests for the same child.
 *  - It removes a child that has ended from its list. It never uses the store, and reports restarts and
 *    exits to the coordinator (SUP_UNIT).
 *  - It keeps running even when its restart intensity is exceeded. */
#ifndef SUPERVISOR_MACHINE_UNITS_H
#define SUPERVISOR_MACHINE_UNITS_H

#include "supervisor/machine/state.h"

/* If the requested child is busy, adds the entry to the child's waiting list and returns true. */
bool units_defer(struct sup *s, struct sup_entry *e);
/* The term is a child spec, a list of args, or { ensure = id, with =, token =, from_node =, cause =, by_hand =,
 * grant = }. Only the child's first process gets the string `grant`. { ensure = id, next_with = } only
 * replaces the args of an existing child. */
void units_handle_start(struct sup *s, const struct sup_entry *e);
void units_handle_terminate(struct sup *s, const struct sup_entry *e);
void units_handle_restart(struct sup *s, const struct sup_entry *e);
void units_handle_give_up(struct sup *s, const struct sup_entry *e);
/* Handles the result of a start. Also called with OUTCOME_ABORTED when a child that was asked to stop has
 * exited. */
void units_outcome(struct sup *s, struct sup_child *c, enum sup_outcome outcome,
                   const struct sup_failure *failure);
/* Removes a child that has finished while a restart was stopping it, and replies nil to that request. */
void units_finish(struct sup *s, struct sup_child *c);

#endif
