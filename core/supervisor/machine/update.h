/* update.h - gives a running supervisor a new spec, or restarts the children whose code is outdated.
 * Owns:    the operation UPDATE, and the specs that the supervisor has had.
 *
 * The steps are those of enum update_step. A rollback repeats them from UPDATE_PREPARE, towards the old spec.
 * A removed child keeps its record until the end, so that messages to its address wait for the outcome.
 *
 * A nested supervisor gets up to three requests from its parent: a dry run, the update, and `confirm`. It does
 * not wait for crashes itself. It serves requests again at once, because a later sibling may need it in order to
 * start, and it remembers the first crash until `confirm`.
 *
 * The parent does not know a nested spec that it has only named. A reload therefore *stages* the new one in the
 * nested supervisor, which then treats it as if it had come with the parent's requests.
 *
 * While the update waits only for handovers, it is *suspended* for the supervisor's other work, unless it has
 * stopped a part of a group. Later updates go on waiting.
 *
 * A local supervisor (units.h) only takes the spec and reports the changes. Its coordinator acts on them. */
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
/* Handles the reply of the nested supervisor. `term` is an error table if `has_failed`. */
void update_replied(struct sup *s, uint64_t token, bool has_failed, const uint8_t *term, size_t len);
/* Call when a child has exited abnormally by itself. */
void update_note_crash(struct sup *s, struct sup_child *c);
/* Call before each queue entry. Notices the exits that end the update's wait, because their entries may be
 * waiting for the update, and suspends or resumes it. */
void update_review(struct sup *s);
void update_watch_over(struct sup *s);
/* Frees the specs that were dropped. Call it when no action is left that could point into them. */
void update_free_dropped(struct sup *s);
/* Frees the request and every spec. */
void update_fini(struct sup *s);

#endif
