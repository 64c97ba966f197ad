/* conversion.h - lets a dz_reader read an array as a map, and a map as an array. A Lua table does not record
 * which of the two it was written as, so a value that has passed through Lua may arrive in the other form.
 * Owns:    nothing; each conversion belongs to the list in the reader's `conversions`. Whoever provides the
 *          reader's data frees that list together with the data.
 * Threads: one at a time for each list.
 * Fails:   by returning false, also when out of memory. The reader is then unchanged. */
#ifndef API_CONVERSION_H
#define API_CONVERSION_H

#include "dozor.h"

/* If the next value is a table of the other form that can be converted to `type`, continues the reader in a
 * converted copy of that table. */
bool conversion_begin(dz_reader *reader, dz_type type);
/* Moves the reader to `at`. At the end of a copy, the reader continues after the original table. */
void conversion_advance(dz_reader *reader, const uint8_t *at);
/* Frees the conversions of a list, and empties the list. */
void conversion_free_all(struct dz_conversion **list);

#endif
