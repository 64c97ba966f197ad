/* signal_stack.h - an alternate stack, on which a signal handler can run after a thread's stack overflows.
 * This module installs no handler.
 * Owns:    the stack's memory.
 * Threads: any; each function acts on the calling thread.
 * Fails:   without memory, the thread continues without an alternate stack. */
#ifndef BASE_SIGNAL_STACK_H
#define BASE_SIGNAL_STACK_H

struct signal_stack;

/* Gives the thread an alternate signal stack. Also unblocks SIGSEGV, SIGBUS, SIGILL and SIGFPE, because the
 * kernel does not call a fault's handler if the signal is blocked. `carrier` is the thread's struct carrier
 * (sched/state.h), or NULL; it is stored so that a signal handler can get it from signal_stack_carrier.
 * Returns NULL on failure, or if the thread already has an alternate stack, for example from a sanitizer. */
struct signal_stack *signal_stack_new(void *carrier);
/* Removes and frees the stack. *take may be NULL. */
void signal_stack_delete(struct signal_stack **take);
/* Returns the `carrier` that this thread gave to signal_stack_new, or NULL. Safe in a signal handler. */
void *signal_stack_carrier(void);

/* Provides the stack until the enclosing function returns. Every thread of dozor begins with this. */
#define SIGNAL_STACK(carrier)                                                                                \
    struct signal_stack *signal_stack_ __attribute__((cleanup(signal_stack_delete), unused)) =               \
        signal_stack_new(carrier)

#endif
