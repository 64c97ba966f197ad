/* command.h - runs a CLI command inside the test, and captures its exit code and output.
 * Owns:    the files of the test.
 * Threads: the test's thread. */
#ifndef TESTS_HOST_COMMAND_H
#define TESTS_HOST_COMMAND_H

#include "files.h"
#include "reserved_port.h"

#include <arpa/inet.h>
#include "cli/cli.h"

#define COMMAND_WORDS 32

struct command {
    const struct cli_command *what;
    struct files files;
    struct capture captured;
    char words[2048];
};

static inline struct command *command_new(const struct cli_command *what)
{
    struct command *c = calloc(1, sizeof *c);
    c->what = what;
    files_make(&c->files);
    return c;
}

static inline int command_teardown(void **state)
{
    struct command *c = *state;
    files_remove(&c->files);
    free(c);
    return 0;
}

/* Runs a command line whose words are separated by single spaces. ~ stands for the test's directory. */
static inline int command_run(struct command *c, const char *line)
{
    char *argv[COMMAND_WORDS + 1] = {NULL};
    int argc = 0;
    char *save = NULL;
    size_t at = 0;
    for (const char *p = line; *p; p++)
        at += (size_t)snprintf(c->words + at, sizeof c->words - at, "%.*s",
                               *p == '~' ? (int)sizeof c->files.dir : 1, *p == '~' ? c->files.dir : p);
    c->words[at] = 0;
    for (char *word = strtok_r(c->words, " ", &save); word && argc < COMMAND_WORDS;
         word = strtok_r(NULL, " ", &save))
        argv[argc++] = word;
    capture_begin(&c->captured);
    int code = c->what->main(argc, argv);
    capture_end(&c->captured);
    return code;
}

#define expect_run(c, line, code)                                                                            \
    do {                                                                                                     \
        int got = command_run(c, line);                                                                      \
        if (got != (code))                                                                                   \
            fail_msg("exit code %d: %s\n%s%s", got, line, (c)->captured.out, (c)->captured.err);             \
    } while (0)

#endif
