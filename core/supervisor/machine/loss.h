/* loss.h - handles the loss of a node or a worker, treating the exits of all affected children as a single
 * event.
 * Owns:    the queue entries for node and worker losses. */
#ifndef SUPERVISOR_MACHINE_LOSS_H
#define SUPERVISOR_MACHINE_LOSS_H

#include "supervisor/machine/state.h"

/* Children that were already being stopped are treated as stopped, and are added to the `stopped` list. The
 * exits of the other children are queued. Children that were being started are added to the `starting`
 * list. */
void loss_node(struct sup *s, uint32_t node, struct list *stopped, struct list *starting);
void loss_worker(struct sup *s, const struct pid *pids, size_t count, const struct pid *running,
                 const uint8_t *reason, size_t len, struct list *stopped);
void loss_handle(struct sup *s, struct sup_entry *e);

#endif
