/* test_launcher.c - the launcher of `dozor up`, with shell scripts as nodes: output, exits, restarts and graceful stops. */
#include "../supervisor/machine/literal.h"

#include <signal.h>
#include "files.h"
#include "cli/boot.h"
#include "cli/cli.h"
#include "cli/launcher.h"

#define LINE_MAX_BYTES (1u << 20) /* must match lua/dozor/cli/up.lua */

struct counted {
    struct cli_host host;
    const char *more; /* other fields of the config */
    struct files files;
    struct capture captured;
};

static int setup(void **state)
{
    struct counted *l = calloc(1, sizeof *l);
    files_make(&l->files);
    host_settings_init(&l->host.settings);
    l->more = "";
    *state = l;
    return 0;
}

static int teardown(void **state)
{
    struct counted *l = *state;
    string_list_fini(&l->host.given);
    files_remove(&l->files);
    free(l);
    return 0;
}

static int launch(struct counted *l, const char *nodes)
{
    char config[1024], program[sizeof l->files.dir + 16];
    snprintf(program, sizeof program, "%s/program", l->files.dir);
    snprintf(config, sizeof config, "return { nodes = { %s }, %s }", nodes, l->more);
    files_write(&l->files, "cluster.lua", config);
    capture_begin(&l->captured);
    int code = launcher_run(program, l->files.path, &l->host);
    capture_end(&l->captured);
    return code;
}

/* Runs the launcher. Every node executes the shell code `program`, in which $name is the name of the node's script. */
static int run(struct counted *l, const char *nodes, const char *program)
{
    char text[2048];
    snprintf(text, sizeof text,
             "#!/bin/bash\ncd %s\ncat <&3 >\"boot.$$\"\nname=\"${@: -1}\"\nname=\"${name##*/}\"\n%s\n",
             l->files.dir, program);
    files_write(&l->files, "program", text);
    assert_int_equal(chmod(l->files.path, 0700), 0);
    return launch(l, nodes);
}

#define A "{ id = \"a@127.0.0.1:1001\", script = \"a\" }"
#define B "{ id = \"b@127.0.0.1:1002\", script = \"b\" }"
#define C "{ id = \"c@127.0.0.1:1003\", script = \"c\" }"
/* Waits for the launcher's stop request, which is the closing of a pipe. */
#define UNTIL_ASKED "read -r <&4; "
/* Waits until the file exists. The nodes use files to synchronize with each other. */
#define AWAIT(file) "until [ -e " file " ]; do sleep 0.01; done; "

static void each_output_line_is_prefixed_with_the_node_name(void **state)
{
    struct counted *l = *state;
    assert_int_equal(run(l, A, "echo one; echo two >&2; printf 'no end'"), 0);
    assert_string_equal(l->captured.out, "[a] one\n[a] no end\n");
    assert_string_equal(l->captured.err, "[a] two\n");
}

static void overlong_line_is_split(void **state)
{
    struct counted *l = *state;
    size_t lines = 0, bytes = 0;
    assert_int_equal(run(l, A, "head -c 2500000 /dev/zero | tr '\\0' x; echo"), 0);
    for (const char *p = l->captured.out; *p; lines++) {
        size_t len = strcspn(p, "\n");
        assert_memory_equal(p, "[a] ", 4);
        assert_in_range(len, 4, 4 + LINE_MAX_BYTES + 65536);
        bytes += len - 4;
        p += len + 1;
    }
    assert_int_equal(lines, 3);
    assert_int_equal(bytes, 2500000);
}

static void command_line_contains_options_directories_script_and_arguments(void **state)
{
    struct counted *l = *state;
    char expected[1024];
    assert_int_equal(string_list_push(&l->host.given, "--workers", 9), 0);
    assert_int_equal(string_list_push(&l->host.given, "2", 1), 0);
    assert_int_equal(run(l,
                         "{ id = \"a@127.0.0.1:1001\", script = \"m.lua\", args = { \"x y\" }, behaviors = { "
                         "\"b\", \"/c\" } }",
                         "printf '%s|' \"$@\""),
                     0);
    snprintf(
        expected, sizeof expected,
        "[a] run|--boot-fd|3|--store|shared:%s/dozor-state/cluster|--workers|2|--boot-config|%s/cluster.lua|"
        "--behaviors|%s/b|--behaviors|/c|--|%s/m.lua|x y|\n",
        l->files.dir, l->files.dir, l->files.dir, l->files.dir);
    assert_string_equal(l->captured.out, expected);
}

static void command_line_overrides_the_config_and_each_node_gets_its_own_port(void **state)
{
    struct counted *l = *state;
    l->more = "host = { workers = 1, max_turn_ms = 86400000, store = 'memory', metrics = '[::1]:9000', "
              "dashboard = 'localhost:0' }";
    assert_int_equal(string_list_push(&l->host.given, "--workers", 9), 0);
    assert_int_equal(string_list_push(&l->host.given, "2", 1), 0);
    assert_int_equal(run(l, A "," B, "echo \"$@\"; touch $name; " AWAIT("b")), 0);
    expect_text(l->captured.out, "[a] run --boot-fd 3 --dashboard localhost:0 --max-turn-ms 86400000 "
                                 "--metrics [::1]:9000 --store memory --workers 2 --boot-config ");
    expect_text(l->captured.out, "[b] run --boot-fd 3 --dashboard localhost:0 --max-turn-ms 86400000 "
                                 "--metrics [::1]:9001 ");
}

static void each_node_receives_its_config_through_the_pipe(void **state)
{
    struct counted *l = *state;
    struct boot boot;
    const char *s;
    size_t len;
    assert_int_equal(run(l, A, "mv boot.$$ boot"), 0);
    assert_int_equal(boot_read(&boot, open(files_path(&l->files, "boot"), O_RDONLY | O_CLOEXEC)), 0);
    assert_true(read_find_string(boot.cluster, boot.cluster_len, "node_name", &s, &len));
    assert_int_equal(len, 1);
    boot_fini(&boot);
}

static void exit_of_the_first_node_stops_the_others_gracefully(void **state)
{
    struct counted *l = *state;
    int code = run(l, A "," B "," C,
                   "if [ $name = a ]; then " AWAIT("b.ready") AWAIT("c.ready") "exit 3; fi\n"
                                                                               ": >$name.ready; " UNTIL_ASKED
                                                                               "echo stopped");
    assert_int_equal(code, 3);
    assert_string_equal(l->captured.out, "[b] stopped\n[c] stopped\n");
    expect_text(l->captured.err, "node a@127.0.0.1:1001 (process ");
    expect_text(l->captured.err, "exited with code 3");
}

static void node_crash_is_reported_and_the_others_keep_running(void **state)
{
    struct counted *l = *state;
    int code = run(l, A "," B "," C,
                   "case $name in a) " AWAIT("b.done")
                       AWAIT("c.done") "echo still here;;\n"
                                       "b) : >b.done; exit 9;; c) : >c.done; kill -KILL $$;; esac");
    assert_int_equal(code, 0);
    assert_string_equal(l->captured.out, "[a] still here\n");
}

static void exit_code_or_signal_of_a_node_is_reported(void **state)
{
    struct counted *l = *state;
    int code = run(l, A "," B,
                   "if [ $name = a ]; then " AWAIT(
                       "b.done") "while kill -0 $(<b.done) 2>&-; do sleep 0.01; done; exit 0; fi\n"
                                 "echo $$ >b.pid; mv b.pid b.done; kill -KILL $$");
    assert_int_equal(code, 0);
    expect_text(l->captured.err, "node b@127.0.0.1:1002 (process ");
    expect_text(l->captured.err, "was terminated by signal 9 (Killed)");
}

static void node_is_restarted_if_configured(void **state)
{
    struct counted *l = *state;
    int code =
        run(l, A ", { id = \"b@127.0.0.1:1002\", script = \"b\", restart = true }",
            "if [ $name = a ]; then " AWAIT("b.again") "exit 0; fi\n"
                                                       "if [ -e b.once ]; then : >b.again; " UNTIL_ASKED
                                                       "exit 0; fi\n"
                                                       ": >b.once; exit 1");
    assert_int_equal(code, 0);
    expect_text(l->captured.err, "restarting node b@127.0.0.1:1002");
}

/* b leaves a subprocess running. The subprocess exits when a does, or after a timeout. */
static void subprocess_of_a_node_does_not_delay_its_restart(void **state)
{
    struct counted *l = *state;
    int code =
        run(l, A ", { id = \"b@127.0.0.1:1002\", script = \"b\", restart = true }",
            "if [ $name = a ]; then " AWAIT(
                "again") "cat again; : >over; exit 0; fi\n"
                         "if [ -e once ]; then echo back >new; mv new again; " UNTIL_ASKED "exit 0; fi\n"
                         ": >once\n"
                         "(for _ in $(seq $((3000 * ${DOZOR_TEST_TIME_SCALE:-1}))); do [ -e over ] && exit; "
                         "sleep 0.01; done; echo late >old; mv "
                         "old again) &\n"
                         "echo last words; exit 1");
    assert_int_equal(code, 0);
    assert_string_equal(l->captured.out, "[b] last words\n[a] back\n");
}

static void first_node_is_also_restarted_if_configured(void **state)
{
    struct counted *l = *state;
    int code = run(l, "{ id = \"a@127.0.0.1:1001\", script = \"a\", restart = true }",
                   "[ -e a.once ] && exit 0; : >a.once; exit 4");
    assert_int_equal(code, 0);
    expect_text(l->captured.err, "exited with code 4");
    expect_text(l->captured.err, "restarting node a@127.0.0.1:1001");
}

static void killed_first_node_gives_a_shell_style_exit_code(void **state)
{
    struct counted *l = *state;
    assert_int_equal(run(l, A, "kill -KILL $$"), 128 + SIGKILL);
}

static void signal_stops_all_nodes_gracefully(void **state)
{
    struct counted *l = *state;
    int code =
        run(l, A "," B,
            ": >$name.ready\n"
            "if [ $name = b ]; then " AWAIT("a.ready") "kill -TERM $PPID; fi\n" UNTIL_ASKED "echo stopped");
    assert_int_equal(code, 0);
    assert_string_equal(l->captured.out, "[a] stopped\n[b] stopped\n");
}

static void second_signal_kills_the_remaining_nodes(void **state)
{
    struct counted *l = *state;
    int code = run(l, A, "kill -INT $PPID; " UNTIL_ASKED "kill -INT $PPID; while :; do sleep 0.01; done");
    assert_int_equal(code, 130);
    expect_text(l->captured.err, "was terminated by signal 9");
}

static void failure_to_launch_a_node_stops_all_nodes(void **state)
{
    struct counted *l = *state;
    assert_int_equal(launch(l, A "," B), EXIT_FAILED);
    assert_string_equal(l->captured.err,
                        "dozor: cannot start node a@127.0.0.1:1001: no such file or directory\n");
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(each_output_line_is_prefixed_with_the_node_name),
        TEST(overlong_line_is_split),
        TEST(command_line_contains_options_directories_script_and_arguments),
        TEST(command_line_overrides_the_config_and_each_node_gets_its_own_port),
        TEST(each_node_receives_its_config_through_the_pipe),
        TEST(exit_of_the_first_node_stops_the_others_gracefully),
        TEST(node_crash_is_reported_and_the_others_keep_running),
        TEST(exit_code_or_signal_of_a_node_is_reported),
        TEST(node_is_restarted_if_configured),
        TEST(subprocess_of_a_node_does_not_delay_its_restart),
        TEST(first_node_is_also_restarted_if_configured),
        TEST(killed_first_node_gives_a_shell_style_exit_code),
        TEST(signal_stops_all_nodes_gracefully),
        TEST(second_signal_kills_the_remaining_nodes),
        TEST(failure_to_launch_a_node_stops_all_nodes),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
