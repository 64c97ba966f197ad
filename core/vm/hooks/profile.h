/* profile.h - samples the Lua code and the C callbacks of a host's workers, for `dozor profile`.
 * Owns:    one kernel timer for each thread of the scheduler, which counts its CPU time. It runs only while
 *          the process that receives the samples is alive.
 * Threads: the timer's own thread.
 * Fails:   a thread for which the kernel refuses a timer is not sampled; core.profile counts such threads.
 *
 * The timer raises the signal of interrupt.h, whose handler sets a hook that takes one sample. To interrupt.c
 * that hook is a user's hook, so the watchdog takes precedence. No hook runs during a C callback, so there
 * the handler only counts the periods, and one sample is sent after the callback. */
#ifndef VM_HOOKS_PROFILE_H
#define VM_HOOKS_PROFILE_H

struct carrier;
struct proc;
struct vm;
struct vm_shared;

/* Call it on the carrier's thread, once its signal is known. The timer is deleted with the carrier. */
void profile_open(struct carrier *c, struct vm_shared *shared);
/* Handles the timer's signal, which accounts for `periods` sampling periods. `vm` belongs to the worker that
 * the thread is running, and may be NULL. Async-signal-safe. */
void profile_on_signal(const struct carrier *c, struct vm *vm, unsigned periods);
/* Sends the periods that have been counted during a C callback of p, as the frame "[C] name". */
void profile_send_c_sample(struct vm *vm, const struct proc *p, const char *name);

#endif
