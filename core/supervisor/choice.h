/* choice.h - answers REQ_SELECT_NODE: which of these nodes does a child's selector choose? Nothing is started.
 * Owns:    the requests that wait for a selector function.
 * Threads: the system thread.
 *
 * The request is { id = child id, with = its child spec or absent, nodes = { node ids }, origin = node id or absent }.
 * Every listed node fits, even a draining one. "local_first" chooses `origin` if that is listed, else like "hash". */
#ifndef SUP_CHOICE_H
#define SUP_CHOICE_H

#include "supervisor/supervisor.h"

void choice_request(struct thread *t, struct supervisor *s, const struct msg *request);
/* Handles the REPLY of a selector function. False: it belongs to none of these requests. */
bool choice_answered(struct thread *t, struct supervisor *s, const struct msg *reply);
/* The selector function with this token has had its time. */
void choice_overdue(struct thread *t, struct supervisor *s, uint64_t token);
/* Fails the open requests of a supervisor that ends. */
void choice_fail_all(struct thread *t, struct supervisor *s);

#endif
