/* sim_spec.h - generates random specs for supervisors and children.
 * Owns:    nothing. */
#ifndef TESTS_SIM_SPEC_H
#define TESTS_SIM_SPEC_H

#include "sim.h"
#include "term/build.h"

#define SIM_ROOT_NAMES    4u
#define SIM_CHILD_IDS     6u
#define SIM_SMALL_MAILBOX 4u /* the largest of the mailbox limits that are intended to be reached */

/* Builds a random supervisor spec. `name` may be NULL. */
void sim_spec_supervisor(struct sim *sim, struct build *b, const char *name, unsigned depth);
/* Builds a random child spec with this id. */
void sim_spec_child(struct sim *sim, struct build *b, const char *id, unsigned depth);

#endif
