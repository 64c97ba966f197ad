/* up.c - `dozor up`: runs a local cluster that is described by one Lua config.
 * Threads: the main thread.
 * Fails:   with exit code 1 if the config is invalid. */
#include <string.h>
#include <uv.h>

#include "cli/cli.h"
#include "cli/launcher.h"

static int launch(const char *path, const struct cli_host *host)
{
    char program[4096];
    size_t size = sizeof program;
    if (uv_exepath(program, &size))
        return cli_fail(EXIT_FAILED, "cannot find the path of the dozor executable");
    cli_unset_variables(&cli_run, "is ignored; dozor up takes options only from its command line and config");
    return launcher_run(program, path, host);
}

static int up_main(int argc, char **argv)
{
    struct cli_host host;
    int first = 0;
    memset(&host, 0, sizeof host);
    host_settings_init(&host.settings);
    int code = cli_parse(&cli_up, argc, argv, NULL, &host, &first);
    if (!code)
        code = launch(argv[first], &host);
    string_list_fini(&host.given);
    return code < 0 ? 0 : code;
}

const struct cli_command cli_up = {
    .name = "up",
    .usage = "up [OPTION...] CONFIG.lua",
    .summary = "run a whole cluster on this machine",
    .help = "Runs a local cluster with one OS process per node, and prefixes each output line with the node "
            "name.\n"
            "Ctrl-C stops the nodes gracefully. The cluster also stops when the config's first node exits "
            "and is\n"
            "not restarted, and the command then has that node's exit code.",
    .missing = "missing config file",
    .most = 1,
    .host_options = true,
    .main = up_main,
};
