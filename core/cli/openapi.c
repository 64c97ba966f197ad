/* openapi.c - `dozor openapi`: runs lua/dozor/cli/openapi.lua in a simulated host, and prints its document.
 * Threads: the main thread.
 * Fails:   with exit code 2 after a usage error, and 1 if the routes cannot be described. */
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/err.h"
#include "cli/cli.h"
#include "cli/sim_run.h"
#include "vm/eval.h"

#define PATH_BYTES 4096

/* The exit codes with which openapi.lua stops the host. Any other code comes from the project's script. */
enum { DESCRIBED = 100, REFUSED = 101 };

static const char one_node[] = "return { nodes = { { id = 'openapi@127.0.0.1:4001' } } }";
static const char describe[] = "require('dozor.cli.openapi').run(...)";

/* Returns the host's exit code. The host writes the document to the file `output`. */
static int run_host(const char *behavior, const char *script, const char *output)
{
    char dir[PATH_BYTES], folder[PATH_BYTES + 16];
    cli_directory_of(script, dir, sizeof dir);
    snprintf(folder, sizeof folder, "%s/behaviors", dir);

    struct string_list args = {0}, behaviors = {0};
    struct up_settings up;
    struct field_error error;
    struct buf value, message;
    buf_init(&value);
    buf_init(&message);

    int err = eval_text(one_node, sizeof one_node - 1, &value, &message);
    err = err ? err : up_settings_read(&up, value.data, value.len, &error);
    err = err ? err : string_list_push(&behaviors, folder, strlen(folder));
    err = err ? err : string_list_push(&args, behavior, strlen(behavior));
    err = err ? err : string_list_push(&args, script, strlen(script));
    err = err ? err : string_list_push(&args, output, strlen(output));
    if (err)
        return cli_fail(REFUSED, "%s", err_text(err));

    return sim_run_alone(&(struct sim_options){
        .seed = 1, .up = &up, .behaviors = &behaviors, .dir = dir, .code = describe, .args = &args});
}

static int copy(FILE *from, FILE *to)
{
    char bytes[4096];
    for (size_t len; (len = fread(bytes, 1, sizeof bytes, from)) > 0;)
        if (fwrite(bytes, 1, len, to) != len)
            break;

    if (ferror(from) || ferror(to) || fflush(to))
        return cli_fail(EXIT_FAILED, "cannot write the document: %s", strerror(errno));
    return 0;
}

/* The output of the project's code goes to stderr, so that stdout has only the document. */
static int print_document(const char *behavior, const char *script)
{
    char output[32];
    FILE *document = tmpfile(), *out = fdopen(dup(STDOUT_FILENO), "w");
    if (!document || !out || dup2(STDERR_FILENO, STDOUT_FILENO) < 0)
        return cli_fail(EXIT_FAILED, "cannot prepare the output: %s", strerror(errno));

    snprintf(output, sizeof output, "/proc/self/fd/%d", fileno(document));
    int code = run_host(behavior, script, output);
    fflush(stdout);

    if (code == DESCRIBED)
        return copy(document, out);
    return code == REFUSED ? EXIT_FAILED : cli_fail(EXIT_FAILED, "%s has stopped the host", script);
}

static int openapi_main(int argc, char **argv)
{
    int first = 0;
    int code = cli_parse(&cli_openapi, argc, argv, NULL, NULL, &first);
    if (code)
        return code < 0 ? 0 : code;

    const char *script = argc - first == 2 ? argv[first + 1] : NULL;
    if (script && access(script, R_OK))
        return cli_fail(EXIT_FAILED, "%s: %s", script, strerror(errno));

    _exit(print_document(argv[first], script ? script : "main.lua")); /* a simulated host is never freed */
}

const struct cli_command cli_openapi = {
    .name = "openapi",
    .usage = "openapi BEHAVIOR [SCRIPT]",
    .summary = "print an OpenAPI document for a behaviour's routes (experimental)",
    .help =
        "Prints an OpenAPI 3.1 document for the routes of BEHAVIOR. The project is the directory of SCRIPT\n"
        "(default: main.lua). If the behaviour or an exposed supervisor has no file in behaviors/, the "
        "script\n"
        "runs to define it, in a simulated host without ports or a database.\n"
        "This command is experimental.",
    .missing = "missing behaviour",
    .most = 2,
    .main = openapi_main,
};
