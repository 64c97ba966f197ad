/* check.h - checks the invariants of a supervisor's state machine.
 * Owns:    nothing. */
#ifndef SUP_CHECK_H
#define SUP_CHECK_H

#include "sup/state.h"

/* Returns the first violated invariant, or NULL. Call it only after all actions have been taken. A call costs
 * amortized O(1), because it visits CHECK_CHILDREN_PER_STEP children on average at most. A supervisor with no
 * more children than that is checked completely on every call. */
#define CHECK_CHILDREN_PER_STEP 32u
const char *sup_check(struct sup *s);

#endif
