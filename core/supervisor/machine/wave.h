/* wave.h - chooses the children that an update deals with at the same time.
 * Owns:    sup_update.wave, sup_update.kinds and sup_child.turn.
 *
 * Independent children are of one *kind* if they run the same behaviours. The first of each kind goes alone.
 * The others follow in waves, each with at most a quarter of their kind, and a quarter of all that change. A
 * nested supervisor counts as one child, and applies the same rule to its own children. */
#ifndef SUPERVISOR_MACHINE_WAVE_H
#define SUPERVISOR_MACHINE_WAVE_H

#include "supervisor/machine/state.h"

#define WAVE_MAX 500u

/* Counts the children of each kind. Call it after the supervisor has taken the new spec. */
void wave_plan(struct sup *s);
/* Empties the wave, and forgets the kinds. */
void wave_clear(struct sup *s);

/* True if the child's turn is still to come, and another one of its kind has started. */
bool wave_is_follower(const struct sup *s, const struct sup_child *c);
void wave_note_started(struct sup *s, const struct sup_child *c);
/* Reserves a place for a follower in the wave that is being filled. Returns false if that is full. */
bool wave_reserve(struct sup *s, const struct sup_child *c);

/* Adds a child to the wave, or changes its turn. TURN_NONE removes it. */
void wave_set_turn(struct sup *s, struct sup_child *c, enum child_turn turn);
/* Returns the member that waits for the reply with this token, or NULL. */
struct sup_child *wave_find(const struct sup *s, enum child_turn turn, uint64_t token);

static inline struct sup_child *wave_member(struct list *node)
{
    return list_entry(node, struct sup_child, wave);
}

#endif
