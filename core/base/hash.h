/* hash.h - FNV-1a and SplitMix64. Their results are saved, and decide where children run, so they must never
 * change. Neither resists an attacker.
 * Threads: any. */
#ifndef BASE_HASH_H
#define BASE_HASH_H

#include <stddef.h>
#include <stdint.h>

static inline uint64_t hash_fnv1a(uint64_t hash, uint64_t prime, const char *bytes, size_t len)
{
    for (size_t i = 0; i < len; i++)
        hash = (hash ^ (uint8_t)bytes[i]) * prime;
    return hash;
}

static inline uint64_t hash_fnv64(const char *bytes, size_t len)
{
    return hash_fnv1a(0xcbf29ce484222325u, 0x100000001b3u, bytes, len);
}

static inline uint32_t hash_fnv32(const char *bytes, size_t len)
{
    return (uint32_t)hash_fnv1a(0x811c9dc5u, 0x1000193u, bytes, len);
}

/* The finalizer of SplitMix64: each bit of the argument affects all bits of the result. */
static inline uint64_t hash_mix(uint64_t x)
{
    x = (x ^ x >> 30) * 0xbf58476d1ce4e5b9u;
    x = (x ^ x >> 27) * 0x94d049bb133111ebu;
    return x ^ x >> 31;
}

/* Advances a SplitMix64 generator, and returns its next number. Any state is valid. */
static inline uint64_t hash_random(uint64_t *state)
{
    *state += 0x9e3779b97f4a7c15u;
    return hash_mix(*state);
}

#endif
