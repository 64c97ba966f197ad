/* test_fatal.c - how the program dies of a fatal signal. tests/integration/fatal.sh crashes the real program. */
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>
#include <cmocka.h>

#include "base/signal_stack.h"
#include "cli/fatal.h"
#include "sched/carrier.h"

static char report[16384];

/* Raises the signal in a child process whose SIGSEGV had the handler `before`. Returns the wait status. */
static int crash(int number, void (*before)(int), void *worker)
{
    int status = 0;
    FILE *output = tmpfile();
    assert_non_null(output);
    pid_t child = fork();
    if (child == 0) {
        dup2(fileno(output), STDERR_FILENO);
        setrlimit(RLIMIT_CORE, &(struct rlimit){0, 0});
        sigaltstack(&(stack_t){.ss_flags = SS_DISABLE}, NULL);
        struct carrier carrier = {.running = worker};
        SIGNAL_STACK(&carrier);
        signal(SIGSEGV, before);
        fatal_install();
        raise(number);
        _exit(0);
    }
    assert_int_equal(waitpid(child, &status, 0), child);
    rewind(output);
    report[fread(report, 1, sizeof report - 1, output)] = '\0';
    fclose(output);
    return status;
}

static void program_dies_of_the_signal_that_it_reports(void **state)
{
    (void)state;
    const int numbers[] = {SIGSEGV, SIGBUS, SIGILL, SIGFPE, SIGABRT};
    for (size_t i = 0; i < sizeof numbers / sizeof numbers[0]; i++) {
        int status = crash(numbers[i], SIG_DFL, NULL);
        assert_true(WIFSIGNALED(status));
        assert_int_equal(WTERMSIG(status), numbers[i]);
        assert_non_null(strstr(report, "dozor: fatal signal SIG"));
    }
}

static void report_continues_after_a_second_fault(void **state)
{
    (void)state;
    const size_t len = 1u << 20;
    void *unreadable_worker = mmap(NULL, len, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    const int numbers[] = {SIGSEGV, SIGABRT};
    for (size_t i = 0; i < sizeof numbers / sizeof numbers[0]; i++) {
        int status = crash(numbers[i], SIG_DFL, unreadable_worker);
        assert_int_equal(WTERMSIG(status), numbers[i]);
        assert_non_null(strstr(report, "(cut short)\n  build id: "));
    }
    assert_int_equal(munmap(unreadable_worker, len), 0);
}

static void existing_handler_stays_installed(void **state)
{
    (void)state;
    int status = crash(SIGSEGV, _exit, NULL);
    assert_true(WIFEXITED(status));
    assert_int_equal(WEXITSTATUS(status), SIGSEGV);
    assert_string_equal(report, "");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(program_dies_of_the_signal_that_it_reports),
        cmocka_unit_test(report_continues_after_a_second_fault),
        cmocka_unit_test(existing_handler_stays_installed),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
