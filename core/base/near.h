/* near.h - the known word that is most like one nobody knows, for messages that help.
 * Owns:    nothing.
 * Threads: any; pure.
 * Fails:   never; NULL when no word is near enough. */
#ifndef BASE_NEAR_H
#define BASE_NEAR_H

#include <stddef.h>

#define NEAR_MAX 40u /* longer words are like none */

/* The first of the names with the fewest letters to change, add or leave out, if these are at most `most`. */
const char *near_name(const char *word, size_t len, const char *const *names, size_t count, unsigned most);
/* The name that `word` probably misspells: the nearest, if about a third of its letters differ at most. */
const char *near_misspelt(const char *word, size_t len, const char *const *names, size_t count);

#endif
