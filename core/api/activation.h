/* activation.h - C behaviours that are durable or are placed by a shared supervisor (activations). Each activation runs as a
 * Lua process whose behaviour, lua/dozor/durable/native.lua, calls the C callbacks through these functions.
 * Saved state, request ids, alarms, leases and idle sleep therefore work as they do for Lua behaviours.
 * Owns:    the instance of each such process, until the process exits.
 * Threads: the worker of the process.
 * Fails:   as documented in struct vm_shared. */
#ifndef API_ACTIVATION_H
#define API_ACTIVATION_H

#include "api/api.h"

/* The describe_native and run_native callbacks of struct vm_shared. */
bool activation_describe(void *host, const char *name, size_t len, struct vm_native *out);
int activation_run(void *host, struct thread *t, struct proc *p, const struct vm_native_call *call);
/* Cancels the timers and watches of all activation processes on a worker that has been lost. */
void activation_worker_lost(struct thread *t);

#endif
