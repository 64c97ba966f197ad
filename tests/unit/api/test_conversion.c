/* test_conversion.c - reading an array as a map, and a map as an array. */
#include "hosted.h"

static dz_reader reader_of(struct hosted *f, const char *lua)
{
    dz_builder_clear(f->b);
    assert_int_equal(dz_builder_lua(f->b, lua, NULL), 0);
    return dz_builder_read(f->b);
}

static int64_t next_int(dz_reader *r)
{
    int64_t n = 0;
    assert_true(dz_reader_int(r, &n));
    return n;
}

static void nested_arrays_are_read_as_maps(void **state)
{
    uint32_t count;
    dz_reader r = reader_of(*state, "{ { { 7 }, {}, { 8, 9 } }, 'after' }");
    assert_true(dz_reader_array(&r, NULL));
    assert_true(dz_reader_map(&r, &count) && count == 3);
    assert_true(next_int(&r) == 1 && dz_reader_array(&r, NULL) && next_int(&r) == 7);
    assert_true(next_int(&r) == 2 && dz_reader_map(&r, &count) && count == 0);
    assert_true(next_int(&r) == 3 && dz_reader_map(&r, &count) && count == 2);
    for (int i = 0; i < 2; i++) {
        dz_reader copy = r;
        assert_true(next_int(&copy) == 1 && next_int(&copy) == 8 && next_int(&copy) == 2);
        assert_true(dz_reader_skip(&copy) && dz_reader_is(&copy, "after") && dz_reader_skip(&copy));
        assert_int_equal(dz_reader_type(&copy), DZ_TYPE_NONE);
    }
}

static void holes_are_nil_in_an_array_and_absent_from_a_map(void **state)
{
    struct hosted *f = *state;
    uint32_t count;
    dz_reader r = reader_of(f, "{ [4] = 40, [1] = 10, [3] = { a = 1 } }"), a;
    assert_true(dz_reader_type(&r) == DZ_TYPE_MAP && dz_reader_array(&r, &count) && count == 4);
    assert_true(next_int(&r) == 10 && dz_reader_nil(&r));
    assert_true(dz_reader_find(&r, "a", &a) && next_int(&a) == 1 && dz_reader_type(&a) == DZ_TYPE_NONE);
    assert_true(dz_reader_skip(&r) && next_int(&r) == 40);
    dz_builder_clear(f->b);
    dz_builder_array(f->b, 2);
    dz_builder_nil(f->b);
    dz_builder_int(f->b, 20);
    r = dz_builder_read(f->b);
    assert_true(dz_reader_map(&r, &count) && count == 1 && next_int(&r) == 2 && next_int(&r) == 20);
}

static void a_map_with_other_keys_is_not_an_array(void **state)
{
    const char *maps[] = {"{ 1, a = 2 }", "{ [0] = 1 }", "{ [1.5] = 1 }", "{ [2 ^ 31] = 1 }"};
    for (size_t i = 0; i < sizeof maps / sizeof maps[0]; i++) {
        uint32_t count = 9;
        dz_reader r = reader_of(*state, maps[i]);
        assert_false(dz_reader_array(&r, &count) || count);
        assert_true(dz_reader_map(&r, NULL));
    }
}

/* --- the readers that a host provides --- */

static int count_pairs(dz_reader *value)
{
    uint32_t count;
    return dz_reader_map(value, &count) ? (int)count : -1;
}

static int meter_init(dz_context *context, dz_reader *args, void **state)
{
    (void)context, (void)args;
    return (*state = calloc(1, sizeof(int))) ? 0 : -1;
}

/* The message is a map. Its size becomes the state, and the reply is the previous state. */
static int meter_call(dz_context *context, void *state, dz_reader *message, dz_from from, dz_builder *reply)
{
    (void)context, (void)from;
    dz_builder_array(reply, 1);
    dz_builder_int(reply, *(int *)state);
    return (*(int *)state = count_pairs(message)) < 0 ? -1 : 0;
}

static int meter_save(dz_context *context, const void *state, dz_builder *value)
{
    (void)context;
    dz_builder_map(value, (uint32_t) * (const int *)state);
    for (int i = 1; i <= *(const int *)state; i++) {
        dz_builder_int(value, i);
        dz_builder_int(value, 230);
    }
    return 0;
}

static int meter_load(dz_context *context, void *state, dz_reader *value)
{
    (void)context;
    return (*(int *)state = count_pairs(value)) < 0 ? -1 : 0;
}

static int call_meter(struct hosted *f, const char *address, const char *message)
{
    dz_reader reply;
    dz_host_call_address(f->host, address, hosted_value(f, message), time_limit_ms(), NULL, dz_future_done,
                         f->future);
    if (dz_future_wait(f->future, &reply))
        return -1;
    assert_true(count_pairs(&reply) == 1 && next_int(&reply) == 1);
    return (int)next_int(&reply);
}

static void messages_replies_and_saved_state_are_read_as_maps(void **state)
{
    dz_native_behavior meter = {
        .size = sizeof meter, .init = meter_init, .call = meter_call, .free_state = free};
    dz_host_options options;
    dz_process supervisor;
    struct hosted *f = *state;
    hosted_options(f, &options);
    options.store = "memory";
    assert_int_equal(dz_host_new(&f->host, &options), 0);
    assert_int_equal(dz_host_register_behavior(f->host, "plain", &meter), 0);
    meter.save = meter_save;
    meter.load = meter_load;
    assert_int_equal(dz_host_register_behavior(f->host, "durable", &meter), 0);
    assert_int_equal(dz_host_start(f->host), 0);
    const char *spec = "{ name = \"m\", children = { { id = \"p\", behavior = \"plain\" }, "
                       "{ id = \"d\", behavior = \"durable\" } } }";
    assert_int_equal(hosted_supervise(f, spec, &supervisor), 0);
    assert_int_equal(call_meter(f, "<@m/p>", "{ 5, 6 }"), 0);
    assert_int_equal(call_meter(f, "<@m/p>", "{}"), 2);
    assert_int_equal(call_meter(f, "<@m/d>", "{ 5, 6 }"), 0);
    assert_int_equal(call_meter(f, "<@m/d>", "\"crash\""), -1);
    assert_int_equal(call_meter(f, "<@m/d>", "{}"), 2);
}

static int setup(void **state)
{
    *state = hosted_empty();
    return 0;
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, hosted_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(nested_arrays_are_read_as_maps),
        TEST(holes_are_nil_in_an_array_and_absent_from_a_map),
        TEST(a_map_with_other_keys_is_not_an_array),
        TEST(messages_replies_and_saved_state_are_read_as_maps),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
