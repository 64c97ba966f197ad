/* process.h - the turns of a running supervisor: each message becomes an event of the machine, and the machine's actions
 * are performed.
 * Owns:    the requests not answered. */
#ifndef SUP_PROCESS_H
#define SUP_PROCESS_H

#include "supervisor/supervisor.h"

/* The machine's first event. */
void supervisor_begin(struct thread *t, struct supervisor *s);
/* The caller still owns the message. */
void supervisor_on_message(struct thread *t, struct supervisor *s, const struct msg *m);
/* Ends the supervisor without stopping its children: everything below ends at once, for the same reason. */
void supervisor_abandon(struct thread *t, struct supervisor *s, struct blob *reason);
/* Answers the requests that are still open when the supervisor has ended. */
void supervisor_last_replies(struct thread *t, struct supervisor *s, struct pid by);

#endif
