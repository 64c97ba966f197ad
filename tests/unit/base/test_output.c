/* test_output.c - writing output when the reader stalls or is gone. */
#include "base/output.h"

#include <errno.h>
#include <limits.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "check.h"

static void full_pipe_accepts_nothing_until_it_is_read(void **state)
{
    (void)state;
    int ends[2];
    char text[2 * PIPE_BUF];
    memset(text, 'x', sizeof text);
    assert_int_equal(pipe(ends), 0);
    assert_int_equal(output_try(ends[1], text, sizeof text), PIPE_BUF);
    while (output_try(ends[1], text, sizeof text) > 0)
        ;
    assert_int_equal(output_try(ends[1], text, 1), 0);
    output_wait(ends[1], 1);
    assert_int_equal(read(ends[0], text, PIPE_BUF), PIPE_BUF);
    output_wait(ends[1], -1);
    assert_int_equal(output_try(ends[1], text, PIPE_BUF), PIPE_BUF);
    close(ends[0]);
    close(ends[1]);
}

static void file_accepts_the_whole_write(void **state)
{
    (void)state;
    char path[] = "/tmp/dozor-output-XXXXXX";
    char text[10 * PIPE_BUF];
    int fd = mkstemp(path);
    assert_true(fd >= 0);
    unlink(path);
    memset(text, 'x', sizeof text);
    assert_int_equal(output_try(fd, text, sizeof text), sizeof text);
    close(fd);
}

static void closed_reader_is_an_error(void **state)
{
    (void)state;
    int ends[2];
    signal(SIGPIPE, SIG_IGN);
    assert_int_equal(pipe(ends), 0);
    close(ends[0]);
    assert_int_equal(output_try(ends[1], "x", 1), -EPIPE);
    close(ends[1]);
    assert_int_equal(output_try(ends[1], "x", 1), -EBADF);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(full_pipe_accepts_nothing_until_it_is_read),
        cmocka_unit_test(file_accepts_the_whole_write),
        cmocka_unit_test(closed_reader_is_an_error),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
