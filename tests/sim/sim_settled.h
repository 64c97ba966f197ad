/* sim_settled.h - checks, once the cluster has settled, that the supervisors' reports match the running
 * processes.
 * Owns:    nothing.
 * Threads: one. */
#ifndef TESTS_SIM_SETTLED_H
#define TESTS_SIM_SETTLED_H

struct sim;
struct sim_life;

/* Checks that every child that should run has exactly one instance, that nothing else is running, and that
 * the statistics are consistent. */
void sim_settled_check(struct sim *sim);
/* Call after every supervisor has been stopped. Checks that the host's only remaining processes, names and
 * timers belong to its clients. */
void sim_settled_check_empty(struct sim_life *l);

#endif
