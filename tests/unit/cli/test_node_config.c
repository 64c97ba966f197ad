/* test_node_config.c - the settings that one node gets from a cluster config and the command line. */
#include "../supervisor/machine/literal.h"

#include "files.h"
#include "cli/node_config.h"

/* 203.0.113.0/24 is reserved for documentation. */
#define LOCAL  "nodes = { { id = \"a@127.0.0.1:1001\" }, { id = \"b@127.0.0.1:1002\" } }"
#define REMOTE "nodes = { { id = \"a@203.0.113.1:1001\" }, { id = \"b@203.0.113.2:1001\" } }"
#define SECRET "0123456789abcdef0123456789abcdef"

struct fixture {
    struct run_settings run;
    struct up_settings up;
    struct files files;
    struct capture captured;
    char boot[16384];
};

static int setup(void **state)
{
    struct fixture *f = *state = calloc(1, sizeof *f);
    run_settings_init(&f->run);
    files_make(&f->files);
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;
    run_settings_fini(&f->run);
    up_settings_fini(&f->up);
    files_remove(&f->files);
    free(f);
    return 0;
}

static void load(struct fixture *f, const char *path, const char *config)
{
    struct buf term = literal(config);
    run_settings_fini(&f->run);
    run_settings_init(&f->run);
    up_settings_fini(&f->up);
    assert_int_equal(cli_parse_config(path, "", &f->up, term.data, term.len), 0);
    buf_fini(&term);
}

/* Returns the exit code of preparing the node with these options, which are separated by spaces. */
static int apply_at(struct fixture *f, const char *path, const char *config, const char *name,
                    const char *options)
{
    const struct cli_command command = {.options = run_common_options, .host_options = true};
    const struct up_node *node;
    char line[1024], *argv[32];
    int argc = 0, first;
    load(f, path, config);
    snprintf(line, sizeof line, "%s", options);
    for (char *word = strtok(line, " "); word; word = strtok(NULL, " "))
        argv[argc++] = word;
    f->run.node = name;

    uint8_t empty_map = 0x80;
    const struct buf value = {.data = &empty_map, .len = 1};
    capture_begin(&f->captured);
    int code = cli_parse(&command, argc, argv, &f->run, &f->run.host, &first);
    code = code ? code : node_config_apply(&f->run, path, &value, &f->up, &node);
    capture_end(&f->captured);
    if (!code) {
        size_t len = term_print(f->run.boot.data, f->run.boot.len, f->boot, sizeof f->boot);
        assert_true(len < sizeof f->boot / 2); /* nothing was cut off */
    }
    return code;
}

static int apply(struct fixture *f, const char *config, const char *name, const char *options)
{
    return apply_at(f, "app/cluster.lua", config, name, options);
}

static int check_launch(struct fixture *f, const char *config)
{
    load(f, "cluster.lua", config);
    capture_begin(&f->captured);
    int code = node_config_check_launch("cluster.lua", &f->up, &f->run.host.given);
    capture_end(&f->captured);
    return code;
}

static void node_is_chosen_by_name_or_id(void **state)
{
    struct fixture *f = *state;
    assert_int_equal(apply(f, "{" LOCAL "}", "b", ""), 0);
    expect_text(f->boot, "node_name = \"b\"");
    expect_text(f->boot, "seeds = {\"a@127.0.0.1:1001\", \"b@127.0.0.1:1002\"}");
    expect_text(f->boot, "absolute_path = \"/");
    expect_text(f->boot, "/app/cluster.lua\"");
    assert_int_equal(f->run.host.settings.expect_nodes, 2);
    assert_int_equal(apply(f, "{" LOCAL "}", "a@127.0.0.1:1001", "--expect-nodes 1"), 0);
    expect_text(f->boot, "node_name = \"a\"");
    assert_int_equal(f->run.host.settings.expect_nodes, 1);
}

static void unknown_or_ambiguous_name_lists_the_valid_ones(void **state)
{
    struct fixture *f = *state;
    assert_int_equal(apply(f, "{" LOCAL "}", "c", ""), EXIT_USAGE);
    expect_text(f->captured.err,
                "app/cluster.lua: nodes: there is no node 'c'; --node (DOZOR_NODE) must be one of a, b\n");
    assert_int_equal(
        apply(f, "{ nodes = { { id = \"a@127.0.0.1:1\" }, { id = \"a@127.0.0.1:2\" } } }", "a", ""),
        EXIT_USAGE);
    expect_text(f->captured.err, "several nodes are named 'a'");
    expect_text(f->captured.err, "one of a@127.0.0.1:1, a@127.0.0.1:2\n");
}

static void options_override_the_nodes_host_which_overrides_the_configs(void **state)
{
    struct fixture *f = *state;
    assert_int_equal(apply(f,
                           "{ nodes = { { id = \"a@127.0.0.1:1\", host = { workers = 2, spin_us = 2 } } },"
                           "  host = { workers = 1, spin_us = 1, max_turn_ms = 1 } }",
                           "a", "--workers 3"),
                     0);
    assert_int_equal(f->run.host.settings.workers, 3);
    assert_int_equal(f->run.host.settings.spin_us, 2);
    assert_int_equal(f->run.host.settings.max_turn_ms, 1);
}

static void store_directory_is_relative_to_where_it_was_given(void **state)
{
    struct fixture *f = *state;
    const char *store = f->run.host.settings.store;
    assert_int_equal(apply(f, "{" LOCAL "}", "a", ""), 0);
    assert_string_equal(store, "shared:app/dozor-state/cluster");
    assert_int_equal(apply(f, "{ host = { store = \"data\" }," LOCAL "}", "a", ""), 0);
    assert_string_equal(store, "shared:app/data/cluster");
    assert_int_equal(apply(f, "{ host = { store = \"memory\" }," LOCAL "}", "a", "--store data"), 0);
    assert_string_equal(store, "shared:data/cluster");
}

static void only_nodes_on_one_machine_get_successive_ports(void **state)
{
    struct fixture *f = *state;
    const struct host_settings *host = &f->run.host.settings;
    assert_int_equal(
        apply(f, "{ host = { metrics = \"[::1]:9000\", dashboard = \"localhost:0\" }," LOCAL "}", "b", ""),
        0);
    assert_string_equal(host->metrics, "[::1]:9001");
    assert_string_equal(host->dashboard, "localhost:0");
    assert_int_equal(
        apply(f, "{ host = { metrics = \"0.0.0.0:9000\" }, cluster = { insecure = true }," REMOTE "}", "b",
              ""),
        0);
    assert_string_equal(host->metrics, "0.0.0.0:9000");
    assert_int_equal(apply(f,
                           "{ nodes = { { id = \"a@127.0.0.1:1\" }, { id = \"b@127.0.0.1:2\", host = { "
                           "metrics = \"0.0.0.0:7\" } } } }",
                           "b", "--dashboard 127.0.0.1:8"),
                     0);
    assert_string_equal(host->metrics, "0.0.0.0:7");
    assert_string_equal(host->dashboard, "127.0.0.1:8");
    assert_int_equal(check_launch(f, "{ host = { metrics = \"127.0.0.1:65535\" }," LOCAL "}"), EXIT_FAILED);
    expect_text(f->captured.err, "cluster.lua: host.metrics: nodes[2] would get port 65536");
}

static void config_is_validated_after_the_options(void **state)
{
    struct fixture *f = *state;
    char options[512];
    files_write(&f->files, "secret", SECRET "\n");
    snprintf(options, sizeof options, "--secret-file %s --seeds z@203.0.113.9:1 --listen 0.0.0.0:5",
             f->files.path);
    assert_int_equal(apply(f, "{" REMOTE "}", "b", ""), EXIT_FAILED);
    expect_text(f->captured.err, "nodes[2]: '203.0.113.2' is not a loopback address");
    assert_int_equal(apply(f, "{ cluster = { secret = \"short\" }," REMOTE "}", "b", options), 0);
    expect_text(f->boot, SECRET);
    expect_text(f->boot, "seeds = {\"z@203.0.113.9:1\"}");
    expect_text(f->boot, "listen = \"0.0.0.0:5\"");
    assert_int_equal(apply(f, "{ cluster = { secret_file = \"missing\" }," REMOTE "}", "b", options), 0);
}

static void secret_file_is_relative_to_the_config(void **state)
{
    struct fixture *f = *state;
    char path[512];
    snprintf(path, sizeof path, "%s/cluster.lua", f->files.dir);
    files_write(&f->files, "secret", SECRET "\n");
    assert_int_equal(apply_at(f, path, "{ cluster = { secret_file = \"secret\" }," REMOTE "}", "a", ""), 0);
    expect_text(f->boot, "secret = \"" SECRET "\"");
    assert_null(strstr(f->boot, "secret_file = \""));
    assert_int_equal(apply(f, "{ cluster = { secret_file = \"secret\" }," REMOTE "}", "a", ""), EXIT_FAILED);
    expect_text(f->captured.err, "app/cluster.lua: cluster.secret_file: app/secret: No such file");
}

static void attributes_override_the_config_by_key(void **state)
{
    struct fixture *f = *state;
    const char *config =
        "{ nodes = { { id = \"a@127.0.0.1:1\", attributes = { role = \"core\", n = 1 } } } }";
    assert_int_equal(apply(f, config, "a", "--attribute n=2 --attribute n=3"), 0);
    expect_text(f->boot, "attributes = {role = \"core\", n = 3}");
    assert_int_equal(apply(f, config, "a", "--attribute role"), EXIT_USAGE);
    expect_text(f->captured.err, "--attribute: expected KEY=VALUE, got 'role'");
}

static void shared_supervisors_on_several_machines_need_a_database(void **state)
{
    struct fixture *f = *state;
    const char *config = "{ cluster = { insecure = true }, shared_supervisors = { \"s\" }," REMOTE "}";
    assert_int_equal(apply(f, config, "a", ""), EXIT_FAILED);
    expect_text(f->captured.err, "app/cluster.lua: host.store: ");
    expect_text(f->captured.err, "b@203.0.113.2:1001 is on another machine");
    assert_int_equal(apply(f, config, "a", "--store memory"), EXIT_FAILED);
    assert_int_equal(apply(f, config, "a", "--store postgresql://db/app"), 0);
    assert_int_equal(apply(f, "{ shared_supervisors = { \"s\" }," LOCAL "}", "a", ""), 0);
    assert_int_equal(
        apply(f, "{ cluster = { insecure = true }, shared_supervisors = {}," REMOTE "}", "a", ""), 0);
}

static void launch_needs_addresses_of_this_machine(void **state)
{
    struct fixture *f = *state;
    assert_int_equal(
        check_launch(f, "{ nodes = { { id = \"a@127.0.0.1:1\" }, { id = \"b@203.0.113.2:1\" } } }"),
        EXIT_FAILED);
    expect_text(f->captured.err, "cluster.lua: nodes[2].id: cannot listen on 203.0.113.2");
    expect_text(f->captured.err, "dozor up --node b cluster.lua");
    assert_int_equal(
        check_launch(f, "{ nodes = { { id = \"a@127.0.0.1:1\", host = { metrics = \"203.0.113.1:1\" } } } }"),
        EXIT_FAILED);
    expect_text(f->captured.err, "nodes[1].host.metrics: cannot listen");
    assert_int_equal(
        check_launch(f,
                     "{ cluster = { listen = \"127.0.0.1:1\" }, nodes = { { id = \"a@203.0.113.1:1\" } } }"),
        0);
}

static void launch_validates_every_node_first(void **state)
{
    struct fixture *f = *state;
    assert_int_equal(check_launch(f, "{ nodes = { { id = \"a@127.0.0.1:1\" }, { id = \"b@0.0.0.0:2\" } } }"),
                     EXIT_FAILED);
    expect_text(f->captured.err, "nodes[2]: '0.0.0.0' is not a loopback address");
    assert_int_equal(
        check_launch(f, "{ cluster = { suspect_after_ms = 900, down_after_ms = 300 }," LOCAL "}"),
        EXIT_FAILED);
    expect_text(f->captured.err, "nodes[1]: down_after_ms (300) must be greater than suspect_after_ms");
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(node_is_chosen_by_name_or_id),
        TEST(unknown_or_ambiguous_name_lists_the_valid_ones),
        TEST(options_override_the_nodes_host_which_overrides_the_configs),
        TEST(store_directory_is_relative_to_where_it_was_given),
        TEST(only_nodes_on_one_machine_get_successive_ports),
        TEST(config_is_validated_after_the_options),
        TEST(secret_file_is_relative_to_the_config),
        TEST(attributes_override_the_config_by_key),
        TEST(shared_supervisors_on_several_machines_need_a_database),
        TEST(launch_needs_addresses_of_this_machine),
        TEST(launch_validates_every_node_first),
    };

    /* The boot value has a copy of the environment, which could contain any text. */
    static char *no_variables[] = {NULL};
    environ = no_variables;
    return cmocka_run_group_tests(tests, NULL, NULL);
}
