/* driver.h - runs supervisors as processes: their startup, identity and exit.
 * Owns:    struct driver, which all supervisors of a host share.
 * Threads: driver_init before the threads start, driver_fini after they end; the others as documented.
 * Fails:   a start that cannot be performed gets an error table as its reply; a running supervisor does not
 *          fail.
 *
 * The messages of a supervisor:
 *  - A SPAWN with SPAWN_SUPERVISOR starts it, and a STOP stops it. It serves the REQUESTs of proc/request.h.
 *  - It starts each child with a SPAWN that carries the parent, path and epoch, and receives a REPLY.
 *    CHILD_EXIT notifies it that a child has exited.
 *  - Selector functions and `start` functions run in hidden processes (SPAWN with SPAWN_START). The REPLY of
 *    such a process contains the function's return value. */
#ifndef SUP_DRIVER_H
#define SUP_DRIVER_H

#include "supervisor/ports.h"

void driver_init(struct driver *d, struct rt *rt, const struct place_ports *ports);
void driver_fini(struct driver *d);

/* The `spawn` port for SPAWN_SUPERVISOR. Takes ownership of the message. */
void driver_spawn(struct driver *d, struct thread *t, struct slot *slot, struct msg *msg);

/* Writes up to `cap` pids of this host's supervisors to `out`, in start order, and returns the total number.
 * With `roots`, lists only supervisors that have no supervisor of their own. A part that holds a tree is
 * listed only when `roots` is set. Any thread. */
size_t driver_list(struct driver *d, bool roots, struct pid *out, size_t cap);
/* True if `pid` is a running part (sup/units.h) on this host. Any thread. */
bool driver_is_part(struct rt *rt, struct pid pid);
/* True if no root supervisor remains and the last one gave up, so its children will not be restarted. Any
 * thread. */
bool driver_gave_up(struct driver *d);
/* Appends the path of a child of one of this host's supervisors. Returns false for any other process. The
 * system thread only. */
bool driver_child_path(struct driver *d, struct pid pid, struct buf *out);

enum adoption {
    ADOPTED,
    ADOPT_ABOVE, /* the process is `parent` itself or one of its ancestors */
    ADOPT_TAKEN, /* the process already has a supervisor */
};
/* Makes a process of this host a child of the supervisor `parent`, whose start function is about to return
 * the pid. Also returns ADOPTED if the process has already exited. Any thread. */
enum adoption driver_adopt(struct rt *rt, struct pid pid, struct pid parent);

#endif
