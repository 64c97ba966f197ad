/* cli.h - the commands that are written in C, their options, and their shared helpers.
 * Owns:    nothing; strings point into argv.
 * Threads: the main thread. The environment is read and changed only before other threads exist.
 * Fails:   a usage error is reported on stderr with a suggestion of the closest valid name; the exit code is
 *          2. */
#ifndef CLI_H
#define CLI_H

#include <stddef.h>
#include "base/buf.h"
#include "dozor.h"
#include "host/config.h"
#include "proc/pid.h"

#define EXIT_FAILED 1
#define EXIT_USAGE  2

#define CLI_VARIABLE_MAX 48 /* the size of a variable's name */

struct cli_option {
    const char *name;  /* "--node" */
    const char *value; /* name of the value in the help; NULL if the option takes no value */
    const char *help;  /* NULL: the option is not listed in the help */
    int (*take)(void *ctx, const char *value, struct buf *why);
    /* Without `take`, the option sets the member of `ctx` at this offset: a bool if the option takes no value,
     * and otherwise a uint64_t from `least` to `most`. */
    size_t offset;
    uint64_t least, most;
    const char *separator;         /* if not NULL, the option's variable is a list with this separator */
    const struct cli_option *more; /* in the last entry, which has no name: the list continues with these */
};

struct cli_command {
    const char *name;
    const char *usage;
    const char *summary; /* shown in the list of all commands */
    const char *help;
    const struct cli_option *options; /* ends with a NULL name; may be NULL */
    const char *missing; /* the error if there is no positional argument; NULL if none is required */
    int most;            /* the maximum number of positional arguments; 0: no limit */
    bool host_options;   /* the command also accepts the host options */
    /* Each option that the help lists can also come from a variable: --log-level from DOZOR_LOG_LEVEL. */
    bool reads_variables;
    /* If not NULL, the first positional argument is a script, and the words after it are its arguments, even
     * if they look like options. These options are refused there, unless they follow "--". Ends with NULL. */
    const char *const *refused_after_script;
    int (*main)(int argc, char **argv);
};

extern const struct cli_command cli_run;
extern const struct cli_command cli_up;
extern const struct cli_command cli_check;
extern const struct cli_command cli_sim;
extern const struct cli_command cli_test;
extern const struct cli_command cli_openapi;

/* The host options of a command line, stored both in parsed form and as arguments to pass to another
 * `dozor run`. */
struct cli_host {
    struct host_settings settings;
    struct string_list given; /* "--workers", "2", ... */
};

/* Returns the option name of a field, such as "--max-turn-ms" for max_turn_ms. */
const char *cli_option_name(const struct field *f, char out[static 32]);
/* Parses an option's value as a whole number from `least` to `most`. Fails with ERR_CONFIG, and sets `why`. */
int cli_parse_number(uint64_t *out, const char *value, uint64_t least, uint64_t most, struct buf *why);
/* Appends an option's value to `dirs`. Fails with ERR_CONFIG, and sets `why`, unless it is a directory. */
int cli_parse_directory(struct string_list *dirs, const char *value, struct buf *why);
/* Replaces *out with the secret in a file: its contents without trailing newlines. Fails with ERR_CONFIG, and
 * sets `why`. */
int cli_read_secret(char **out, const char *path, struct buf *why);
bool cli_is_directory(const char *path);
/* Writes the directory of a file's path. It is "." for a bare name or NULL. */
void cli_directory_of(const char *path, char *out, size_t size);
/* Parses the options, which may appear anywhere before "--". Like getopt, reorders argv into an equivalent
 * command line that ends with the positional arguments, and sets *first to the index of the first one.
 * If the command reads variables, they supply the options that were not given.
 * Returns 0 on success, -1 if help was requested, or an exit code. */
int cli_parse(const struct cli_command *command, int argc, char **argv, void *ctx, struct cli_host *host,
              int *first);
/* Parses the variable of one option, if it is set, as cli_parse does. Returns 0 or an exit code. */
int cli_parse_variable(const struct cli_command *command, const char *option, void *ctx,
                       struct cli_host *host);
/* Writes the name of an option's variable to `name`. Returns its value, or NULL if it is unset or empty. */
const char *cli_variable(const char *option, char name[static CLI_VARIABLE_MAX]);
/* Removes the variables of the command's options from the environment, so that subprocesses do not inherit
 * them. If `warning` is not NULL, it is printed for each variable that had a value. */
void cli_unset_variables(const struct cli_command *command, const char *warning);
/* Prints a warning for each DOZOR_ variable whose name is nearly that of an option. Other unknown names are
 * accepted, because applications use the prefix too, and so does Kubernetes for a Service named dozor. */
void cli_warn_misspelt_variables(const struct cli_command *command);
void cli_help(const struct cli_command *command);
/* Prints "dozor: MESSAGE" on stderr and returns `code`. */
int cli_fail(int code, const char *format, ...) __attribute__((format(printf, 2, 3)));
/* Loads a cluster config file. Stores the parsed settings in `up`, which must be zeroed, and the encoded
 * config in `value`. The caller frees both, even after a failure. Errors are printed on stderr, followed by
 * `hint`. Returns 0 or EXIT_FAILED. */
int cli_read_config(const char *path, const char *hint, struct up_settings *up, struct buf *value);
/* Like cli_read_config, for a config that has already been evaluated. */
int cli_parse_config(const char *path, const char *hint, struct up_settings *up, const uint8_t *data,
                     size_t len);
/* Calls the `main` function of a module in lua/dozor/cli. The function receives the value that the builder
 * `b` has written. Returns the module's exit code. */
int cli_run_lua(const char *module, const struct build *b);

/* The line that `dozor --version` prints, with the commit and the version of LuaJIT (version.cmake). */
extern const char cli_version[];

/* Returns the host of a valid HOST:PORT or NAME@HOST:PORT, without the brackets of an IPv6 address. */
const char *cli_host_of(const char *address, char out[static NODE_ID_MAX]);
/* True if the host of the address resolves to an IP address that this machine can listen on. */
bool cli_is_on_this_machine(const char *address);
/* Refuses a node that would listen on a loopback address only because its host name resolves to one, as on
 * Debian, although a seed or one of `nodes` is on another machine. */
int cli_check_peers(const char *id, const struct cluster_settings *cluster, const struct up_node *nodes,
                    size_t node_count);

#endif
