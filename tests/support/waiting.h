/* waiting.h - how a C test waits in real time, and the time limit that ends a test that hangs.
 * Threads: any.
 * Fails:   wait_until and wait_stepping fail the test at the limit.
 * wait.lua and tests/integration/lib.sh have the same limit. */
#ifndef TESTS_WAITING_H
#define TESTS_WAITING_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <sys/time.h>
#include <time.h>

/* A timeout of the product that must not expire in real time. */
#define AN_HOUR_MS 3600000u

/* Returns the time limit of a wait: 30 s, multiplied by DOZOR_TEST_TIME_SCALE. */
static inline uint32_t time_limit_ms(void)
{
    const char *text = getenv("DOZOR_TEST_TIME_SCALE");
    if (!text || !*text)
        return 30000;

    char *end;
    long scale = strtol(text, &end, 10);
    if (*end || scale < 1 || scale > 999) {
        fprintf(stderr, "DOZOR_TEST_TIME_SCALE: expected an integer from 1 to 999, got %s\n", text);
        abort();
    }
    return 30000 * (uint32_t)scale;
}

/* Returns the time at which a wait that begins now gives up. It also suits sem_timedwait and
 * pthread_cond_timedwait. */
static inline struct timespec time_limit_from_now(void)
{
    struct timespec limit;
    clock_gettime(CLOCK_REALTIME, &limit);
    limit.tv_sec += time_limit_ms() / 1000;
    return limit;
}

static inline bool time_limit_passed(struct timespec limit)
{
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    return now.tv_sec > limit.tv_sec;
}

/* Makes a blocking read from the socket fail at the limit. */
static inline void time_limit_reads(int fd)
{
    struct timeval limit = {.tv_sec = time_limit_ms() / 1000};
    assert_int_equal(setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &limit, sizeof limit), 0);
}

static inline void pause_briefly(void)
{
    nanosleep(&(struct timespec){.tv_nsec = 50000}, NULL);
}

/* Repeats `step` until `cond` is true. */
#define wait_stepping(cond, step)                                                                            \
    do {                                                                                                     \
        struct timespec wait_limit = time_limit_from_now();                                                  \
        while (!(cond)) {                                                                                    \
            if (time_limit_passed(wait_limit))                                                               \
                fail_msg("gave up waiting until %s", #cond);                                                 \
            step;                                                                                            \
        }                                                                                                    \
    } while (0)

/* Waits until another thread or process has made `cond` true. */
#define wait_until(cond) wait_stepping(cond, pause_briefly())

#endif
