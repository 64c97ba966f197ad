/* main.c - the `dozor` executable: finds the command and runs it. Commands that are not written in C are
 * passed to lua/dozor/cli/main.lua.
 * Threads: the main thread, and one that takes its place for some commands.
 * Fails:   with exit code 2 after a usage error. */
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "api/control.h"
#include "base/signal_stack.h"
#include "cli/cli.h"
#include "cli/large_blocks.h"
#include "cli/fatal.h"
#include "cli/startup.h"
#include "sched/worker.h"
#include "vm/eval.h"

#define EXIT_PIPE     141  /* 128 + SIGPIPE: the reader of stdout has gone away */
#define ARGUMENTS_MAX 4000 /* they must fit on the Lua stack */

static const struct cli_command *const commands[] = {&cli_run, &cli_up,   &cli_check,
                                                     &cli_sim, &cli_test, &cli_openapi};
#define COMMANDS (sizeof commands / sizeof commands[0])

/* Calls `main` in main.lua with the directory of the control sockets, the names of the C commands, and the
 * command-line arguments. */
static int run_lua(int argc, char **argv)
{
    if (argc - 1 > ARGUMENTS_MAX)
        return cli_fail(EXIT_USAGE, "a command takes at most %d arguments, got %d", ARGUMENTS_MAX, argc - 1);

    char folder[80], names[128] = "";
    const char *words[2 + ARGUMENTS_MAX] = {folder, names};
    size_t count = 2;
    int code = EXIT_FAILED;
    struct buf message;
    buf_init(&message);

    large_blocks_keep(0);

    /* The host of a standalone shell must not take the id, the ports or the store of a real node. */
    cli_unset_variables(&cli_run, NULL);

    /* Without arguments, dozor starts a host, so the directory is created if necessary. */
    if (!control_folder(folder, sizeof folder, argc < 2))
        folder[0] = '\0';
    for (size_t i = 0, at = 0; i < COMMANDS; i++)
        at += (size_t)snprintf(names + at, sizeof names - at, "%s ", commands[i]->name);
    for (int i = 1; i < argc; i++)
        words[count++] = argv[i];

    if (eval_main("dozor.cli.main", words, count, &code, &message))
        code = cli_fail(EXIT_FAILED, "%.*s", (int)message.len, (const char *)message.data);
    buf_fini(&message);
    return code;
}

static int help(void)
{
    char all[] = "--help", *words[] = {NULL, all};
    puts("dozor - supervised Lua processes, on one machine or across a cluster\n\nusage:");
    for (size_t i = 0; i < COMMANDS; i++)
        printf("  dozor %-38s %s\n", commands[i]->usage, commands[i]->summary);
    fflush(stdout);

    int code = run_lua(2, words);
    puts("  dozor help COMMAND                           show a command's options\n"
         "  dozor --version");
    return code;
}

struct invocation {
    const struct cli_command *command;
    int argc;
    char **argv;
    int code;
};

static void invoke(void *arg)
{
    SIGNAL_STACK(NULL);
    struct invocation *call = arg;
    call->code = call->command->main(call->argc, call->argv);
}

/* Commands other than `run` and `up` run behaviours on their own thread, which needs a worker's stack for that.
 * The main thread only waits for such a command. */
static int run_command(const struct cli_command *command, int argc, char **argv)
{
    struct invocation call = {command, argc, argv, 0};
    uv_thread_t thread;
    startup_allow_workers();
    if (command == &cli_run || command == &cli_up)
        return command->main(argc, argv);

    large_blocks_keep(0);
    if (worker_create_thread(&thread, invoke, &call))
        return command->main(argc, argv);
    uv_thread_join(&thread);
    return call.code;
}

static int run(int argc, char **argv)
{
    if (argc < 2 && isatty(STDIN_FILENO) && isatty(STDOUT_FILENO)) {
        puts("dozor: interactive Lua session in a new host. Press Ctrl-D to exit; run dozor --help to list "
             "the commands.");
        return run_lua(argc, argv);
    }

    const char *word = argc < 2 ? "" : argv[1];
    bool wants_help = strcmp(word, "--help") == 0 || strcmp(word, "-h") == 0 || strcmp(word, "help") == 0;
    if (wants_help && argc > 2 && argv[2][0] != '-')
        return run(3, (char *[]){argv[0], argv[2], (char[]){"--help"}});
    if (argc < 2 || wants_help) {
        int code = help();
        return argc < 2 ? EXIT_USAGE : code;
    }

    if (strcmp(word, "--version") == 0) {
        puts(cli_version);
        return 0;
    }

    for (size_t i = 0; i < COMMANDS; i++)
        if (strcmp(commands[i]->name, word) == 0)
            return run_command(commands[i], argc - 2, argv + 2);
    return run_lua(argc, argv);
}

/* libuv aborts if it cannot open the descriptors for its first loop. */
#define MIN_OPEN_FILES 16

/* Flushes stdout at the end, so that a failed write changes the exit code. */
int main(int argc, char **argv)
{
    startup();
    fatal_install();
    large_blocks_read_environment();

    long files = sysconf(_SC_OPEN_MAX);
    if (files >= 0 && files < MIN_OPEN_FILES)
        return cli_fail(EXIT_FAILED, "the limit on open files (%ld) is too low; raise it with ulimit -n 1024",
                        files);

    int code = run(argc, argv);
    if (code || fflush(stdout) == 0)
        return code;
    return errno == EPIPE ? EXIT_PIPE
                          : cli_fail(EXIT_FAILED, "cannot write to standard output: %s", strerror(errno));
}
