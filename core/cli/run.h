/* run.h - runs one host in this OS process, for `dozor run` and `dozor up --node`.
 * Owns:    the lists and buffers in the settings, until run_settings_fini.
 * Threads: the main thread.
 * Fails:   errors are reported on stderr, and the functions return an exit code. */
#ifndef CLI_RUN_H
#define CLI_RUN_H

#include "cli/cli.h"

#define LAUNCHER_SLACK_MS 5000u /* a node that exceeds its shutdown_timeout_ms by this much is killed */

struct run_settings {
    struct cli_host host;
    struct string_list behaviors;
    struct string_list plugins;
    struct cluster_settings cluster;
    const char *node;        /* the value of --node; NULL if the host joins no cluster before its script */
    const char *config_path; /* NULL unless the host is a node of a cluster config */
    struct buf boot;         /* for such a node, its boot message (boot.h), which replaces `cluster` */
    bool keep;
    bool watch;
    int launcher_fd; /* the file with the message of `dozor up` (launcher.h), or -1 */
    int life_fd;     /* a pipe that the launcher or the watcher closes to stop this host, or -1 */
    uint64_t shutdown_delay_ms;
};

/* The options of both commands, apart from --node. They set the members of a struct run_settings. */
extern const struct cli_option run_common_options[];

void run_settings_init(struct run_settings *s);
void run_settings_fini(struct run_settings *s);
/* Runs the host until it ends. `script` is NULL for a node of a config that has none. */
int run_node(struct run_settings *s, const char *script, int argc, char **argv);
/* Runs `dozor COMMAND ARG...` in a child process, and restarts it when a Lua file beside `path` changes. */
int run_watcher(const char *command, const char *path, int argc, char **argv);

#endif
