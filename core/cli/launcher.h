/* launcher.h - the nodes of `dozor up`, each an OS process. What runs and watches them is lua/dozor/cli/up.lua.
 * Owns:    the boot messages, in files that stay open until the program ends.
 * Threads: the main thread.
 * Fails:   a node that cannot be started ends the launcher with exit code 1. */
#ifndef CLI_LAUNCHER_H
#define CLI_LAUNCHER_H

#include "host/config.h"

#define LAUNCHER_SLACK_MS 5000u /* a node that exceeds its shutdown_timeout_ms by this much is killed */

struct launcher {
    struct string_list common; /* words every node's command line has */
    const char *metrics;       /* the first node's address; NULL or "": none */
    const char *dashboard;
    uint64_t shutdown_timeout_ms; /* of the nodes */
    char program[4096];
    char dir[4096]; /* of the config file: scripts and behaviours are relative to it */
};

/* Runs the cluster until its first node ends or a signal stops it; returns the exit code. */
int launcher_run(const struct launcher *l, const struct up_settings *up);

#endif
