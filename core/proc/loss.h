/* loss.h - applies the loss of a node to the processes of this thread.
 * Threads: each thread notifies its own processes. */
#ifndef PROC_LOSS_H
#define PROC_LOSS_H

#include "proc/rt.h"

/* Breaks the links and monitors between this thread's processes and a lost node, with reason `noconnection`.
 * `given_up` means that the other node has declared this node lost. In that case the other node's supervisors
 * have restarted their children elsewhere, so the copies on this node are superseded. */
void loss_of_links(struct thread *t, uint32_t node, bool given_up);
/* Ends the calls that this thread's processes have received from the lost node, as if their callers had
 * exited. */
void loss_of_callers(struct thread *t, uint32_t node);
/* Fails the pending calls to processes on the lost node with `noconnection`. */
void loss_of_calls(struct thread *t, uint32_t node);
/* Fails only the pending calls that were sent to addresses. Used when a peer has lost its lease but is still
 * connected to this node by a session. */
void loss_of_addressed_calls(struct thread *t, uint32_t node);

#endif
