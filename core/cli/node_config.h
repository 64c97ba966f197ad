/* node_config.h - turns a cluster config and the options of a command line into the settings of one node.
 * Threads: the main thread.
 * Fails:   functions that take the config's `path` report errors on stderr, with the file and the field, and
 *          return an exit code. */
#ifndef CLI_NODE_CONFIG_H
#define CLI_NODE_CONFIG_H

#include "cli/run.h"

/* The consequence if a node needs a secret, and the config has none. */
enum secret_rule {
    SECRET_REQUIRED, /* an error, because the node is about to start */
    SECRET_ADVISED,  /* a warning, because --secret-file may give it later */
    SECRET_OPTIONAL, /* nothing, because the network is simulated, or DOZOR_SECRET_FILE is set */
};

/* Writes the config's host options, overridden by the node's own. */
void node_config_host(struct host_settings *out, const struct up_settings *up, const struct up_node *node);
/* Applies host options that cli_parse has accepted: "--workers", "2", ... */
void node_config_override(struct host_settings *host, const struct string_list *options);

/* Reads the config's secret_file, and validates the cluster settings of the node `only`, or of all if it is
 * NULL. */
int node_config_check(const char *path, struct up_settings *up, const struct up_node *only,
                      enum secret_rule rule);
/* For `dozor check`: reports a store that the first node would refuse, with DOZOR_STORE if that is set. */
int node_config_check_store(const char *path, const struct up_settings *up);
/* Checks that all nodes can start on this machine with these host options. */
int node_config_check_launch(const char *path, struct up_settings *up, const struct string_list *options);
/* Completes the settings, which contain the options, for the node that s->node names, and validates them.
 * Sets *node to that node. `value` is what the config's file has returned. The boot message records it with the
 * options, the environment and the working directory, as a dozor.commands.Origin. */
int node_config_apply(struct run_settings *s, const char *path, const struct buf *value,
                      struct up_settings *up, const struct up_node **node);
/* After node_config_apply, checks that this machine has the addresses on which the node will listen. */
int node_config_check_addresses(const struct run_settings *s, const struct up_settings *up,
                                const struct up_node *node);

#endif
