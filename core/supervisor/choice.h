/* choice.h - handles REQ_SELECT_NODE, which returns the node that a child's selector chooses from a given
 * list. No process is started.
 * Owns:    the requests that are waiting for a selector function.
 * Threads: the system thread.
 *
 * The request is a table with the fields `id` (the child id), `with` (the child spec; optional), `nodes` (a
 * list of node ids) and `origin` (a node id; optional). Every listed node is eligible, even a draining one.
 * "local_first" chooses `origin` if that node is listed, and otherwise behaves like "hash". The share
 * of a tree runs the tree's selector for `id`, or the first child's if the tree has none.
 * `failed` lists node ids as in selector_query, and `by_hash = true` replaces the selector with "hash". */
#ifndef SUP_CHOICE_H
#define SUP_CHOICE_H

#include "supervisor/supervisor.h"

void choice_request(struct thread *t, struct supervisor *s, const struct msg *request);
/* Handles the REPLY of a selector function. Returns false if the reply does not belong to a REQ_SELECT_NODE
 * request. */
bool choice_on_reply(struct thread *t, struct supervisor *s, const struct msg *reply);
/* Handles the timeout of the selector function with this token. */
void choice_overdue(struct thread *t, struct supervisor *s, uint64_t token);
/* Fails the pending requests of a supervisor that is exiting. */
void choice_fail_all(struct thread *t, struct supervisor *s);

#endif
