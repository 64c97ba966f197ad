/* delay.h - messages that the system thread sends after a delay.
 * Threads: any; delay_drop_all: the system thread.
 * Fails:   without memory it aborts, because a deadline would be missed. */
#ifndef PROC_DELAY_H
#define PROC_DELAY_H

#include "proc/rt.h"

/* Sends a NOTICE with this code and ref after the delay. */
void delay_notice(struct thread *t, struct pid to, uint16_t code, uint64_t ref, uint64_t delay_ms);
/* Sends a KILL, which does nothing if the process has ended by then. */
void delay_kill(struct thread *t, struct pid pid, uint64_t delay_ms);
/* Discards the messages that have not been sent yet. Called when the thread stops. */
void delay_drop_all(struct thread *t);

#endif
