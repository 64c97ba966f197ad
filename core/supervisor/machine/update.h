/* update.h - gives a running supervisor a new spec, or restarts the children whose code is outdated.
 * Owns:    the operation UPDATE, and the specs that the supervisor has had.
 *
 * A process, the *director* (lua/dozor/planned/update.lua), sends these requests:
 *  1. One without a `step` *opens* the update. It hands over and stops the removed and the dependent children,
 *     and takes the spec. The reply lists the children that need a visit. A dry run only lists the changes.
 *  2. A visit starts the child `id`, after its handover and its stop if it still runs. The reply is its pid.
 *     In messages, including those to a coordinator, this step is named "turn".
 *  3. "check" fails if a child that the update has started has crashed since. It also works after "close".
 *     "watch" only waits for such a crash, or for the next request.
 *  4. "close" ends the update, as the director's exit does. "revert" opens it again, towards the old spec.
 * The supervisor knows neither waves nor the levels below it. A removed child keeps its record until the update
 * ends, so that messages to its address wait.
 *
 * `dozor restart`, `move`, `drain` and `kill` are updates that keep the spec, and name children. Such a *command*
 * watches nothing, and is not reverted. A failed start fails only that visit. After a failed start on a named
 * node, a second visit starts the child on its old node.
 *
 * The parent does not know a nested spec that it has only named. A reload therefore *stages* the new one in the
 * nested supervisor, which then treats it as if it had come with the parent's requests.
 *
 * While the update waits for handovers or requests, it is *suspended* for the supervisor's other work, unless it has
 * stopped a part of a group. Later updates go on waiting.
 *
 * A share (units.h) only takes the spec and reports the changes. Its coordinator acts on them. */
#ifndef SUPERVISOR_MACHINE_UPDATE_H
#define SUPERVISOR_MACHINE_UPDATE_H

#include "supervisor/machine/state.h"

/* Takes the request out of the entry. See sup_update for its fields. */
void update_begin(struct sup *s, struct sup_entry *e);
void update_prepared(struct sup *s, uint64_t token);
/* True if a request must wait for the end of the update, although that is suspended. */
bool update_defers(const struct sup *s, const struct sup_entry *e);
void update_stopped(struct sup *s, struct sup_child *c);
void update_outcome(struct sup *s, struct sup_child *c, enum sup_outcome outcome,
                    const struct sup_failure *failure);
/* Handles a request of the director that has a `step`: "turn", "check", "watch", "revert" or "close". */
void update_step(struct sup *s, uint64_t requester, const uint8_t *term, size_t len);
void update_director_exited(struct sup *s);
/* Call when a child has exited abnormally by itself. */
void update_note_crash(struct sup *s, struct sup_child *c);
/* Call before each queue entry. Suspends or resumes the update. */
void update_review(struct sup *s);
/* Frees the specs that were dropped. Call it when no action is left that could point into them. */
void update_free_dropped(struct sup *s);
/* Frees the request and every spec. */
void update_fini(struct sup *s);

#endif
