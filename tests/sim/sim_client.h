/* sim_client.h - simulated clients. These unsupervised processes call, cast, monitor, and start and stop
 * supervisors and children. Each client performs one randomly chosen operation at a time.
 * Owns:    the clients' monitors, until they fire.
 * Threads: a process belongs to the thread that created it. */
#ifndef TESTS_SIM_CLIENT_H
#define TESTS_SIM_CLIENT_H

#include "sim_life.h"

struct sim_client;

void sim_client_new(struct sim_life *l, struct thread *t);
/* Checks, after the faults have ended, that every request has been answered and that every monitor of an
 * exited process has fired. */
void sim_client_check_settled(struct sim_life *l);

#endif
