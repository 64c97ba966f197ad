/* profile.h - samples the Lua code and the C callbacks of a host's workers, for `dozor profile`.
 * Owns:    one kernel timer for each thread of the scheduler. The timer counts that thread's CPU time, and
 *          runs only while the process that receives the samples is alive.
 * Threads: each function below runs on the thread that is being sampled.
 * Fails:   if the kernel refuses to create a timer, that thread is not sampled. core.profile returns the
 *          number of unsampled threads.
 *
 * The timer raises the signal that interrupt.h describes, and the signal handler sets a Lua hook that takes
 * one sample. interrupt.c treats the sampling hook like a user's debug hook, so the watchdog's hook takes
 * precedence. No hook can run during a C callback. During a callback, the signal handler therefore only
 * counts the timer's periods, and one sample for all those periods is sent after the callback. */
#ifndef VM_HOOKS_PROFILE_H
#define VM_HOOKS_PROFILE_H

struct carrier;
struct proc;
struct vm;
struct vm_shared;

/* Creates the timer of the carrier `c`, which is an OS thread of the scheduler (sched/carrier.h). Call this
 * function on the carrier's thread, after `c->signal` has been set. The timer is deleted with the carrier. */
void profile_open(struct carrier *c, struct vm_shared *shared);
/* Handles the timer's signal, which accounts for `periods` sampling periods. `vm` belongs to the worker that
 * the thread is running, and may be NULL. Async-signal-safe. */
void profile_on_signal(const struct carrier *c, struct vm *vm, unsigned periods);
/* Sends one sample for the periods that were counted during a C callback of `p`. The sample's stack has one
 * frame, "[C] <name>". */
void profile_send_c_sample(struct vm *vm, const struct proc *p, const char *name);

#endif
