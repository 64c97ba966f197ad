/* loss.h - applies the loss of a node to the processes of this thread.
 * Threads: each thread notifies its own processes. */
#ifndef PROC_LOSS_H
#define PROC_LOSS_H

#include "proc/rt.h"

/* Breaks the links and monitors between this thread's processes and a lost node, with reason
 * `noconnection`. `given_up` means that the other node has declared this node lost: its supervisors have
 * restarted their children elsewhere, so the copies on this node are superseded. */
void loss_of_links(struct thread *t, uint32_t node, bool given_up);
/* Calls to processes of that node fail with `noconnection`. */
void loss_of_answers(struct thread *t, uint32_t node);
/* Fails only the calls that were sent to addresses, when a node has lost its lease but not yet its session. */
void loss_of_addressed_calls(struct thread *t, uint32_t node);

#endif
