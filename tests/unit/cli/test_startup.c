/* test_startup.c - the state that the program may inherit from its parent. Each test runs in its own OS process. */
#include <errno.h>
#include <fcntl.h>
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>
#include <cmocka.h>

#include "cli/startup.h"
#include "waiting.h"

/* Runs `body` in a child process, and returns the exit code. */
static int code_of(int (*body)(void))
{
    int status = 0;
    pid_t child = fork();
    if (child == 0)
        _exit(body());
    assert_int_equal(waitpid(child, &status, 0), child);
    assert_true(WIFEXITED(status));
    return WEXITSTATUS(status);
}

static int without_descriptors(void)
{
    close(0);
    close(2);
    startup();
    int next = open("/dev/null", O_RDONLY);
    return next > 2 && write(2, "x", 1) == 1 && read(0, &next, 1) == 0 ? 0 : 1;
}

static void closed_standard_descriptors_are_reopened(void **state)
{
    (void)state;
    assert_int_equal(code_of(without_descriptors), 0);
}

static int with_signals_of_others(void)
{
    sigset_t all, now;
    int ends[2];
    sigfillset(&all);
    sigprocmask(SIG_SETMASK, &all, NULL);
    signal(SIGCHLD, SIG_IGN);
    signal(SIGPIPE, SIG_IGN);
    startup();
    sigprocmask(SIG_SETMASK, NULL, &now);
    if (sigismember(&now, SIGTERM) || system("exit 3") != 3 << 8 || pipe(ends))
        return 1;
    close(ends[0]);
    if (write(ends[1], "x", 1) != -1 || errno != EPIPE)
        return 2;
    /* A subprocess must get the default SIGPIPE action, so yes(1) is killed when its reader exits. */
    return system("test \"$(bash -c 'yes | head -n 1; echo ${PIPESTATUS[0]}' | tail -n 1)\" = 141") == 0 ? 0
                                                                                                         : 3;
}

static void inherited_signal_settings_are_reset(void **state)
{
    (void)state;
    assert_int_equal(code_of(with_signals_of_others), 0);
}

static void on_term(int number)
{
    (void)number;
    _exit(5);
}

/* Creates an orphan, waits until the orphan is reaped, and asks the parent process to send a signal. */
[[noreturn]] static void be_the_program(void)
{
    int ends[2];
    pid_t orphan = 0;
    sigset_t none;
    signal(SIGTERM, on_term);
    sigemptyset(&none);
    sigprocmask(SIG_SETMASK, &none, NULL);
    if (pipe(ends))
        _exit(1);
    pid_t middle = fork();
    if (middle == 0) {
        orphan = fork();
        _exit(orphan && write(ends[1], &orphan, sizeof orphan) != sizeof orphan);
    }
    waitpid(middle, NULL, 0);
    if (read(ends[0], &orphan, sizeof orphan) != sizeof orphan)
        _exit(1);
    alarm(time_limit_ms() / 1000);
    while (kill(orphan, 0) == 0)
        usleep(1000);
    kill(getppid(), SIGTERM);
    for (;;)
        pause();
}

static int as_process_1(void)
{
    sigset_t all;
    sigfillset(&all);
    sigprocmask(SIG_SETMASK, &all, NULL);
    prctl(PR_SET_CHILD_SUBREAPER, 1);
    pid_t child = fork();
    if (child == 0)
        be_the_program();
    return startup_tend(child);
}

static void pid_1_forwards_signals_and_reaps_children(void **state)
{
    (void)state;
    assert_int_equal(code_of(as_process_1), 5);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(closed_standard_descriptors_are_reopened),
        cmocka_unit_test(inherited_signal_settings_are_reset),
        cmocka_unit_test(pid_1_forwards_signals_and_reaps_children),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
