/* driver.h - runs supervisors as processes: how they begin, who they are, how they end.
 * Owns:    struct driver, which all supervisors of a host share.
 * Threads: driver_init before the threads start, driver_fini after they end; the others as they say.
 * Fails:   a start that is not possible is answered with an error table; a running supervisor does not fail.
 *
 * The messages of a supervisor:
 *  - A SPAWN with SPAWN_SUPERVISOR starts it, a STOP ends it. It answers the REQUESTs of proc/request.h.
 *  - It starts each child with a SPAWN that carries parent, path and epoch, and gets a REPLY. CHILD_EXIT tells it
 *    that a child has ended.
 *  - Selector functions and `start` functions run in hidden processes (SPAWN with SPAWN_START). Their REPLY is
 *    what the function returned. */
#ifndef SUP_DRIVER_H
#define SUP_DRIVER_H

#include "supervisor/ports.h"

void driver_init(struct driver *d, struct rt *rt, const struct place_ports *ports);
void driver_fini(struct driver *d);

/* The `spawn` port for SPAWN_SUPERVISOR. Takes the message. */
void driver_spawn(struct driver *d, struct thread *t, struct slot *slot, struct msg *msg);

/* Pids of this host's supervisors in the order they were started; with `roots`, only those without a
 * supervisor of their own. The part that holds a tree is listed only among the roots. Returns how many there are; fills up to `cap`. Any thread. */
size_t driver_list(struct driver *d, bool roots, struct pid *out, size_t cap);
/* True for a living part (sup/units.h) of this host. Any thread. */
bool driver_is_part(struct rt *rt, struct pid pid);
/* True when no root supervisor is left and the last one gave up: nobody starts its children again. Any
 * thread. */
bool driver_gave_up(struct driver *d);
/* Appends the path of a child of one of this host's supervisors. False for any other process. The system
 * thread only. */
bool driver_child_path(struct driver *d, struct pid pid, struct buf *out);

enum adoption {
    ADOPTED,
    ADOPT_ABOVE, /* it is that supervisor itself, or one above it */
    ADOPT_TAKEN, /* it has a supervisor already */
};
/* Makes a process of this host a child of the supervisor `parent`, whose start function is about to return
 * it. ADOPTED also for one that has ended. Any thread. */
enum adoption driver_adopt(struct rt *rt, struct pid pid, struct pid parent);

#endif
