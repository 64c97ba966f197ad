/* shutdown.h - handles every way in which the supervisor itself can exit: a stop request, an exit signal, a
 * failed start, too many restarts, auto-shutdown, and being killed.
 * Owns:    the SHUTDOWN operation, the exit reason, and the stop requests that await a reply.
 *
 *  1. shutdown_begin fails the requests that are queued or in progress, and aborts all starts.
 *  2. shutdown_step stops the children in reverse order. simple_one_for_one and a share stop all
 *     of them at once.
 *  3. shutdown_child_gone continues after each exit, and after the result of each aborted start.
 *  4. When no child is left, `finish` emits the EXIT and replies to the stop requests.
 *
 * shutdown_abandon skips steps 2 and 3, because a killed supervisor does not wait for its children. */
#ifndef SUPERVISOR_MACHINE_SHUTDOWN_H
#define SUPERVISOR_MACHINE_SHUTDOWN_H

#include "supervisor/machine/state.h"

void shutdown_begin(struct sup *s, const uint8_t *reason, size_t len);
void shutdown_step(struct sup *s);
/* Continues the shutdown after a child's process has exited or its start has ended. */
void shutdown_child_gone(struct sup *s, struct sup_child *c);
void shutdown_abandon(struct sup *s, const uint8_t *reason, size_t len);
void shutdown_boot_failed(struct sup *s, struct sup_child *c, const struct sup_failure *failure);
/* Shuts the supervisor down because a restart of this child exceeded the restart intensity. */
void shutdown_excess(struct sup *s, const struct sup_child *c, const struct sup_blob *cause);
/* Shuts the supervisor down if auto_shutdown requires it, after a child has exited on its own. */
void shutdown_check_auto(struct sup *s, const struct child_spec *ended, bool has_failed);

#endif
