/* image.h - shows that a saved state has not changed, in a fraction of the time that encoding it takes.
 * Owns:    nothing; an image is a Lua table.
 * Threads: the thread of the Lua state only.
 * Fails:   image_new raises if it runs out of memory.
 * An *image* is a copy of the slots of all tables in a state, and of their metatables. Strings are immutable,
 * and the collector sees the copies, so no address in an image is reused while the image exists. A state that
 * matches its image is therefore unchanged, whichever code has run since. */
#ifndef VM_CODEC_IMAGE_H
#define VM_CODEC_IMAGE_H

#include "vm/state/layout.h"

/* Returns the image of a state that the encoder has just accepted. Runs neither the collector nor Lua code.
 * Returns nil if the image would have more than `max_slots`, or if the state has cdata or a weak table, which
 * can change without an assignment. The caller must anchor the result before the collector's next step. */
tvalue image_new(lua_State *L, const GCtab *state, size_t max_slots);
/* True if `image`, which must come from image_new, was made of this table, and nothing in it has changed. */
bool image_matches(const GCtab *image, const GCtab *state);

#endif
