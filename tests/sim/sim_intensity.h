/* sim_intensity.h - checks that no supervisor restarts children more often than its intensity allows. The
 * check observes the supervisor from outside, by counting the crashes of local children that were followed by
 * a restart.
 * Owns:    the times of those crashes, for each supervisor.
 * Threads: one.
 * Only one_for_one and simple_one_for_one supervisors are checked, because with these strategies every such
 * crash counts as one restart. */
#ifndef TESTS_SIM_INTENSITY_H
#define TESTS_SIM_INTENSITY_H

#include "sim_check.h"

struct sim_intensity {
    struct sim *sim;
    struct list supervisors;
};

void sim_intensity_init(struct sim_intensity *in, struct sim *sim);
void sim_intensity_fini(struct sim_intensity *in);
/* Records that a child has just crashed on its own. */
void sim_intensity_crashed(struct sim_intensity *in, struct sim_kid_record *kid);
/* Records that a child has been restarted. `before` is the child's previous process, which has exited. */
void sim_intensity_restarted(struct sim_intensity *in, const struct sim_kid_record *before);

#endif
