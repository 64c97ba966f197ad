/* sim_ports.h - the ports of a simulated host, modelled on those in core/host/host.c. */
#ifndef TESTS_SIM_PORTS_H
#define TESTS_SIM_PORTS_H

#include "sim_life.h"

void sim_ports_fill_rt(struct sim_life *l);
void sim_ports_fill_cluster(struct sim_life *l, struct cluster_callbacks *callbacks);
/* Starts the processes that every host has: the service on the system thread, and a system process that
 * receives the events. */
void sim_services_start(struct sim_life *l, struct thread *t);

#endif
