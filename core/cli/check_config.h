/* check_config.h - checks a cluster config's supervisors, and the names in them, before any node starts.
 * Threads: the command's thread, before a host exists.
 * Fails:   problems are reported on stderr, and the result is EXIT_FAILED. */
#ifndef CLI_CHECK_CONFIG_H
#define CLI_CHECK_CONFIG_H

#include "host/config.h"

struct config_check {
    const char *path;
    const struct buf *value; /* what the config's file has returned */
    const struct up_settings *up;
    bool is_start; /* false for `dozor check`, which also reports what would not stop a cluster */
    const struct up_node *only;        /* the only node that starts, or NULL */
    const struct string_list *plugins; /* the config's and then those of the options; NULL: the config's */
    struct string_list directories;    /* of behaviours, in addition to the config's */
    struct string_list
        unchanged;              /* for a reload: the names that the node has loaded, which are not checked */
    struct string_list removed; /* for a reload: the loaded names whose files are gone */
};

/* Loads the plug-ins and the files that the config names. A child process does that, so that their threads,
 * variables and output do not outlast the check. Returns 0 or EXIT_FAILED. */
int check_config_supervisors(const struct config_check *check);

struct dz_host;
/* Loads plug-ins into a new host that never starts. `path` is their config, or NULL for those of --plugin.
 * The caller passes *host to host_free_at_exit, even after a failure. */
int check_load_plugins(struct dz_host **host, const char *path, const struct string_list *plugins);

#endif
