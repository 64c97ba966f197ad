/* test_api.c - the registry in which a program stores entries by name, and the structs that can grow. */
#include "base/alloc.h"
#include "hosted.h"

static int put(struct hosted *f, const char *name, int value)
{
    int *entry = mem_zalloc(2, sizeof *entry);
    entry[0] = value;
    entry[1] = rand(); /* not compared */
    return api_register(f->host, &f->host->modules, name, entry, sizeof *entry);
}

static void registering_a_name_again_succeeds_only_with_the_same_value(void **state)
{
    struct hosted *f = *state;
    assert_int_equal(put(f, "a", 1), 0);
    assert_int_equal(put(f, "a", 1), 0);
    assert_int_equal(put(f, "a", 2), ERR_EXIST);
    assert_int_equal(put(f, "b", 2), 0);
    assert_int_equal(*(int *)smap_get(&f->host->modules, "a", 1), 1);
}

static void names_have_from_1_to_255_bytes(void **state)
{
    char name[257];
    (void)state;
    memset(name, 'x', sizeof name);
    name[256] = 0;
    assert_true(api_is_name("a") && api_is_name(name + 1));
    assert_false(api_is_name(name) || api_is_name("") || api_is_name(NULL));
}

static int use_host_options(struct hosted *f, const void *options)
{
    (void)f;
    return dz_host_options_check(options, NULL, 0);
}

static int use_spawn_options(struct hosted *f, const void *options)
{
    dz_host_spawn(f->host, "recorder", NULL, options, dz_future_done, f->future);
    return dz_future_wait(f->future, NULL);
}

static int use_call_options(struct hosted *f, const void *options)
{
    char address[DZ_ADDRESS_MAX];
    assert_int_equal(dz_address(address, sizeof address, "jobs", "a"), 0);
    return dz_host_call_address(f->host, address, hosted_value(f, "1"), 1, options, NULL, NULL);
}

static int use_metric_options(struct hosted *f, const void *options)
{
    dz_metric *metric;
    return dz_host_define_metric(f->host, "jobs", options, &metric);
}

static int use_behavior(struct hosted *f, const void *behavior)
{
    static char name[] = "a";
    name[0]++;
    return dz_host_register_behavior(f->host, name, behavior);
}

/* Passes a valid struct to `use`, as programs with an older and with a newer dozor.h would. */
static void check_growth(struct hosted *f, int (*use)(struct hosted *, const void *), const void *valid,
                         size_t older_size)
{
    size_t words[64], size = *(const size_t *)valid, *added = &words[size / sizeof size];
    memset(words, 0xff, sizeof words); /* invalid in any field that is read by mistake */
    memcpy(words, valid, older_size);
    words[0] = older_size;
    assert_int_equal(use(f, words), 0);

    memcpy(words, valid, size);
    words[0] = size + sizeof *added;
    *added = 0;
    assert_int_equal(use(f, words), 0);
    *added = 1;
    assert_int_equal(use(f, words), ERR_ARGUMENT);

    const size_t invalid[] = {0, size - 1, (size_t)1 << 40};
    for (size_t i = 0; i < sizeof invalid / sizeof invalid[0]; i++) {
        words[0] = invalid[i];
        assert_int_equal(use(f, words), ERR_ARGUMENT);
    }
}

static int init_nothing(dz_context *context, dz_reader *args, void **state)
{
    (void)context, (void)args, (void)state;
    return 0;
}

static void every_options_struct_may_be_older_or_newer_than_the_library(void **state)
{
    dz_host_options host;
    dz_spawn_options spawn = {.size = sizeof spawn};
    dz_call_options call = {.size = sizeof call};
    dz_metric_options metric = {.size = sizeof metric, .type = DZ_METRIC_GAUGE};
    dz_native_behavior behavior = {.size = sizeof behavior, .init = init_nothing};
    dz_host_options_init(&host);
    check_growth(*state, use_host_options, &host, offsetof(dz_host_options, log_level));
    check_growth(*state, use_spawn_options, &spawn, offsetof(dz_spawn_options, node));
    check_growth(*state, use_call_options, &call, offsetof(dz_call_options, id));
    check_growth(*state, use_metric_options, &metric, offsetof(dz_metric_options, labels));
    check_growth(*state, use_behavior, &behavior, offsetof(dz_native_behavior, history_redact));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        HOSTED_NEW(registering_a_name_again_succeeds_only_with_the_same_value),
        cmocka_unit_test(names_have_from_1_to_255_bytes),
        HOSTED(every_options_struct_may_be_older_or_newer_than_the_library),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
