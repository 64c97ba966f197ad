/* test.c - `dozor test`: runs a project's tests on a simulated or real clock. The test runner itself is
 * lua/dozor/testing/runner.lua.
 * Threads: the main thread.
 * Fails:   with exit code 2 after a usage error, and 1 if a test fails or there are no tests. */
#include <glob.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "api/host.h"
#include "base/err.h"
#include "cli/cli.h"
#include "cli/sim_run.h"
#include "vm/hooks/coverage.h"
#include "vm/eval.h"

#define PATH_BYTES 4096

/* The exit codes with which testing/runner.lua stops the host after all tests have run. */
enum { TESTS_PASSED = 100, TESTS_FAILED = 101 };

/* The tests run on the first node. They can start and crash the other nodes through dozor.test. */
static const char nodes[] =
    "local nodes = {}\n"
    "for i = 1, 8 do nodes[i] = { id = ('node-%d@127.0.0.1:%d'):format(i, 4000 + i) } end\n"
    "local host = { workers = tonumber(os.getenv 'DOZOR_TEST_WORKERS') }\n" /* see tests/README.md */
    "return { cluster = { seeds = { nodes[1].id } }, host = host, nodes = nodes }\n";
static const char run_tests[] = "require('dozor.testing.runner').run(...)";

struct tests {
    const char *filter;
    bool real_time;
    struct coverage *coverage; /* NULL without --coverage */
    struct coverage counts;
    struct string_list args; /* the filter, then the files */
    struct string_list behaviors;
    char dir[PATH_BYTES]; /* the project directory of the first file */
};

/* --- options --- */

static int parse_filter(void *ctx, const char *value, struct buf *why)
{
    (void)why;
    ((struct tests *)ctx)->filter = value;
    return OK;
}

static int parse_coverage(void *ctx, const char *value, struct buf *why)
{
    struct tests *t = ctx;
    (void)value, (void)why;
    t->coverage = &t->counts;
    return OK;
}

static const struct cli_option test_options[] = {
    {"--coverage", NULL, "write the lines that the tests have run to lcov.info", .take = parse_coverage},
    {"--filter", "TEXT", "run only the tests whose name contains this text", .take = parse_filter},
    {"--real-time", NULL, "use the real clock (for tests that use dozor.uv)",
     .offset = offsetof(struct tests, real_time)},
    {0},
};

/* --- files --- */

/* Behaviours and modules are searched for in each test file's project, as they would be for its main.lua. */
static int add_project(struct tests *t, const char *dir)
{
    char behaviors[PATH_BYTES + 16];
    snprintf(behaviors, sizeof behaviors, "%s/behaviors", dir);
    if (!*t->dir)
        snprintf(t->dir, sizeof t->dir, "%s", dir);

    for (size_t i = 0; i < t->behaviors.count; i++)
        if (strcmp(t->behaviors.items[i], behaviors) == 0)
            return OK;
    return string_list_push(&t->behaviors, behaviors, strlen(behaviors));
}

static bool ends_in_tests(const char *dir)
{
    const char *slash = strrchr(dir, '/');
    return slash && strcmp(slash, "/tests") == 0;
}

/* A file's project is its directory, or the one above if that is named "tests". */
static int add_file(struct tests *t, const char *path)
{
    char dir[PATH_BYTES];
    char cwd[PATH_BYTES];
    cli_directory_of(path, dir, sizeof dir);
    if (strcmp(dir, "tests") == 0)
        strcpy(dir, ".");
    else if (strcmp(dir, "/tests") != 0 && ends_in_tests(dir))
        *strrchr(dir, '/') = '\0';
    else if (strcmp(dir, ".") == 0 && getcwd(cwd, sizeof cwd) && ends_in_tests(cwd))
        strcpy(dir, "..");

    int err = add_project(t, dir);
    return err ? err : string_list_push(&t->args, path, strlen(path));
}

static int add_folder(struct tests *t, const char *dir)
{
    static const char *const patterns[] = {"*_test.lua", "tests/*.lua"};
    char pattern[PATH_BYTES + 16];
    glob_t found = {0};
    size_t before = t->args.count;
    const char *prefix = strcmp(dir, ".") ? dir : "";
    const char *separator = *prefix && prefix[strlen(prefix) - 1] != '/' ? "/" : "";

    int err = OK;
    for (size_t i = 0; i < 2; i++) {
        snprintf(pattern, sizeof pattern, "%s%s%s", prefix, separator, patterns[i]);
        (void)glob(pattern, i ? GLOB_APPEND : 0, NULL, &found);
    }

    for (size_t i = 0; i < found.gl_pathc && !err; i++)
        err = add_file(t, found.gl_pathv[i]);
    globfree(&found);

    if (err)
        return cli_fail(EXIT_FAILED, "%s", err_text(err));
    return t->args.count > before
               ? 0
               : cli_fail(EXIT_FAILED, "%s: no tests found (looked for tests/*.lua and *_test.lua)", dir);
}

static int add(struct tests *t, const char *path)
{
    struct stat st;
    if (stat(path, &st))
        return cli_fail(EXIT_FAILED, "%s: %s", path, strerror(errno));
    if (S_ISDIR(st.st_mode))
        return add_folder(t, path);
    return add_file(t, path) ? EXIT_FAILED : 0;
}

/* --- running --- */

/* Any other exit code, even 0, means that a test stopped the host before the remaining tests could run. */
static int exit_code_of(int code)
{
    if (code == TESTS_PASSED)
        return 0;
    if (code == TESTS_FAILED)
        return EXIT_FAILED;
    return cli_fail(EXIT_FAILED,
                    "the host exited before all tests had run; does a test call os.exit or dozor.shutdown?");
}

static int run_simulated(const struct tests *t)
{
    struct up_settings up;
    struct field_error error = {.message = ""};
    struct buf value, message;
    buf_init(&value);
    buf_init(&message);

    int err = eval_text(nodes, sizeof nodes - 1, &value, &message);
    err = err ? err : up_settings_read(&up, value.data, value.len, &error);
    if (err)
        return cli_fail(EXIT_FAILED, "%s", err_text(err));

    struct sim_options options = {.seed = 1,
                                  .up = &up,
                                  .behaviors = &t->behaviors,
                                  .dir = t->dir,
                                  .code = run_tests,
                                  .args = &t->args,
                                  .coverage = t->coverage};

    int code = sim_run_alone(&options);
    fflush(stdout);
    _exit(exit_code_of(code)); /* crashed hosts cannot be shut down, so skip all cleanup */
}

static int run_real(const struct tests *t)
{
    dz_host_options options;
    dz_host *host = NULL;
    struct crash_tally crashes;
    crashes_init(&crashes);

    dz_host_options_init(&options);
    options.behaviors = (const char *const *)t->behaviors.items;
    options.behavior_count = t->behaviors.count;
    options.store = "memory";

    int err = dz_host_new(&host, &options);
    if (!err) {
        host->core.vm_shared.crashes = &crashes;
        host->core.vm_shared.coverage = t->coverage;
    }

    err = err ? err : host_set_script_dir(&host->core, t->dir);
    err = err ? err : dz_host_start(host);
    err = err ? err
              : dz_host_run_code(host, "test", run_tests, sizeof run_tests - 1, (int)t->args.count,
                                 (const char *const *)t->args.items);
    int code = err ? cli_fail(EXIT_FAILED, "%s", err_text(err)) : exit_code_of(dz_host_wait(host));

    host_free_at_exit(host);
    crashes_fini(&crashes);
    return code;
}

static int test_main(int argc, char **argv)
{
    struct tests t = {.filter = ""};
    int first = 0;
    coverage_init(&t.counts);

    int code = cli_parse(&cli_test, argc, argv, &t, NULL, &first);
    if (!code && string_list_push(&t.args, t.filter, strlen(t.filter)))
        code = EXIT_FAILED;

    if (!code && first == argc)
        code = add_folder(&t, ".");
    for (int i = first; i < argc && !code; i++)
        code = add(&t, argv[i]);

    if (!code)
        code = t.real_time ? run_real(&t) : run_simulated(&t);

    coverage_fini(&t.counts);
    string_list_fini(&t.args);
    string_list_fini(&t.behaviors);
    return code < 0 ? 0 : code;
}

const struct cli_command cli_test = {
    .name = "test",
    .usage = "test [OPTION...] [FILE...]",
    .summary = "run a project's tests on a simulated clock",
    .help = "Runs the tests in each FILE. If FILE is a directory (default: the current directory), runs "
            "tests/*.lua\n"
            "and *_test.lua in that directory. Time is simulated, so timers take no real time and every run "
            "gives\n"
            "the same result.",
    .options = test_options,
    .main = test_main,
};
