/* delay.h - messages that the system thread sends after a delay.
 * Threads: any, except for delay_drop_all, which runs on the system thread.
 * Fails:   aborts when out of memory, because a deadline would otherwise be missed. */
#ifndef PROC_DELAY_H
#define PROC_DELAY_H

#include "proc/rt.h"

/* Sends a NOTICE with this code and ref after the delay. */
void delay_notice(struct thread *t, struct pid to, uint16_t code, uint64_t ref, uint64_t delay_ms);
/* Sends a KILL after the delay. The KILL has no effect if the process has already ended. */
void delay_kill(struct thread *t, struct pid pid, uint64_t delay_ms);
/* Calls `fn` with the pid and the ref on the system thread after the delay. */
typedef void delay_fn(struct thread *t, struct pid pid, uint64_t ref);
void delay_call(struct thread *t, delay_fn *fn, struct pid pid, uint64_t ref, uint64_t delay_ms);
/* Discards the messages that have not been sent yet. Called when the thread stops. */
void delay_drop_all(struct thread *t);

#endif
