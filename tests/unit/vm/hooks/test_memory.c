/* Limits and blame, with sizes made up. */
#include "vm/hooks/memory.h"

#include <setjmp.h>
#include <stdarg.h>
#include <cmocka.h>
#include <string.h>

#define MB ((size_t)1 << 20)

static struct pid process(uint32_t slot)
{
    return (struct pid){0, slot, 1};
}

static bool lives(void *ctx, struct pid pid)
{
    const struct pid *dead = ctx;
    return !dead || !pid_eq(*dead, pid);
}

/* A turn of the process that leaves `bytes` more in use. */
static void turn(struct memory *m, uint32_t slot, size_t bytes)
{
    memory_note_turn(m, NULL);
    m->used += bytes;
    memory_note_turn(m, &(struct proc){.pid = process(slot), .slot = &(struct slot){.rank = RANK_USER}});
}

static void expect_blame(const struct memory *m, struct pid current, struct pid *dead, uint32_t slot)
{
    assert_int_equal(memory_choose_victim(m, current, lives, dead).slot, slot);
}

static void hard_limit_is_a_quarter_higher_but_at_least_64_megabytes(void **state)
{
    (void)state;
    struct memory m;
    memory_init(&m, NULL);
    assert_true(m.alarm == SIZE_MAX && m.hard == SIZE_MAX);
    memory_set_limit(&m, 0);
    assert_true(m.alarm == SIZE_MAX);
    memory_set_limit(&m, 100);
    assert_int_equal(m.alarm, 100 * MB);
    assert_int_equal(m.hard, 164 * MB);
    memory_set_limit(&m, 1000);
    assert_int_equal(m.hard, 1250 * MB);
}

static void turn_that_allocated_the_excess_is_blamed(void **state)
{
    (void)state;
    struct memory m;
    memory_init(&m, NULL);
    memory_set_limit(&m, 100);
    turn(&m, 1, 70 * MB);
    memory_note_turn(&m, NULL);
    m.used += 40 * MB; /* the present turn's, of 2 */
    expect_blame(&m, process(2), NULL, 2);
}

static void process_that_allocates_over_many_turns_is_found(void **state)
{
    (void)state;
    struct memory m;
    memory_init(&m, NULL);
    memory_set_limit(&m, 100);
    for (int i = 0; i < 100; i++) {
        turn(&m, 1, MB);
        turn(&m, 2, 1000);
    }
    turn(&m, 3, 5 * MB);
    memory_note_turn(&m, NULL);
    m.used += 2 * MB;
    expect_blame(&m, process(2), NULL, 1);
    struct pid dead = process(1);
    expect_blame(&m, process(2), &dead, 3);
    expect_blame(&m, PID_NONE, &dead, 3);
}

static void small_allocations_do_not_evict_the_largest_allocators(void **state)
{
    (void)state;
    struct memory m;
    memory_init(&m, NULL);
    memory_set_limit(&m, 10);
    turn(&m, 99, 50 * MB);
    for (uint32_t i = 1; i <= 3 * MEMORY_EATERS; i++)
        turn(&m, i, MB);
    turn(&m, 98, 1000);
    expect_blame(&m, PID_NONE, NULL, 99);
    for (uint32_t i = 0; i < MEMORY_EATERS; i++)
        assert_int_not_equal(m.eaters[i].pid.slot, 98);
}

static void no_process_is_blamed_without_allocation_records(void **state)
{
    (void)state;
    struct memory m;
    memory_init(&m, NULL);
    memory_set_limit(&m, 10);
    m.used = 20 * MB;
    expect_blame(&m, PID_NONE, NULL, 0);
    expect_blame(&m, process(4), NULL, 4);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(hard_limit_is_a_quarter_higher_but_at_least_64_megabytes),
        cmocka_unit_test(turn_that_allocated_the_excess_is_blamed),
        cmocka_unit_test(process_that_allocates_over_many_turns_is_found),
        cmocka_unit_test(small_allocations_do_not_evict_the_largest_allocators),
        cmocka_unit_test(no_process_is_blamed_without_allocation_records),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
