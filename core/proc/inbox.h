/* inbox.h - dispatches the messages in a thread's inbox.
 * Threads: the thread that the message was posted to. */
#ifndef PROC_INBOX_H
#define PROC_INBOX_H

#include "proc/rt.h"

/* Delivers the message to its process. If the process has exited, a sender that expects a reply still
 * receives a reply. Takes ownership of the message. */
void inbox_deliver(struct thread *t, struct msg *msg);
/* Implements the `deliver` callback of struct ports (rt.h). */
void inbox_arrive(struct thread *t, struct slot *slot, struct msg *msg, int err);

#endif
