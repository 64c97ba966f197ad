/* core/vm/lib/sim.c: a script's word with the simulator that runs it; elsewhere nobody hears it. */
#include "../machine.h"

/* What a simulator was told. */
struct told {
    const char *phase;
    uint32_t checks;
    char journal[512];
};

static void tell(struct told *t, const char *what, uint32_t number, const char *text, size_t len)
{
    size_t at = strlen(t->journal);
    snprintf(t->journal + at, sizeof t->journal - at, "%s %u %.*s;", what, number, (int)len, text);
}

static const char *told_phase(void *ctx)
{
    return ((struct told *)ctx)->phase;
}

static uint32_t told_check(void *ctx, const char *name, size_t len)
{
    struct told *t = ctx;
    tell(t, "check", t->checks, name, len);
    return t->checks++;
}

static void told_held(void *ctx, uint32_t number)
{
    tell(ctx, "held", number, "", 0);
}

static void told_failed(void *ctx, uint32_t number, const char *why, size_t len)
{
    tell(ctx, "failed", number, why, len);
}

static void told_note(void *ctx, const char *text, size_t len)
{
    tell(ctx, "note", 0, text, len);
}

static const uint8_t *told_read(void *ctx, enum vm_file file, size_t from, size_t *len)
{
    tell(ctx, "read", (uint32_t)file, "", 0);
    *len = 3 - from;
    return (const uint8_t *)"abc" + from;
}

static bool told_write(void *ctx, enum vm_file file, size_t at, const void *data, size_t len, bool flush)
{
    tell(ctx, flush ? "flush" : "write", (uint32_t)file, data, len);
    return at == 7;
}

/* Runs the body under a simulator that writes down what it is told. */
static void simulated(struct told *t, uint64_t seed, const char *body)
{
    struct machine *m = machine_new();
    const struct vm_simulation simulation = {
        .ctx = t,
        .seed = seed,
        .phase = told_phase,
        .check = told_check,
        .held = told_held,
        .failed = told_failed,
        .note = told_note,
        .read = told_read,
        .write = told_write,
    };
    m->shared.simulation = &simulation;
    machine_run(m, body);
    machine_delete(m);
}

static void seed_and_phase_come_from_the_run(void **state)
{
    (void)state;
    struct told t = {.phase = "storm"};
    simulated(&t, 4294967297u, "eq(core.sim_seed(), 4294967297) eq(core.sim_phase(), 'storm')");
    t.phase = "settled";
    simulated(&t, 0, "eq(core.sim_seed(), 0) eq(core.sim_phase(), 'settled')");
    assert_string_equal(t.journal, "");
}

static void checks_are_reported_by_number(void **state)
{
    (void)state;
    struct told t = {.phase = "settled"};
    simulated(&t, 1,
              "eq(core.sim_check('a'), 0) eq(core.sim_check('b'), 1)\n"
              "core.sim_held(0) core.sim_held(0) core.sim_failed(1, 'b is gone')");
    assert_string_equal(t.journal, "check 0 a;check 1 b;held 0 ;held 0 ;failed 1 b is gone;");
}

static void note_is_passed_through_unchanged(void **state)
{
    (void)state;
    struct told t = {.phase = "calm"};
    simulated(&t, 1, "core.sim_note('') core.sim_note('twelve %d')");
    assert_string_equal(t.journal, "note 0 ;note 0 twelve %d;");
}

static void files_are_read_and_written_at_an_offset(void **state)
{
    (void)state;
    struct told t = {.phase = "storm"};
    simulated(&t, 1,
              "eq(core.sim_read('store', 0), 'abc') eq(core.sim_read('notes', 3), '')\n"
              "eq(core.sim_write('store', 7, 'x'), true) eq(core.sim_write('notes', 8, 'y', true), false)\n"
              "eq((pcall(core.sim_read, 'passwd', 0)), false)");
    assert_string_equal(t.journal, "read 0 ;read 4 ;write 0 x;flush 4 y;");
}

static void arguments_of_the_wrong_type_are_not_forwarded(void **state)
{
    (void)state;
    struct told t = {.phase = "calm"};
    simulated(&t, 1,
              "eq((pcall(core.sim_check)), false) eq((pcall(core.sim_note, {})), false)\n"
              "eq((pcall(core.sim_held, 'x')), false) eq((pcall(core.sim_failed, 0)), false)\n"
              "eq((pcall(core.sim_failed, 'x', 'why')), false)");
    assert_string_equal(t.journal, "");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(seed_and_phase_come_from_the_run),
        cmocka_unit_test(checks_are_reported_by_number),
        cmocka_unit_test(note_is_passed_through_unchanged),
        cmocka_unit_test(files_are_read_and_written_at_an_offset),
        cmocka_unit_test(arguments_of_the_wrong_type_are_not_forwarded),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
