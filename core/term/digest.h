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
 * keys 1..n, and a string with the syntax of a pid or a ref has the digest of that pid or ref. */
uint64_t digest_of(const uint8_t *data, size_t len);

/* `is_as_encoded` and `known_hosts` reproduce the digests in stores that were written by 1.2.0 and earlier.
 * Those versions hashed a pid or a ref as a string if its host was unknown. */
struct digest_options {
    bool is_saved;      /* ignore what a store does not preserve: the sign of zero, and the bits of a NaN */
    bool is_as_encoded; /* only the hosts that the encoder knew count as known */
    const char *known_hosts; /* unless NULL, only these hosts count as known; each is written as "/ID." */
};

/* Like digest_of, with options. */
uint64_t digest_with(const uint8_t *data, size_t len, const struct digest_options *options);

#endif
