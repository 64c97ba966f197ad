/* launcher.h - validates the config of `dozor up` and hands it to lua/dozor/cli/up.lua, which runs the nodes.
 * Threads: the main thread.
 * Fails:   an invalid config, or a node that cannot be started: exit code 1. */
#ifndef CLI_LAUNCHER_H
#define CLI_LAUNCHER_H

#include "cli/cli.h"

#define LAUNCHER_SLACK_MS 5000u /* a node that exceeds its shutdown_timeout_ms by this much is killed */

/* Runs `program` for each node of the config at `path`, until the first node ends or a signal stops the
 * cluster; returns the exit code. The options in `host` take precedence over the config's. */
int launcher_run(const char *program, const char *path, const struct cli_host *host);

#endif
