/* vacancy.h - lets the messages to a child's local names wait for its successor during a planned restart.
 * Threads: any.
 * Fails:   without a successor or without room, calls fail, and other messages are dropped and logged.
 *
 * A *vacant* name leads its senders to the pid that has exited. Their messages bounce from there, and wait
 * with the name (names.h). Once a successor has registered it, a task passes through the inbox of the former
 * owner's thread, behind the messages that have yet to bounce. The task then fills the successor's mailbox on
 * that process's own thread, so no later message can overtake one that has waited. */
#ifndef PROC_VACANCY_H
#define PROC_VACANCY_H

#include "proc/proc.h"

#define VACANCY_MS 5000u

/* Like names_end, for a process that has PROC_NAMES_WAIT or has failed to start. */
void vacancy_begin(struct thread *t, const struct proc *p);
/* Takes a message that has bounced, and returns true, if its name is vacant or has passed to a successor. */
bool vacancy_take(struct thread *t, struct msg *m);
/* Like names_register, but the process also gets the messages that are waiting for the name. */
int vacancy_register(struct thread *t, const char *name, size_t len, struct pid pid, struct pid *owner);

#endif
