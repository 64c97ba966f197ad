#include "cli/cli.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "base/err.h"
#include "base/near.h"
#include "base/renamed.h"
#include "vm/eval.h"

#define MAX_NAMES 64u

int cli_fail(int code, const char *format, ...)
{
    va_list args;
    fflush(stdout);
    fputs("dozor: ", stderr);
    va_start(args, format);
    vfprintf(stderr, format, args);
    va_end(args);
    fputc('\n', stderr);
    return code;
}

const char *cli_option_name(const struct field *f, char out[static 32])
{
    int len = snprintf(out, 32, "--%s", f->name);
    for (int i = 2; i < len; i++)
        out[i] = out[i] == '_' ? '-' : out[i];
    return out;
}

static void print_option(const char *name, const char *value, const char *help)
{
    char left[48];
    snprintf(left, sizeof left, "%s%s%s", name, value ? " " : "", value ? value : "");
    printf("  %-28s %s\n", left, help);
}

void cli_help(const struct cli_command *command)
{
    char name[32];
    printf("usage: dozor %s\n\n%s\n\n", command->usage, command->help);
    for (const struct cli_option *o = command->options; o->name; o++)
        if (o->help)
            print_option(o->name, o->value, o->help);
    for (size_t i = 0; command->host_options && i < HOST_FIELDS; i++)
        print_option(cli_option_name(&host_fields[i], name), host_fields[i].value, host_fields[i].help);
    print_option("--help", NULL, "show this help");
}

static const struct cli_option *find_option(const struct cli_command *command, const char *name, size_t len)
{
    for (const struct cli_option *o = command->options; o->name; o++)
        if (strlen(o->name) == len && memcmp(o->name, name, len) == 0)
            return o;
    return NULL;
}

/* The renamed options of a command line, as sets of base/renamed.h. */
struct spellings {
    uint32_t old_names;
    uint32_t new_names;
    const struct renamed *mixed; /* an option that was given by both of its names */
};

/* Like find_option, but also accepts an option's old name. Records which of the two names was used. */
static const struct cli_option *find_spelling(const struct cli_command *command, const char *name, size_t len,
                                              struct spellings *used)
{
    const struct cli_option *o = find_option(command, name, len);
    const struct renamed *entry = o ? renamed_find_new(o->name) : renamed_find(name, len);
    if (!entry)
        return o;
    uint32_t *names = o ? &used->new_names : &used->old_names;
    *names |= renamed_bit(entry);
    if (used->old_names & used->new_names)
        used->mixed = entry;
    return find_option(command, entry->new_name, strlen(entry->new_name));
}

void cli_warn_old_names(const char *where, uint32_t old_names)
{
    char text[RENAMED_TEXT_MAX];
    while (old_names)
        cli_fail(0, "%s%swarning: %s", where ? where : "", where ? ": " : "",
                 renamed_pop_warning(&old_names, text));
}

static bool is_host_option(const struct cli_command *command, const char *name, size_t len)
{
    char known[32];
    for (size_t i = 0; command->host_options && i < HOST_FIELDS; i++)
        if (strlen(cli_option_name(&host_fields[i], known)) == len && memcmp(known, name, len) == 0)
            return true;
    return false;
}

static int unknown_option(const struct cli_command *command, const char *name, size_t len)
{
    char of_host[HOST_FIELDS][32];
    const char *names[MAX_NAMES] = {"--help"};
    size_t count = 1;
    for (const struct cli_option *o = command->options; o->name && count < MAX_NAMES; o++)
        if (o->help)
            names[count++] = o->name;
    for (size_t i = 0; command->host_options && i < HOST_FIELDS && count < MAX_NAMES; i++)
        names[count++] = cli_option_name(&host_fields[i], of_host[i]);
    const char *near = near_misspelt(name, len, names, count);
    if (near)
        return cli_fail(EXIT_USAGE, "unknown option %.*s; did you mean %s?", (int)len, name, near);
    return cli_fail(EXIT_USAGE, "unknown option %.*s; see dozor %s --help", (int)len, name, command->name);
}

static int parse_host_option(struct cli_host *host, const char *name, const char *value)
{
    struct field_error error;
    int err = host_settings_set(&host->settings, name + 2, value, &error);
    if (!err)
        err = string_list_push(&host->given, name, strlen(name));
    if (!err)
        err = string_list_push(&host->given, value, strlen(value));
    if (!err)
        return 0;
    const char *what = strchr(error.message, ':'); /* skips the field name, which is spelled as in a config */
    return cli_fail(EXIT_USAGE, "%s%s", name, what ? what : "");
}

static int parse_option(const struct cli_option *o, void *ctx, const char *value)
{
    struct buf why;
    buf_init(&why);
    int err = o->take(ctx, value, &why);
    int code = err ? cli_fail(EXIT_USAGE, "%s: %.*s", o->name, (int)why.len, (const char *)why.data) : 0;
    buf_fini(&why);
    return code;
}

/* Parses one option and its value, given either as --name=value or as --name value. */
static int parse_one(const struct cli_command *command, int argc, char **argv, void *ctx,
                     struct cli_host *host, struct spellings *used, int *i)
{
    const char *word = argv[*i];
    const char *equals = strchr(word, '=');
    size_t len = equals ? (size_t)(equals - word) : strlen(word);
    const struct cli_option *o =
        used ? find_spelling(command, word, len, used) : find_option(command, word, len);
    bool of_host = is_host_option(command, word, len);
    char name[48];
    if (!o && !of_host)
        return unknown_option(command, word, len);
    if (used && used->mixed)
        return cli_fail(EXIT_USAGE, "%s is the old name of %s; give only %s", used->mixed->old_name, o->name,
                        o->name);
    snprintf(name, sizeof name, "%.*s", (int)len, word);
    if (o && !o->value)
        return equals ? cli_fail(EXIT_USAGE, "%s does not take a value", name) : parse_option(o, ctx, NULL);
    const char *value = equals ? equals + 1 : *i + 1 < argc ? argv[++*i] : NULL;
    if (!value)
        return cli_fail(EXIT_USAGE, "%s requires a value", name);
    return of_host ? parse_host_option(host, name, value) : parse_option(o, ctx, value);
}

int cli_parse(const struct cli_command *command, int argc, char **argv, void *ctx, struct cli_host *host,
              uint32_t *old_names, int *first)
{
    struct spellings used = {0};
    int i = 0;
    for (; i < argc && argv[i][0] == '-' && argv[i][1]; i++) {
        if (strcmp(argv[i], "--") == 0) {
            i++;
            break;
        }
        if (strcmp(argv[i], "--help") == 0 || strcmp(argv[i], "-h") == 0) {
            cli_help(command);
            return -1;
        }
        int code = parse_one(command, argc, argv, ctx, host, old_names ? &used : NULL, &i);
        if (code)
            return code;
    }
    if (old_names)
        *old_names = used.old_names;
    *first = i;
    return 0;
}

int cli_read_config(const char *path, const char *hint, struct up_settings *up, struct buf *value)
{
    struct buf message;
    struct field_error error;
    enum eval_kind kind;
    buf_init(&message);
    int err = eval_file(path, &kind, value, &message);
    if (err)
        cli_fail(0, "%.*s", (int)message.len, (const char *)message.data);
    else if (kind != EVAL_CONFIG)
        err = cli_fail(ERR_CONFIG, "%s: the file does not return a cluster config%s", path,
                       kind == EVAL_SCRIPT && !*hint ? "; use `dozor run` to run a script" : hint);
    else if ((err = up_settings_read(up, value->data, value->len, &error)) != OK)
        cli_fail(0, "%s: %s: %s%s", path, err_name(err), error.message, hint);
    buf_fini(&message);
    return err ? EXIT_FAILED : 0;
}

int cli_run_lua(const char *module, const struct build *b, const struct buf *argument)
{
    struct buf message;
    int code = EXIT_FAILED, err = build_done(b);
    if (err)
        return cli_fail(EXIT_FAILED, "%s", err_text(err));
    buf_init(&message);
    if (eval_main_with(module, argument, &code, &message))
        code = cli_fail(EXIT_FAILED, "%.*s", (int)message.len, (const char *)message.data);
    buf_fini(&message);
    return code;
}
