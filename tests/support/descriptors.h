/* descriptors.h - for tests that need more file descriptors than the usual soft limit of 1024. */
#ifndef TESTS_DESCRIPTORS_H
#define TESTS_DESCRIPTORS_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <sys/resource.h>

/* Raises the soft limit to `count`. Fails the test if the hard limit is lower. */
static inline void require_descriptors(rlim_t count)
{
    struct rlimit limit;
    assert_int_equal(getrlimit(RLIMIT_NOFILE, &limit), 0);
    if (limit.rlim_cur >= count)
        return;
    limit.rlim_cur = count;
    if (setrlimit(RLIMIT_NOFILE, &limit))
        fail_msg("this test needs %lu file descriptors; raise `ulimit -H -n`", (unsigned long)count);
}

#endif
