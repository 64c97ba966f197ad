/* sim_dump.h - prints the state of every supervisor, to help diagnose a failure.
 * Owns:    nothing. */
#ifndef TESTS_SIM_DUMP_H
#define TESTS_SIM_DUMP_H

#include "sim.h"

void sim_dump(struct sim *sim);

#endif
