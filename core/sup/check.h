/* check.h - the invariants of a supervisor's machine.
 * Owns:    nothing. */
#ifndef SUP_CHECK_H
#define SUP_CHECK_H

#include "sup/state.h"

/* Returns the first invariant that does not hold, or NULL. To be called when all actions have been taken.
 * A call costs O(1) on average: it visits every child only as often as CHECK_CHILDREN_PER_STEP allows, so a
 * supervisor with no more children than that is checked completely each time. */
#define CHECK_CHILDREN_PER_STEP 32u
const char *sup_check(struct sup *s);

#endif
