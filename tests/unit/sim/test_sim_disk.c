/* test_sim_disk.c - what remains of a file after a power cut, and the result of a write while the disk is failing. */
#include "../base/check.h"
#include <string.h>
#include "sim/sim_disk.h"

static bool append(struct sim_disk *d, struct sim_rand *rand, const char *text)
{
    return sim_disk_write(d, rand, false, d->bytes.len, text, strlen(text));
}

static void power_cut_keeps_a_prefix_with_all_flushed_bytes(void **state)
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
        sim_disk_cut_power(&d, &rand); /* the data is on the disk by now */
        assert_int_equal(d.bytes.len, len);
        buf_fini(&d.bytes);
    }
    assert_true(lost > 5 && torn > 50 && lost + torn < 195);
}

static void write_before_the_end_truncates_the_file(void **state)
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
    buf_fini(&d.bytes);
}

static void broken_disk_fails_every_write_but_may_store_some(void **state)
{
    (void)state;
    struct sim_rand rand = {.state = 1};
    struct sim_disk d = {0};
    for (int i = 0; i < 100; i++)
        assert_false(sim_disk_write(&d, &rand, true, d.bytes.len, "x", 1));
    assert_in_range(d.bytes.len, 5, 60);
    assert_true(sim_disk_write(&d, &rand, false, 0, "x", 1));
    assert_int_equal(d.bytes.len, 1);
    buf_fini(&d.bytes);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(power_cut_keeps_a_prefix_with_all_flushed_bytes),
        cmocka_unit_test(write_before_the_end_truncates_the_file),
        cmocka_unit_test(broken_disk_fails_every_write_but_may_store_some),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
