/* process.h - the message loop of a running supervisor: converts each message into an event for the state
 * machine, and performs the resulting actions.
 * Owns:    the requests that await a reply. */
#ifndef SUP_PROCESS_H
#define SUP_PROCESS_H

#include "supervisor/supervisor.h"

/* Sends the state machine its first event. */
void supervisor_begin(struct thread *t, struct supervisor *s);
/* The caller still owns the message. */
void supervisor_on_message(struct thread *t, struct supervisor *s, const struct msg *m);
/* Terminates the supervisor without stopping its children gracefully. All its descendants exit immediately
 * with the same reason. */
void supervisor_abandon(struct thread *t, struct supervisor *s, struct blob *reason);
/* Replies to the requests that are still pending when the supervisor has exited. */
void supervisor_last_replies(struct thread *t, struct supervisor *s, struct pid by);

#endif
