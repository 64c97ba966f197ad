/* digest.h - a hash of an encoded value that does not depend on the order of a table's keys.
 * Threads: any; everything here is pure.
 *
 * Digests are saved in the store together with request ids, so the algorithm is part of the store's format.
 * It detects mistakes, and is not a cryptographic hash. */
#ifndef TERM_DIGEST_H
#define TERM_DIGEST_H

#include <stddef.h>
#include <stdint.h>

/* Returns the digest of a value that has passed term_check. An array has the same digest as a map with the
 * keys 1..n. */
uint64_t digest_of(const uint8_t *data, size_t len);
/* Like digest_of, but ignores what a store does not preserve: the sign of zero, and the bits of a NaN. */
uint64_t digest_of_saved(const uint8_t *data, size_t len);

#endif
