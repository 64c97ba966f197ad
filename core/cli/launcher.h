/* launcher.h - validates the config of `dozor up` and passes the config to lua/dozor/cli/up.lua, which runs
 * the nodes.
 * Threads: the main thread.
 * Fails:   with exit code 1 if the config is invalid or a node cannot be started. */
#ifndef CLI_LAUNCHER_H
#define CLI_LAUNCHER_H

#include "cli/cli.h"

#define LAUNCHER_SLACK_MS 5000u /* a node that exceeds its shutdown_timeout_ms by this much is killed */

/* Runs `program` for each node of the config at `path`, until the first node ends or a signal stops the
 * cluster. Returns the exit code. The options in `host` take precedence over those in the config. */
int launcher_run(const char *program, const char *path, const struct cli_host *host);

#endif
