/* check.h - checks the invariants of a supervisor's state machine. */
#ifndef SUPERVISOR_MACHINE_CHECK_H
#define SUPERVISOR_MACHINE_CHECK_H

#include "supervisor/machine/state.h"

/* Returns the first violated invariant, or NULL. Call this only when the action queue is empty. The amortized
 * cost is O(1), because on average a call checks at most CHECK_CHILDREN_PER_STEP children. If the number of
 * children is within this limit, every call checks every child. */
#define CHECK_CHILDREN_PER_STEP 32u
const char *sup_check(struct sup *s);

#endif
