/* test_delay.c - messages that the system thread sends after a delay. */
#include "stepped_runtime.h"
#include "proc/delay.h"

static void notice_is_delivered_after_its_delay(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    stepped_init(&runtime);
    struct actor *a = stepped_actor(&runtime, 1, 'a');
    delay_notice(&runtime.threads[1], a->proc.pid, 96, 5, 20);
    delay_notice(&runtime.threads[0], a->proc.pid, 96, 6, 10);
    delay_notice(&runtime.threads[2], a->proc.pid, 96, 7, UINT64_MAX);
    stepped_turn(&runtime);
    stepped_pass_ms(&runtime, 9);
    stepped_expect(&runtime, "");
    stepped_pass_ms(&runtime, 1);
    stepped_expect(&runtime, "a notice -;");
    stepped_pass_ms(&runtime, 10);
    stepped_expect(&runtime, "a notice -;");
    delay_drop_all(&runtime.threads[0]);
    stepped_fini(&runtime);
}

static void delayed_kill_ends_a_process_that_is_still_alive(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    stepped_init(&runtime);
    struct actor *a = stepped_actor(&runtime, 1, 'a');
    delay_kill(&runtime.threads[1], a->proc.pid, 10);
    stepped_turn(&runtime);
    stepped_pass_ms(&runtime, 9);
    stepped_expect(&runtime, "");
    stepped_pass_ms(&runtime, 1);
    stepped_expect(&runtime, "a gone;");
    stepped_fini(&runtime);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(notice_is_delivered_after_its_delay),
        cmocka_unit_test(delayed_kill_ends_a_process_that_is_still_alive),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
