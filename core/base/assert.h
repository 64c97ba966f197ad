/* assert.h - assertions for the core's internal invariants. Assertions stay enabled in release builds and
 * must never be used to validate external input. */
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

/* With DOZOR_CHECKS, state machines check all their invariants after every step. In a simulation, these
 * checks are enabled in every build (see struct env). */
#ifdef DOZOR_CHECKS
#define CHECKS_ALWAYS 1
#else
#define CHECKS_ALWAYS 0
#endif

/* For use in a function that returns the first violated invariant as a string, or NULL if all hold. */
#define INVARIANT(cond)                                                                                      \
    do {                                                                                                     \
        if (!(cond))                                                                                         \
            return #cond;                                                                                    \
    } while (0)

/* Writes one line to stderr, without blocking on a slow reader, and aborts. */
[[noreturn]] void die(const char *format, ...) __attribute__((format(printf, 1, 2), cold));

#define container_of(ptr, type, member) ((type *)(void *)((char *)(ptr)-offsetof(type, member)))

#endif
