/* test_delay.c - messages that the system thread sends after a while. */
#include "rig.h"
#include "proc/delay.h"

static void notice_is_delivered_after_its_delay(void **state)
{
    (void)state;
    struct rig rig;
    rig_init(&rig);
    struct actor *a = rig_actor(&rig, 1, 'a');
    delay_notice(&rig.threads[1], a->proc.pid, 96, 5, 20);
    delay_notice(&rig.threads[0], a->proc.pid, 96, 6, 10);
    delay_notice(&rig.threads[2], a->proc.pid, 96, 7, UINT64_MAX);
    rig_turn(&rig);
    rig_pass_ms(&rig, 9);
    rig_expect(&rig, "");
    rig_pass_ms(&rig, 1);
    rig_expect(&rig, "a notice -;");
    rig_pass_ms(&rig, 10);
    rig_expect(&rig, "a notice -;");
    delay_drop_all(&rig.threads[0]);
    rig_fini(&rig);
}

static void delayed_kill_ends_a_process_that_is_still_alive(void **state)
{
    (void)state;
    struct rig rig;
    rig_init(&rig);
    struct actor *a = rig_actor(&rig, 1, 'a');
    delay_kill(&rig.threads[1], a->proc.pid, 10);
    rig_turn(&rig);
    rig_pass_ms(&rig, 9);
    rig_expect(&rig, "");
    rig_pass_ms(&rig, 1);
    rig_expect(&rig, "a gone;");
    rig_fini(&rig);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(notice_is_delivered_after_its_delay),
        cmocka_unit_test(delayed_kill_ends_a_process_that_is_still_alive),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
