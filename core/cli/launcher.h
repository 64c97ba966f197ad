/* launcher.h - validates the config of `dozor up` and passes the config to lua/dozor/cli/up.lua, which runs
 * the nodes. Each node is a `dozor up --node` that gets the evaluated config in a message. The message is the
 * map { config = the config's value, options = the launcher's host options }. After a restart, the last good
 * value of the config follows, of which only the supervisors are used. A command line would show a password
 * in these to all users.
 * Threads: the main thread.
 * Fails:   with exit code 1 if the config is invalid or a node cannot be started. */
#ifndef CLI_LAUNCHER_H
#define CLI_LAUNCHER_H

#include "cli/cli.h"

/* Runs `program` for each node of the config at `path`, until the cluster ends or a signal stops it.
 * Returns the exit code. The options in `host` take precedence over those in the config. */
int launcher_run(const char *program, const char *path, const struct cli_host *host);
/* For the node `id`: reads the launcher's message from `fd`, which it closes. Fills `up`, which must be
 * zeroed, and `value` with the config at the launch, and replaces `options`. Returns 0 or EXIT_FAILED. */
int launcher_read(int fd, const char *path, const char *id, struct up_settings *up, struct buf *value,
                  struct string_list *options);
/* For the process that the launcher starts before a restart, and a node for a reload: evaluates the config
 * again, and appends its value to the file `fd` if it is valid. For a reload, the file contains a request (see
 * lua/dozor/reload/config.lua). Returns 0 or EXIT_FAILED. */
int launcher_evaluate(int fd, const char *path);

#endif
