/* check.h - the part of `dozor check` that `dozor up` uses too.
 * Threads: the main thread.
 * Fails:   problems are reported on stderr. */
#ifndef CLI_CHECK_H
#define CLI_CHECK_H

#include "host/config.h"

/* Reports each script, directory and TLS file of the config that cannot be read. If `only` is not NULL, the
 * files of the other nodes are skipped. Returns 0 or EXIT_FAILED. */
int cli_check_files(const char *path, const struct up_settings *up, const struct up_node *only);

#endif
