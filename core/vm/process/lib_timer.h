/* lib_timer.h - messages that are sent later (dozor.send_after and dozor.send_interval).
 * Owns:    the timers. A timer belongs to the worker on which it was started. If that worker is lost, the
 *          system thread fires the timers whose destination is not one of the worker's processes.
 * Threads: the thread of the Lua state, except for vm_inherit_timers and vm_free_inherited_timers.
 * Fails:   raises a Lua error when out of memory. */
#ifndef VM_PROCESS_LIB_TIMER_H
#define VM_PROCESS_LIB_TIMER_H

struct output;
struct thread;
struct vm;
struct vm_shared;

/* If a durable process sets a timer while handling a message, the timer does not start until the state change
 * is saved. timers_start_held starts these timers, and timers_forget discards them. */
void timers_start_held(struct vm *vm, struct output *output);
void timers_forget(struct vm *vm, struct output *output);
void lib_timer_free(struct vm *vm);
/* Moves the timers of a lost worker to the system thread. Call this function before the worker's processes
 * are ended. Call both functions on the system thread. */
void vm_inherit_timers(struct vm *lost, struct thread *system);
void vm_free_inherited_timers(struct vm_shared *shared, struct thread *system);

#endif
