/* prepare.h - has children handed over (proc/handover.h) before a planned operation stops them.
 * Owns:    sup.preparations, and sup_child.prepared_for.
 *
 * A preparation is not an operation. The supervisor serves requests and restarts children meanwhile, because a
 * busy child may need that to finish its calls. So a preparation names its children by id, and its caller
 * checks them again afterwards. */
#ifndef SUPERVISOR_MACHINE_PREPARE_H
#define SUPERVISOR_MACHINE_PREPARE_H

#include "supervisor/machine/state.h"

struct preparation {
    enum prepare_purpose purpose;
    uint32_t node;           /* see sup_prepare */
    struct sup_entry *entry; /* PREPARE_RESTART: the request that continues afterwards */
    struct sup_prepared_child *children;
    size_t count, capacity;
};

struct preparation *prepare_new(enum prepare_purpose purpose, uint32_t node);
/* Adds a child to the preparation, if it is running. `is_removed` means that it will not start again. */
void prepare_add(struct preparation *p, const struct sup_child *c, bool is_removed);
/* Emits the PREPARE action, and takes ownership of `p`. Returns NULL instead if `p` has no children. */
struct sup_prepare *prepare_begin(struct sup *s, struct preparation *p);
/* Marks the running children of a preparation that has ended. The caller deletes the result. */
struct preparation *prepare_end(struct sup *s, uint64_t token);
/* Returns the next child of the preparation that is running, or NULL. *it begins at 0. */
struct sup_child *prepare_next(const struct sup *s, const struct preparation *p, size_t *it);
void prepare_delete(void *preparation);

/* Lets a child handle all messages again, if it was prepared for this purpose and is not being stopped. */
void prepare_release(struct sup *s, struct sup_child *c, enum prepare_purpose purpose);
/* Forgets the preparations of a supervisor that is stopping, and returns their requests to the queue. */
void prepare_abandon(struct sup *s);

#endif
