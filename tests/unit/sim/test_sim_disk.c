/* test_sim_disk.c - what is left of a file when the power goes, and what a write says while nothing can be saved. */
#include "../base/check.h"
#include <string.h>
#include "sim/sim_disk.h"

static bool append(struct sim_disk *d, struct sim_rand *rand, const char *text)
{
    return sim_disk_write(d, rand, false, d->bytes.len, text, strlen(text));
}

static void a_power_cut_leaves_a_beginning_that_has_all_that_was_flushed(void **state)
{
    (void)state;
    struct sim_rand rand = {.state = 1};
    unsigned lost = 0, torn = 0;
    for (int i = 0; i < 200; i++) {
        struct sim_disk d = {0};
        assert_true(append(&d, &rand, "safe"));
        sim_disk_flush(&d);
        assert_true(append(&d, &rand, "perhaps"));
        sim_disk_cut_power(&d, &rand);
        assert_in_range(d.bytes.len, 4, 11);
        assert_memory_equal(d.bytes.data, "safeperhaps", d.bytes.len);
        lost += d.bytes.len == 4;
        torn += d.bytes.len > 4 && d.bytes.len < 11;
        size_t len = d.bytes.len;
        sim_disk_cut_power(&d, &rand); /* it is on the disk now */
        assert_int_equal(d.bytes.len, len);
        sim_disk_fini(&d);
    }
    assert_true(lost > 5 && torn > 50 && lost + torn < 195);
}

static void what_is_written_before_the_end_cuts_off_the_rest(void **state)
{
    (void)state;
    struct sim_rand rand = {.state = 1};
    struct sim_disk d = {0};
    append(&d, &rand, "one two");
    sim_disk_flush(&d);
    assert_true(sim_disk_write(&d, &rand, false, 4, "2", 1));
    assert_int_equal(d.bytes.len, 5);
    assert_memory_equal(d.bytes.data, "one 2", 5);
    assert_int_equal(d.flushed, 4);
    sim_disk_fini(&d);
}

static void while_it_is_broken_no_write_says_that_it_worked_and_some_have(void **state)
{
    (void)state;
    struct sim_rand rand = {.state = 1};
    struct sim_disk d = {0};
    for (int i = 0; i < 100; i++)
        assert_false(sim_disk_write(&d, &rand, true, d.bytes.len, "x", 1));
    assert_in_range(d.bytes.len, 5, 60);
    assert_true(sim_disk_write(&d, &rand, false, 0, "x", 1));
    assert_int_equal(d.bytes.len, 1);
    sim_disk_fini(&d);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_power_cut_leaves_a_beginning_that_has_all_that_was_flushed),
        cmocka_unit_test(what_is_written_before_the_end_cuts_off_the_rest),
        cmocka_unit_test(while_it_is_broken_no_write_says_that_it_worked_and_some_have),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
