/* near.h - finds the known name closest to an unknown word, for suggestions in error messages.
 * Threads: any; pure.
 * Fails:   never; returns NULL if no name is close enough. */
#ifndef BASE_NEAR_H
#define BASE_NEAR_H

#include <stddef.h>

#define NEAR_MAX 40u /* longer words never match */

/* Returns the number of edits between two words. An edit inserts, deletes or replaces a letter, or swaps two
 * adjacent ones. To bound the cost, a differing part of more than NEAR_MAX bytes counts as replaced entirely. */
size_t near_distance(const char *a, size_t a_len, const char *b, size_t b_len);
/* Returns the name with the smallest distance from `word`, if that is at most `most`. In a tie the first name
 * wins. */
const char *near_name(const char *word, size_t len, const char *const *names, size_t count, unsigned most);
/* Returns the name that was probably meant by `word`. The closest name is chosen, provided that no more than
 * about a third of the letters differ. */
const char *near_misspelt(const char *word, size_t len, const char *const *names, size_t count);

#endif
