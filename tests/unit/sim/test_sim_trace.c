/* test_sim_trace.c - the trace of a run: its line count, and the hash that distinguishes runs. */
#include "../base/check.h"
#include <string.h>
#include "sim/sim_rand.h"
#include "sim/sim_trace.h"

static void runs_that_differ_in_anything_have_different_hashes(void **state)
{
    (void)state;
    uint64_t now = 5;
    struct sim_trace a, b;
    sim_trace_init(&a, false, &now);
    sim_trace_init(&b, false, &now);
    assert_true(a.hash == b.hash);
    sim_trace_note(&a, "h%d starts", 1);
    sim_trace_note(&b, "h%d starts", 1);
    assert_true(a.hash == b.hash);
    assert_int_equal(a.lines, 1);
    sim_trace_note(&a, "h%d starts", 2);
    sim_trace_note(&b, "h%d starts", 3);
    assert_true(a.hash != b.hash);
    sim_trace_init(&a, false, &now);
    sim_trace_init(&b, false, &now);
    sim_trace_note(&a, "the same");
    now++;
    sim_trace_note(&b, "the same"); /* the same text at a later time */
    assert_true(a.hash != b.hash);
}

static void a_step_is_counted_and_hashed_without_a_line(void **state)
{
    (void)state;
    uint64_t now = 5;
    struct sim_trace a, b;
    sim_trace_init(&a, false, &now);
    sim_trace_init(&b, false, &now);
    sim_trace_step(&a, 1);
    sim_trace_step(&b, 2);
    assert_int_equal(a.steps, 1);
    assert_int_equal(a.lines, 0);
    assert_true(a.hash != b.hash);
}

static void line_of_any_length_is_recorded(void **state)
{
    (void)state;
    uint64_t now = 5;
    char text[3000];
    struct sim_trace t;
    memset(text, 'x', sizeof text - 1);
    text[sizeof text - 1] = '\0';
    sim_trace_init(&t, false, &now);
    sim_trace_note(&t, "%s", text);
    assert_int_equal(t.lines, 1);
}

static void silent_trace_records_notes_only_if_they_are_printed(void **state)
{
    (void)state;
    uint64_t now = 5;
    struct sim_trace t;
    sim_trace_init(&t, false, &now);
    assert_true(sim_trace_records_notes(&t));
    t.silent = true;
    uint64_t hash = t.hash;
    sim_trace_note(&t, "h%d starts", 1);
    assert_false(sim_trace_records_notes(&t));
    assert_true(t.hash == hash && t.lines == 0);
    t.print = true;
    assert_true(sim_trace_records_notes(&t));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(runs_that_differ_in_anything_have_different_hashes),
        cmocka_unit_test(a_step_is_counted_and_hashed_without_a_line),
        cmocka_unit_test(line_of_any_length_is_recorded),
        cmocka_unit_test(silent_trace_records_notes_only_if_they_are_printed),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
