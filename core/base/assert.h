/* assert.h - assertions on what the core itself guarantees; on in release, never on bytes from outside. */
#ifndef BASE_ASSERT_H
#define BASE_ASSERT_H

#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>

#define ASSERT(cond)                                                                                         \
    do {                                                                                                     \
        if (__builtin_expect(!(cond), 0))                                                                    \
            die("%s:%d: %s: assertion failed: %s", __FILE__, __LINE__, __func__, #cond);                     \
    } while (0)

/* State machines check all their invariants after every step in this build. Under a simulator they do so in any
 * build: see struct env. */
#ifdef DOZOR_CHECKS
#define CHECKS_ALWAYS 1
#else
#define CHECKS_ALWAYS 0
#endif

/* In a function that returns the first invariant that does not hold, as a string, or NULL. */
#define INVARIANT(cond)                                                                                      \
    do {                                                                                                     \
        if (!(cond))                                                                                         \
            return #cond;                                                                                    \
    } while (0)

/* Writes one line to stderr, without waiting for its reader, and aborts. */
_Noreturn void die(const char *format, ...) __attribute__((format(printf, 1, 2), cold));

#define container_of(ptr, type, member) ((type *)(void *)((char *)(ptr)-offsetof(type, member)))

#endif
