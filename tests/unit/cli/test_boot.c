/* test_boot.c - the settings that a node of a config gets, and what the first node then starts. */
#include "hosted.h"

#include "cli/boot.h"

static struct up_settings up;

static void read_up(const char *text)
{
    struct field_error error;
    struct buf term = literal(text);
    if (up_settings_read(&up, term.data, term.len, &error))
        fail_msg("%s", error.message);
    buf_fini(&term);
}

static int read_bytes(struct boot *boot, const void *data, size_t len)
{
    struct buf bytes;
    buf_init(&bytes);
    assert_int_equal(buf_append(&bytes, data, len), 0);
    return boot_take(boot, &bytes);
}

static int read_text(struct boot *boot, const char *text)
{
    struct buf term = literal(text);
    int err = read_bytes(boot, term.data, term.len);
    buf_fini(&term);
    return err;
}

/* Reads the boot data for node `index` into `boot`, and formats its cluster config as a string. */
static void told(size_t index, struct boot *boot, char *cluster, size_t size)
{
    struct buf bytes;
    buf_init(&bytes);
    assert_int_equal(boot_write(&bytes, &up, index, NULL, NULL), 0);
    assert_int_equal(read_bytes(boot, bytes.data, bytes.len), 0);
    term_print(boot->cluster, boot->cluster_len, cluster, size);
    buf_fini(&bytes);
}

static void each_node_gets_its_own_config_and_only_the_first_gets_supervisors(void **state)
{
    struct boot boot;
    char cluster[1024], nodes[256];
    (void)state;
    read_up("{ cluster = { attributes = { zone = \"all\" }, down_after_ms = 7000 }, supervisors = { { "
            "children = {} } },"
            "  nodes = { { id = \"a@127.0.0.1:1001\" }, { id = \"b@127.0.0.1:1002\", attributes = { zone = "
            "\"b\" } } } }");
    told(0, &boot, cluster, sizeof cluster);
    expect_text(cluster, "node_name = \"a\"");
    expect_text(cluster, "port = 1001");
    expect_text(cluster, "zone = \"all\"");
    expect_text(cluster, "down_after_ms = 7000");
    expect_text(cluster, "seeds = {\"a@127.0.0.1:1001\", \"b@127.0.0.1:1002\"}");
    term_print(boot.nodes, boot.nodes_len, nodes, sizeof nodes);
    assert_string_equal(nodes, "{\"a@127.0.0.1:1001\", \"b@127.0.0.1:1002\"}");
    term_print(boot.start, boot.start_len, cluster, sizeof cluster);
    expect_text(cluster, "children");
    boot_fini(&boot);
    told(1, &boot, cluster, sizeof cluster);
    expect_text(cluster, "node_name = \"b\"");
    expect_text(cluster, "zone = \"b\"");
    term_print(boot.start, boot.start_len, cluster, sizeof cluster);
    assert_null(strstr(cluster, "children"));
    boot_fini(&boot);
    up_settings_fini(&up);
}

static void explicit_seeds_are_preserved(void **state)
{
    struct boot boot;
    char cluster[1024];
    (void)state;
    read_up("{ cluster = { seeds = { \"z@127.0.0.1:9\" } }, nodes = { { id = \"a@127.0.0.1:1001\" } } }");
    told(0, &boot, cluster, sizeof cluster);
    expect_text(cluster, "seeds = {\"z@127.0.0.1:9\"}");
    assert_int_equal(up.cluster.seeds.count, 1);
    boot_fini(&boot);
    up_settings_fini(&up);
}

static void malformed_boot_data_is_rejected(void **state)
{
    static const char *const texts[] = {"{ 1 }", "{ cluster = {} }", "{ nodes = {} }", "5"};
    struct boot boot;
    (void)state;
    for (size_t i = 0; i < sizeof texts / sizeof texts[0]; i++) {
        assert_int_equal(read_text(&boot, texts[i]), ERR_FORMAT);
        boot_fini(&boot);
    }
    assert_int_not_equal(read_bytes(&boot, "\x82\xa1", 2), 0);
    boot_fini(&boot);
    assert_int_not_equal(read_bytes(&boot, "", 0), 0);
    boot_fini(&boot);
}

static bool the_last_runs(struct hosted *f)
{
    return !dz_process_is_none(dz_host_find_process(f->host, "two"));
}

static void start_with(struct hosted *f, struct boot *boot, const char *message)
{
    assert_int_equal(read_text(boot, message), 0);
    boot_share(boot, &f->host->core.vm_shared);
    assert_int_equal(dz_host_start(f->host), 0);
    assert_int_equal(boot_without_script(f->host), 0);
}

static void the_supervisors_start_one_after_another(void **state)
{
    struct hosted *f = *state;
    struct boot boot;
    start_with(f, &boot,
               "{ cluster = {}, nodes = { \"local@127.0.0.1:0\" }, start = { supervisors = {"
               "  { name = \"one\", children = {} }, { name = \"two\", children = {} } } } }");
    hosted_until(f, the_last_runs);
    assert_false(dz_process_is_none(dz_host_find_process(f->host, "one")));
    dz_host_shutdown(f->host, 0);
    assert_int_equal(dz_host_wait(f->host), 0);
    boot_fini(&boot);
}

static void failed_supervisor_start_exits_with_code_one(void **state)
{
    struct hosted *f = *state;
    struct boot boot;
    start_with(f, &boot,
               "{ cluster = {}, nodes = {}, start = { path = \"c.lua\", supervisors = {"
               "  { name = \"one\", children = {} },"
               "  { children = { { id = \"c\", behavior = \"nobody knows it\" } } } } } }");
    assert_int_equal(dz_host_wait(f->host), 1);
    expect_text(hosted_log(f), "dozor: c.lua: supervisors[2]: behavior_not_found: ");
    expect_text(f->logged, "nobody knows it");
    boot_fini(&boot);
}

/* Moves the clock first, because the wait may not have begun yet. */
static bool has_warned(struct hosted *f)
{
    hosted_skip(f, 10001);
    return strstr(hosted_log(f), "pinned to a missing node") != NULL;
}

static void waiting_for_a_missing_node_is_logged_once(void **state)
{
    struct hosted *f = *state;
    struct boot boot;
    start_with(f, &boot,
               "{ cluster = {}, nodes = { \"local@127.0.0.1:0\", \"late@127.0.0.1:1\" },"
               "  start = { supervisors = { { children = { { id = \"c\", behavior = \"cache\","
               "    node_selector = { node = \"late@127.0.0.1:1\" } } } } } } }");
    hosted_sync(f);
    assert_null(strstr(hosted_log(f), "pinned to a"));
    hosted_until(f, has_warned);
    expect_text(f->logged, "missing=late@127.0.0.1:1");
    for (int i = 0; i < 5; i++)
        hosted_skip(f, 10001);
    assert_null(strstr(strstr(hosted_log(f), "pinned to a") + 1, "pinned to a"));
    assert_int_equal(dz_host_process_count(f->host), 0);
    dz_host_shutdown(f->host, 0);
    assert_int_equal(dz_host_wait(f->host), 0);
    boot_fini(&boot);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_node_gets_its_own_config_and_only_the_first_gets_supervisors),
        cmocka_unit_test(explicit_seeds_are_preserved),
        cmocka_unit_test(malformed_boot_data_is_rejected),
        cmocka_unit_test_setup_teardown(the_supervisors_start_one_after_another, hosted_setup_new,
                                        hosted_teardown),
        cmocka_unit_test_setup_teardown(failed_supervisor_start_exits_with_code_one, hosted_setup_new,
                                        hosted_teardown),
        cmocka_unit_test_setup_teardown(waiting_for_a_missing_node_is_logged_once, hosted_setup_new,
                                        hosted_teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
