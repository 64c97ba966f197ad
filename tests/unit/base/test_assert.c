/* test_assert.c - how a failed assertion terminates the program. */
#include "base/assert.h"

#include <signal.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/output.h"
#include "check.h"

/* Runs `end` in a child process whose stderr is `to`, and returns the wait status. */
static int status_of(void (*end)(void), int to)
{
    int status = 0;
    pid_t child = fork();
    if (child == 0) {
        struct rlimit none = {0, 0};
        setrlimit(RLIMIT_CORE, &none);
        dup2(to, STDERR_FILENO);
        signal(SIGABRT, SIG_DFL);
        end();
        _exit(0);
    }
    assert_int_equal(waitpid(child, &status, 0), child);
    return status;
}

static void assert_wrongly(void)
{
    ASSERT(1 + 1 == 3);
}

static void say_too_much(void)
{
    die("%2000d", 1);
}

static void failed_assertion_prints_its_location_and_aborts(void **state)
{
    (void)state;
    int ends[2];
    char text[2048] = "";
    assert_int_equal(pipe(ends), 0);
    int status = status_of(assert_wrongly, ends[1]);
    assert_true(WIFSIGNALED(status) && WTERMSIG(status) == SIGABRT);
    assert_true(read(ends[0], text, sizeof text - 1) > 0);
    assert_non_null(strstr(text, "test_assert.c:"));
    assert_non_null(strstr(text, ": assert_wrongly: assertion failed: 1 + 1 == 3\n"));
    status_of(say_too_much, ends[1]);
    ssize_t len = read(ends[0], text, sizeof text);
    assert_in_range(len, 1000, 1024);
    assert_int_equal(text[len - 1], '\n');
    close(ends[0]);
    close(ends[1]);
}

static void failed_assertion_does_not_block_on_a_full_pipe(void **state)
{
    (void)state;
    int ends[2];
    char text[4096] = "";
    assert_int_equal(pipe(ends), 0);
    while (output_try(ends[1], text, sizeof text) > 0)
        ;
    int status = status_of(assert_wrongly, ends[1]);
    assert_true(WIFSIGNALED(status) && WTERMSIG(status) == SIGABRT);
    close(ends[0]);
    close(ends[1]);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(failed_assertion_prints_its_location_and_aborts),
        cmocka_unit_test(failed_assertion_does_not_block_on_a_full_pipe),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
