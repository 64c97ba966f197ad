/* loss.h - what the loss of a node does to this thread's processes.
 * Threads: each tells its own processes. */
#ifndef PROC_LOSS_H
#define PROC_LOSS_H

#include "proc/rt.h"

/* A node is lost: links and monitors of this thread's processes with it end with `noconnection`. With `given_up` the
 * other node has lost this one: its supervisors have placed their children anew, so those here are superseded. */
void loss_of_links(struct thread *t, uint32_t node, bool given_up);
/* Calls to processes of that node fail with `noconnection`. */
void loss_of_answers(struct thread *t, uint32_t node);
/* Fails only the calls that were sent to addresses, when a node has lost its lease but not yet its session. */
void loss_of_addressed_calls(struct thread *t, uint32_t node);

#endif
