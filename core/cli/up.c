/* up.c - `dozor up`: runs all nodes of a cluster config on this machine, or one of them in this process.
 * Threads: the main thread.
 * Fails:   with exit code 2 after a usage error, and 1 if the config is invalid. */
#include <stdlib.h>
#include <string.h>
#include <uv.h>

#include "base/ascii.h"
#include "base/err.h"
#include "cli/check.h"
#include "cli/check_config.h"
#include "cli/launcher.h"
#include "cli/node_config.h"

struct up {
    struct run_settings run; /* first, because it is the context of run_common_options */
    uint64_t evaluate_fd;    /* 0 unless the launcher or a node wants the config evaluated again */
};

static int parse_node(void *ctx, const char *value, struct buf *why)
{
    (void)why;
    ((struct up *)ctx)->run.node = value;
    return OK;
}

static int parse_launcher_fd(void *ctx, const char *value, struct buf *why)
{
    struct up *up = ctx;
    (void)why;
    up->run.launcher_fd = atoi(value);
    up->run.life_fd = up->run.launcher_fd + 1;
    return OK;
}

static const struct cli_option up_options[] = {
    {"--node", "NAME", "run only the node with this name or id, in the foreground", .take = parse_node},
    {"--launcher-fd", "N", NULL, .take = parse_launcher_fd}, /* both are used by lua/dozor/cli/up.lua */
    {"--evaluate-fd", "N", NULL, .offset = offsetof(struct up, evaluate_fd), .least = 3, .most = 3},
    {.more = run_common_options},
};

/* True if the option is on the command line. */
static bool is_given(const char *option, int argc, char **argv)
{
    for (int i = 0; i < argc && strcmp(argv[i], "--") != 0; i++)
        if (ascii_equals(argv[i], strcspn(argv[i], "="), option))
            return true;
    return false;
}

static int run_all(const struct run_settings *s, const char *path, int argc, char **argv)
{
    char program[4096];
    size_t size = sizeof program;
    for (const struct cli_option *o = run_common_options; o->name; o++)
        if (is_given(o->name, argc, argv))
            return cli_fail(EXIT_USAGE, "%s is an option of a single node and requires --node NAME", o->name);
    if (uv_exepath(program, &size))
        return cli_fail(EXIT_FAILED, "cannot find the path of the dozor executable");

    cli_unset_variables(&cli_run, "is ignored; without --node, dozor up takes options only from its command "
                                  "line and config");
    return launcher_run(program, path, &s->host);
}

static int run_one(struct run_settings *s, const char *path, int argc, char **argv)
{
    struct up_settings up = {0};
    const struct up_node *node = NULL;
    struct buf value;
    if (s->life_fd < 0) /* otherwise the watcher or the launcher has printed the warnings */
        cli_warn_misspelt_variables(&cli_run);
    if (s->watch && s->life_fd < 0)
        return run_watcher("up", path, argc, argv);

    buf_init(&value);
    int code = s->launcher_fd >= 0 ? launcher_read(s->launcher_fd, path, s->node, &up, &value, &s->host.given)
                                   : cli_read_config(path, "", &up, &value);
    code = code ? code : node_config_apply(s, path, &value, &up, &node);
    code = code ? code : cli_check_files(path, &up, node);
    if (!code && s->launcher_fd < 0) { /* otherwise the launcher has checked these */
        code = node_config_check_addresses(s, &up, node);
        code = code ? code : cli_check_peers(node->id, &up.cluster, up.nodes, up.node_count);
        code = code ? code
                    : check_config_supervisors(&(struct config_check){path, &value, &up, .is_start = true,
                                                                      .only = node, .plugins = &s->plugins,
                                                                      .directories = s->behaviors});
    }
    buf_fini(&value);

    code = code ? code : run_node(s, node->script, (int)node->args.count, node->args.items);
    up_settings_fini(&up);
    return code;
}

static int up_main(int argc, char **argv)
{
    struct up up = {0};
    struct cli_command command = cli_up;
    char variable[CLI_VARIABLE_MAX];
    int first = 0;

    /* The variables describe one node, so they apply only if the command runs one. */
    command.reads_variables = is_given("--node", argc, argv) || cli_variable("--node", variable);
    command.reads_variables &= !is_given("--evaluate-fd", argc, argv);

    run_settings_init(&up.run);
    int code = cli_parse(&command, argc, argv, &up, &up.run.host, &first);

    if (!code && up.evaluate_fd)
        code = launcher_evaluate((int)up.evaluate_fd, argv[first]);
    else if (!code)
        code = up.run.node ? run_one(&up.run, argv[first], argc, argv)
                           : run_all(&up.run, argv[first], argc, argv);

    run_settings_fini(&up.run);
    return code < 0 ? 0 : code;
}

const struct cli_command cli_up = {
    .name = "up",
    .usage = "up [OPTION...] CONFIG.lua",
    .summary = "run a cluster on this machine, or one of its nodes",
    .help =
        "Runs every node of the config in its own OS process, and prefixes each output line with the node's\n"
        "name. Ctrl-C stops the nodes gracefully. If the first node has a script or runs the config's\n"
        "`supervisors`, the cluster stops when that node exits and is not restarted, with its exit code.\n"
        "Otherwise the command ends when all nodes have, with the exit code of the first one that failed.\n"
        "It also fails if a node does not stop in time and has to be killed.\n"
        "With --node or DOZOR_NODE, runs only that node, as `dozor run` would. An option that is not given\n"
        "is then read from its environment variable, such as DOZOR_STORE, and both override the config.\n"
        "The options from --listen to --shutdown-delay-ms require --node.",
    .options = up_options,
    .missing = "missing config file",
    .most = 1,
    .host_options = true,
    .main = up_main,
};
