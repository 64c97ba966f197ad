/* test_signal_stack.c - the alternate stack of a thread. tests/integration/fatal.sh overflows real stacks. */
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/mman.h>
#include <cmocka.h>

#include "base/signal_stack.h"

static stack_t original; /* a sanitizer's stack, if there is one */

static int remove_stack(void **state)
{
    (void)state;
    return sigaltstack(&(stack_t){.ss_flags = SS_DISABLE}, &original);
}

static int restore_stack(void **state)
{
    (void)state;
    return sigaltstack(&original, NULL);
}

static void stack_names_its_carrier_and_is_freed_with_its_scope(void **state)
{
    stack_t stack;
    {
        SIGNAL_STACK(state);
        assert_ptr_equal(signal_stack_carrier(), state);
        assert_int_equal(sigaltstack(NULL, &stack), 0);
        assert_int_equal(msync(stack.ss_sp, stack.ss_size, MS_ASYNC), 0);
    }
    assert_null(signal_stack_carrier());
    assert_int_equal(msync(stack.ss_sp, stack.ss_size, MS_ASYNC), -1);
}

static void existing_stack_stays_installed(void **state)
{
    SIGNAL_STACK(state);
    struct signal_stack *second = signal_stack_new(NULL);
    assert_null(second);
    signal_stack_delete(&second);
    assert_ptr_equal(signal_stack_carrier(), state);
}

static void only_the_signals_of_faults_are_unblocked(void **state)
{
    sigset_t set, old;
    sigfillset(&set);
    pthread_sigmask(SIG_SETMASK, &set, &old);
    SIGNAL_STACK(state);
    pthread_sigmask(SIG_SETMASK, &old, &set);
    assert_false(sigismember(&set, SIGSEGV) || sigismember(&set, SIGBUS) || sigismember(&set, SIGILL) ||
                 sigismember(&set, SIGFPE));
    assert_true(sigismember(&set, SIGTERM));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(stack_names_its_carrier_and_is_freed_with_its_scope),
        cmocka_unit_test(existing_stack_stays_installed),
        cmocka_unit_test(only_the_signals_of_faults_are_unblocked),
    };
    return cmocka_run_group_tests(tests, remove_stack, restore_stack);
}
