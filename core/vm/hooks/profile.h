/* profile.h - samples the Lua code of a host's workers, for `dozor profile`.
 * Owns:    one kernel timer for each vm, which counts the CPU time of the worker's thread. It runs only while
 *          the process that receives the samples is alive.
 * Threads: the owning worker.
 * Fails:   a worker for which the kernel refuses a timer is not sampled; core.profile counts such workers.
 *
 * The timer raises the signal of interrupt.h, whose handler sets a hook that takes one sample. To interrupt.c
 * that hook is a user's hook, so the watchdog takes precedence. */
#ifndef VM_HOOKS_PROFILE_H
#define VM_HOOKS_PROFILE_H

struct vm;

/* Call profile_open once the vm's signal is known, and profile_close before any part of the vm is freed. */
void profile_open(struct vm *vm);
void profile_close(struct vm *vm);
/* Handles the timer's signal, which stands for this many periods. Async-signal-safe. */
void profile_on_signal(struct vm *vm, unsigned periods);

#endif
