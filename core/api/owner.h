/* owner.h - C behaviours that are durable or run as units. Such a process is a Lua process: its behaviour,
 * lua/dozor/failover/native.lua, calls the C callbacks through these functions. Records, request ids, alarms,
 * the lease and sleep therefore work as they do for Lua owners.
 * Owns:    the instance of each such process, until the process exits.
 * Threads: the worker of the process.
 * Fails:   as struct vm_shared describes. */
#ifndef API_OWNER_H
#define API_OWNER_H

#include "api/api.h"

/* The describe_native and run_native callbacks of struct vm_shared. */
bool owner_describe(void *host, const char *name, size_t len, struct vm_native *out);
int owner_run(void *host, struct thread *t, struct proc *p, const struct vm_native_call *call);
/* Stops the timers of the owners on a worker that is lost. */
void owner_worker_lost(struct thread *t);

#endif
