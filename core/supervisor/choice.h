/* choice.h - handles REQ_SELECT_NODE, which returns the node that a child's selector chooses from a given
 * list. Nothing is started.
 * Owns:    the requests that wait for a selector function.
 * Threads: the system thread.
 *
 * The request is
 * { id = child id, with = its child spec or absent, nodes = { node ids }, origin = node id or absent }.
 * Every listed node is eligible, even a draining one. "local_first" chooses `origin` if that node is listed,
 * and otherwise behaves like "hash". */
#ifndef SUP_CHOICE_H
#define SUP_CHOICE_H

#include "supervisor/supervisor.h"

void choice_request(struct thread *t, struct supervisor *s, const struct msg *request);
/* Handles the REPLY of a selector function. Returns false if it belongs to no REQ_SELECT_NODE request. */
bool choice_answered(struct thread *t, struct supervisor *s, const struct msg *reply);
/* Handles the timeout of the selector function with this token. */
void choice_overdue(struct thread *t, struct supervisor *s, uint64_t token);
/* Fails the pending requests of a supervisor that is exiting. */
void choice_fail_all(struct thread *t, struct supervisor *s);

#endif
