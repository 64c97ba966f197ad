/* loss.h - handles the loss of a node or a worker: the exits of many children as a single event.
 * Owns:    the loss entries of the queue. */
#ifndef SUP_LOSS_H
#define SUP_LOSS_H

#include "sup/state.h"

/* Children with an outstanding STOP count as stopped: they are detached and added to `stopped`. The exits of
 * the other children are queued. Children with an outstanding START are added to `starting`. */
void loss_node(struct sup *s, uint32_t node, struct list *stopped, struct list *starting);
void loss_worker(struct sup *s, const struct pid *pids, size_t count, const struct pid *running,
                 const uint8_t *reason, size_t len, struct list *stopped);
void loss_handle(struct sup *s, struct sup_entry *e);

#endif
