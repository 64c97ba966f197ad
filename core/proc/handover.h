/* handover.h - brings a process to a point at which it can be stopped without failing a call, so that its
 * child can move to another node.
 * Owns:    proc.handover, and the messages that it has set aside.
 * Threads: the thread of the process.
 * Fails:   REQ_HAND_OVER fails with out_of_memory or bad_argument.
 *
 * A process is ready when it is between two turns, has replied to every call that it has taken (apart from
 * those with ACTIVATION_REPEATABLE), and has handled the messages that were sent to its pid before the handover
 * began. Messages that were sent to its address are set aside, and return to their senders when the process
 * exits. A ready process handles only the messages that cannot wait for its successor:
 *  - casts to its address whose sender's node is gone;
 *  - calls from the group that moves with it, which cannot get ready or stop without the replies;
 *  - when it is told to stop, the calls and casts that were sent to its pid.
 *
 * REQ_HAND_OVER is { mode =, root =, limit_ms = }. The group consists of the descendants of the supervisor
 * `root`. If `root` is true or on another node, it consists of the processes that other nodes supervise.
 *
 *   "serve"    While the process has deferred calls, it goes on taking all messages, because a reply may
 *              depend on one of them. The reply is true when the process is ready.
 *   "hold"     The same, but it takes no messages for its address. Use this if new calls keep arriving before
 *              the earlier ones are answered.
 *   "cancel"   The process takes all messages again.
 *
 * With `limit_ms`, the handover cancels itself after that time, because the requester may have been killed or
 * cut off. A later request replaces an earlier one. A process that runs a function has no turns, so it is
 * always ready. A supervisor replies false. */
#ifndef PROC_HANDOVER_H
#define PROC_HANDOVER_H

#include "proc/proc.h"

/* Handles REQ_HAND_OVER. Takes ownership of the message. */
void handover_request(struct thread *t, struct proc *p, struct msg *m);
/* Call between two turns of a process that has ROLE_LEAVING, before reading its mailbox. Afterwards the
 * mailbox is empty, or begins with a message that the process must handle. */
void handover_sift(struct thread *t, struct proc *p);
/* Ends the handover of a process that has ROLE_LEAVING, and returns its messages to the mailbox. */
void handover_end(struct thread *t, struct proc *p);
/* Cancels the handover if `ref` is its latest request, unless the process is stopping. */
void handover_expire(struct thread *t, struct proc *p, uint64_t ref);
/* Returns the messages that a process with ROLE_LEAVING has set aside. */
struct mailbox *handover_aside(const struct proc *p);

#endif
