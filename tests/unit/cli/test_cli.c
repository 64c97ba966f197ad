/* test_cli.c - command-line options: every valid form, every misuse, and the error messages. */
#include "files.h"

#include "base/err.h"
#include "cli/cli.h"

struct taken {
    char words[256];
};

static int take_name(void *ctx, const char *value, struct buf *why)
{
    struct taken *t = ctx;
    size_t len = strlen(t->words);
    if (strcmp(value, "bad") == 0) {
        buf_printf(why, "'%s' will not do", value);
        return ERR_CONFIG;
    }
    snprintf(t->words + len, sizeof t->words - len, "name=%s;", value);
    return 0;
}

static int take_fast(void *ctx, const char *value, struct buf *why)
{
    struct taken *t = ctx;
    size_t len = strlen(t->words);
    (void)why;
    snprintf(t->words + len, sizeof t->words - len, "fast=%s;", value ? value : "");
    return 0;
}

static const struct cli_option options[] = {
    {"--name", "NAME", "a name", .take = take_name},
    {"--fast", NULL, "in a hurry", .take = take_fast},
    {"--secret-door", "N", NULL, .take = take_name},
    {0},
};
static const struct cli_command command = {
    .name = "test",
    .usage = "test [OPTION...] FILE",
    .help = "Tests.",
    .options = options,
    .host_options = true,
};

static struct taken taken;
static struct cli_host host;
static struct capture captured;
static int first;

static int setup(void **state)
{
    (void)state;
    memset(&taken, 0, sizeof taken);
    memset(&host, 0, sizeof host);
    host_settings_init(&host.settings);
    first = -1;
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    string_list_fini(&host.given);
    return 0;
}

static int parse(int argc, char **argv)
{
    capture_begin(&captured);
    int code = cli_parse(&command, argc, argv, &taken, &host, &first);
    capture_end(&captured);
    return code;
}

#define PARSE(...) parse((int)(sizeof((char *[]){__VA_ARGS__}) / sizeof(char *)), (char *[]){__VA_ARGS__})

static char name[] = "--name", fast[] = "--fast", file[] = "file", workers[] = "--workers", three[] = "3";

static void refuses(int code, const char *said)
{
    assert_int_equal(code, EXIT_USAGE);
    assert_string_equal(captured.err, said);
    assert_string_equal(captured.out, "");
}

static void options_are_moved_before_the_positional_arguments(void **state)
{
    char value[] = "x", equals[] = "--name=y", dash[] = "-", dashes[] = "--", negative[] = "-5";
    (void)state;
    char *words[] = {fast, file, name, value, dash, negative, equals, dashes, fast};
    char *reordered[] = {fast, name, value, equals, dashes, file, dash, negative, fast};
    assert_int_equal(parse(9, words), 0);
    assert_string_equal(taken.words, "fast=;name=x;name=y;");
    assert_int_equal(first, 5);
    assert_memory_equal(words, reordered, sizeof words);
}

static void double_dash_ends_the_options_and_is_consumed(void **state)
{
    char dashes[] = "--";
    (void)state;
    assert_int_equal(PARSE(fast, dashes, name), 0);
    assert_int_equal(first, 2);
    assert_string_equal(taken.words, "fast=;");
}

static void empty_command_line_has_no_options(void **state)
{
    (void)state;
    assert_int_equal(parse(0, (char *[]){NULL}), 0);
    assert_int_equal(first, 0);
}

static void a_value_may_contain_an_equals_sign_and_be_empty(void **state)
{
    char both[] = "--name=a=b", empty[] = "--name=";
    (void)state;
    assert_int_equal(PARSE(both, empty, file), 0);
    assert_string_equal(taken.words, "name=a=b;name=;");
}

static void unknown_option_suggests_the_closest_visible_option(void **state)
{
    char nmae[] = "--nmae", remote[] = "--quite-different", hidden[] = "--secret-dor",
         worker[] = "--worker=2";
    (void)state;
    refuses(PARSE(nmae, file), "dozor: unknown option --nmae; did you mean --name?\n");
    refuses(PARSE(remote, file), "dozor: unknown option --quite-different; see dozor test --help\n");
    refuses(PARSE(worker, file), "dozor: unknown option --worker; did you mean --workers?\n");
    refuses(PARSE(hidden, file), "dozor: unknown option --secret-dor; see dozor test --help\n");
}

static void a_missing_or_superfluous_value_is_named(void **state)
{
    char given[] = "--fast=yes";
    (void)state;
    refuses(PARSE(name), "dozor: --name requires a value\n");
    refuses(PARSE(given), "dozor: --fast does not take a value\n");
    refuses(PARSE(workers), "dozor: --workers requires a value\n");
}

static void invalid_value_is_reported_with_the_option_name(void **state)
{
    char bad[] = "bad";
    (void)state;
    refuses(PARSE(name, bad, file), "dozor: --name: 'bad' will not do\n");
}

static void host_options_are_applied_and_saved_for_forwarding(void **state)
{
    char level[] = "--log-level=debug";
    (void)state;
    assert_int_equal(PARSE(workers, three, level, file), 0);
    assert_int_equal(host.settings.workers, 3);
    assert_int_equal(host.given.count, 4);
    assert_string_equal(host.given.items[0], "--workers");
    assert_string_equal(host.given.items[3], "debug");
}

static void out_of_range_host_option_is_reported_as_typed(void **state)
{
    char many[] = "999", level[] = "--log-level", loud[] = "loud";
    (void)state;
    assert_int_equal(PARSE(workers, many), EXIT_USAGE);
    expect_text(captured.err, "dozor: --workers: expected an integer");
    assert_int_equal(PARSE(level, loud), EXIT_USAGE);
    expect_text(captured.err, "dozor: --log-level: ");
    expect_text(captured.err, "debug");
    assert_int_equal(host.given.count, 0);
}

static void help_lists_all_options_except_hidden_ones(void **state)
{
    char help[] = "--help", h[] = "-h";
    (void)state;
    assert_int_equal(PARSE(fast, help), -1);
    expect_text(captured.out, "usage: dozor test [OPTION...] FILE\n\nTests.\n");
    expect_text(captured.out, "--name NAME");
    expect_text(captured.out, "--max-turn-ms N");
    assert_null(strstr(captured.out, "--secret-door"));
    assert_string_equal(captured.err, "");
    assert_int_equal(PARSE(h), -1);
}

static void every_host_option_in_the_help_is_a_valid_setting(void **state)
{
    static const char *const names[] = {"--workers", "--max-turn-ms", "--worker-memory-mb", "--spin-us"};
    (void)state;
    for (size_t i = 0; i < 4; i++) {
        char word[32];
        snprintf(word, sizeof word, "%s=1", names[i]);
        assert_int_equal(PARSE(word), 0);
    }
    assert_int_equal(host.settings.max_turn_ms, 1);
    assert_int_equal(host.settings.worker_memory_mb, 1);
    assert_int_equal(host.settings.spin_us, 1);
}

static void failure_prints_one_line_to_stderr_after_earlier_output(void **state)
{
    (void)state;
    capture_begin(&captured);
    printf("before ");
    assert_int_equal(cli_fail(7, "%s: %d", "why", 3), 7);
    capture_end(&captured);
    assert_string_equal(captured.out, "before ");
    assert_string_equal(captured.err, "dozor: why: 3\n");
}

#define TEST(name_) cmocka_unit_test_setup_teardown(name_, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(options_are_moved_before_the_positional_arguments),
        TEST(double_dash_ends_the_options_and_is_consumed),
        TEST(empty_command_line_has_no_options),
        TEST(a_value_may_contain_an_equals_sign_and_be_empty),
        TEST(unknown_option_suggests_the_closest_visible_option),
        TEST(a_missing_or_superfluous_value_is_named),
        TEST(invalid_value_is_reported_with_the_option_name),
        TEST(host_options_are_applied_and_saved_for_forwarding),
        TEST(out_of_range_host_option_is_reported_as_typed),
        TEST(help_lists_all_options_except_hidden_ones),
        TEST(every_host_option_in_the_help_is_a_valid_setting),
        TEST(failure_prints_one_line_to_stderr_after_earlier_output),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
