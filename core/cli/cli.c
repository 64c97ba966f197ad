#include "cli/cli.h"

#include <ctype.h>
#include <errno.h>
#include <inttypes.h>
#include <netdb.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/alloc.h"
#include "base/ascii.h"
#include "base/assert.h"
#include "api/plugin.h"
#include "base/err.h"
#include "base/near.h"
#include "base/utf8.h"
#include "host/host.h"
#include "vm/eval.h"

#define MAX_NAMES  64u
#define SECRET_MAX 4096
#define PREFIX     "DOZOR_"
#define PREFIX_LEN (sizeof PREFIX - 1)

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

int cli_parse_number(uint64_t *out, const char *value, uint64_t least, uint64_t most, struct buf *why)
{
    char *end;
    errno = 0;
    uint64_t n = strtoull(value, &end, 10);
    if (errno || end == value || *end || *value == '-' || n < least || n > most) {
        buf_printf(why, "expected a number from %" PRIu64 " to %" PRIu64 ", got '%s'", least, most, value);
        return ERR_CONFIG;
    }

    *out = n;
    return OK;
}

/* Returns the reason why the file's contents are not a valid secret, or NULL. errno must still be that of the
 * read. */
static const char *check_secret(FILE *f, const char *secret, size_t len)
{
    if (!f || ferror(f))
        return strerror(errno);
    if (len > SECRET_MAX)
        return "the secret is longer than 4096 bytes";
    if (len == 0)
        return "the file is empty";
    return memchr(secret, 0, len) ? "the file contains a NUL byte; the secret must be text" : NULL;
}

int cli_read_secret(char **out, const char *path, struct buf *why)
{
    char secret[SECRET_MAX + 1];
    FILE *f = fopen(path, "rb");
    size_t len = f ? fread(secret, 1, sizeof secret, f) : 0;
    bool is_whole = !f || getc(f) == EOF;
    while (is_whole && len > 0 && (secret[len - 1] == '\n' || secret[len - 1] == '\r'))
        len--;

    const char *bad = check_secret(f, secret, len);
    if (f)
        fclose(f);

    if (bad) {
        buf_printf(why, "%s: %s", path, bad);
    } else {
        /* Nothing more is trimmed, because the running nodes use the secret with these characters. */
        if (utf8_has_stray_end(secret, len))
            cli_fail(0, "warning: %s: the secret " UTF8_STRAY_END ", which is part of it", path);
        mem_free(*out);
        *out = mem_strndup(secret, len);
    }
    explicit_bzero(secret, sizeof secret);

    if (bad)
        return ERR_CONFIG;
    if (*out)
        return OK;
    return ERR_NOMEM;
}

bool cli_is_directory(const char *path)
{
    struct stat st;
    return stat(path, &st) == 0 && S_ISDIR(st.st_mode);
}

int cli_parse_directory(struct string_list *dirs, const char *value, struct buf *why)
{
    if (cli_is_directory(value))
        return string_list_push(dirs, value, strlen(value));
    buf_printf(why, "%s is not a directory", value);
    return ERR_CONFIG;
}

void cli_directory_of(const char *path, char *out, size_t size)
{
    const char *slash = path ? strrchr(path, '/') : NULL;
    if (slash)
        snprintf(out, size, "%.*s", slash == path ? 1 : (int)(slash - path), path);
    else
        snprintf(out, size, ".");
}

/* Returns the option at this position of a list, or NULL at the end of the list. */
static const struct cli_option *option_at(const struct cli_option *o)
{
    return o && !o->name ? o->more : o;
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
    for (const struct cli_option *o = option_at(command->options); o; o = option_at(o + 1))
        if (o->help)
            print_option(o->name, o->value, o->help);
    for (size_t i = 0; command->host_options && i < HOST_FIELDS; i++)
        print_option(cli_option_name(&host_fields[i], name), host_fields[i].value, host_fields[i].help);
    print_option("--help", NULL, "show this help");
}

/* True if `word` is the option `name`, as in "--name" or "--name=value". */
static bool is_named(const char *word, const char *name)
{
    return ascii_equals(word, strcspn(word, "="), name);
}

static const char *find_name(const char *const *names, const char *word)
{
    for (; names && *names; names++)
        if (is_named(word, *names))
            return *names;
    return NULL;
}

static const struct cli_option *find_option(const struct cli_command *command, const char *word)
{
    for (const struct cli_option *o = option_at(command->options); o; o = option_at(o + 1))
        if (is_named(word, o->name))
            return o;
    return NULL;
}

/* The options that a command's help lists. */
struct listed {
    const char *names[MAX_NAMES + 1]; /* ends with NULL, which leaves room for --help */
    size_t count;
    bool is_given[MAX_NAMES]; /* the option is on the command line */
    char of_host[HOST_FIELDS][32];
};

static void add_name(struct listed *listed, const char *name)
{
    ASSERT(listed->count < MAX_NAMES);
    listed->names[listed->count++] = name;
}

static void list_options(struct listed *listed, const struct cli_command *command)
{
    memset(listed, 0, sizeof *listed);
    for (const struct cli_option *o = option_at(command->options); o; o = option_at(o + 1))
        if (o->help)
            add_name(listed, o->name);
    for (size_t i = 0; command->host_options && i < HOST_FIELDS; i++)
        add_name(listed, cli_option_name(&host_fields[i], listed->of_host[i]));
}

static void mark_given(struct listed *listed, const char *word)
{
    for (size_t i = 0; i < listed->count; i++)
        listed->is_given[i] |= is_named(word, listed->names[i]);
}

static int unknown_option(const struct cli_command *command, const char *name, size_t len)
{
    struct listed listed;
    list_options(&listed, command);
    listed.names[listed.count] = "--help";

    const char *near = near_misspelt(name, len, listed.names, listed.count + 1);
    if (near)
        return cli_fail(EXIT_USAGE, "unknown option %.*s; did you mean %s?", (int)len, name, near);
    return cli_fail(EXIT_USAGE, "unknown option %.*s; see dozor %s --help", (int)len, name, command->name);
}

/* Reports an invalid value, which may be NULL. An invisible character is the likely cause, and `why` may hide it,
 * or be overwritten by its carriage return. */
static int fail_value(const char *source, const char *value, const char *why, size_t why_len)
{
    bool names_cause = why_len > 0 && memmem(why, why_len, UTF8_STRAY_END, strlen(UTF8_STRAY_END));
    if (!names_cause && value && utf8_has_stray_end(value, strlen(value)))
        return cli_fail(EXIT_USAGE, "%s: the value " UTF8_STRAY_END, source);
    return cli_fail(EXIT_USAGE, "%s: %.*s", source, (int)why_len, why);
}

/* `source` is the option or the variable that an error names. */
static int parse_host_option(struct cli_host *host, const char *name, const char *source, const char *value)
{
    struct field_error error;
    int err = host_settings_set(&host->settings, name + 2, value, &error);
    if (!err)
        err = string_list_push(&host->given, name, strlen(name));
    if (!err)
        err = string_list_push(&host->given, value, strlen(value));
    if (!err)
        return 0;

    const char *what =
        strstr(error.message, ": "); /* skips the field name, which is spelled as in a config */
    what = what ? what + 2 : error.message;
    return fail_value(source, value, what, strlen(what));
}

static int parse_option(const struct cli_option *o, void *ctx, const char *source, const char *value)
{
    struct buf why;
    buf_init(&why);

    void *member = (char *)ctx + o->offset;
    int err = OK;
    if (o->take)
        err = o->take(ctx, value, &why);
    else if (o->value)
        err = cli_parse_number(member, value, o->least, o->most, &why);
    else
        *(bool *)member = true;

    int code = err ? fail_value(source, value, (const char *)why.data, why.len) : 0;
    buf_fini(&why);
    return code;
}

/* Parses one option and its value, given either as --name=value or as --name value. */
static int parse_one(const struct cli_command *command, struct listed *listed, int argc, char **argv,
                     void *ctx, struct cli_host *host, int *i)
{
    const char *word = argv[*i];
    const char *equals = strchr(word, '=');
    if (strcmp(word, "--help") == 0 || strcmp(word, "-h") == 0) {
        cli_help(command);
        return -1;
    }

    const struct cli_option *o = find_option(command, word); /* NULL for a host option */
    const char *name = o ? o->name : find_name(listed->names, word);
    if (!name)
        return unknown_option(command, word, strcspn(word, "="));
    mark_given(listed, word);

    if (o && !o->value)
        return equals ? cli_fail(EXIT_USAGE, "%s does not take a value", name)
                      : parse_option(o, ctx, o->name, NULL);

    const char *value = NULL;
    if (equals)
        value = equals + 1;
    else if (*i + 1 < argc)
        value = argv[++*i];
    if (!value)
        return cli_fail(EXIT_USAGE, "%s requires a value", name);

    return o ? parse_option(o, ctx, name, value) : parse_host_option(host, name, name, value);
}

/* --- options in the environment --- */

const char *cli_variable(const char *option, char name[static CLI_VARIABLE_MAX])
{
    snprintf(name, CLI_VARIABLE_MAX, PREFIX "%s", option + 2);
    for (char *c = name; *c; c++) {
        if (*c == '-')
            *c = '_';
        else if (*c >= 'a' && *c <= 'z')
            *c = (char)(*c - 'a' + 'A');
    }

    const char *value = getenv(name);
    return value && *value ? value : NULL;
}

/* Empty elements are skipped, so that "$DOZOR_PLUGIN:new.so" is valid even if the variable was unset. */
static int parse_list(const struct cli_option *o, void *ctx, const char *variable, const char *value)
{
    char *rest, *copy = mem_strndup(value, strlen(value));
    int code = 0;
    if (!copy)
        return cli_fail(EXIT_FAILED, "%s", err_text(ERR_NOMEM));

    for (char *item = strtok_r(copy, o->separator, &rest); item && !code;
         item = strtok_r(NULL, o->separator, &rest)) {
        if (*o->separator == ',') /* people type a space after a comma */
            item += strspn(item, " ");
        if (*item)
            code = parse_option(o, ctx, variable, item);
    }
    mem_free(copy);
    return code;
}

static int parse_flag(const struct cli_option *o, void *ctx, const char *variable, const char *value)
{
    if (strcmp(value, "true") == 0)
        return parse_option(o, ctx, variable, NULL);
    if (strcmp(value, "false") == 0)
        return 0;
    if (utf8_has_stray_end(value, strlen(value)))
        return fail_value(variable, value, "", 0);
    return cli_fail(EXIT_USAGE, "%s: expected true or false, got '%s'", variable, value);
}

int cli_parse_variable(const struct cli_command *command, const char *option, void *ctx,
                       struct cli_host *host)
{
    char variable[CLI_VARIABLE_MAX];
    const char *value = cli_variable(option, variable);
    if (!value)
        return 0;

    const struct cli_option *o = find_option(command, option);
    if (!o)
        return parse_host_option(host, option, variable, value);
    if (!o->value)
        return parse_flag(o, ctx, variable, value);
    if (o->separator)
        return parse_list(o, ctx, variable, value);
    return parse_option(o, ctx, variable, value);
}

void cli_unset_variables(const struct cli_command *command, const char *warning)
{
    struct listed listed;
    char variable[CLI_VARIABLE_MAX];
    list_options(&listed, command);
    for (size_t i = 0; i < listed.count; i++) {
        if (cli_variable(listed.names[i], variable) && warning)
            cli_fail(0, "warning: %s %s", variable, warning);
        unsetenv(variable);
    }
}

/* Returns the known variable that has no value, and whose name is `name` with more or fewer words at its end.
 * If that variable has a value, the user knows its name. */
static const char *related_unset_variable(const char *name, size_t len, const char *const *known,
                                          size_t count)
{
    for (size_t i = 0; i < count; i++) {
        size_t known_len = strlen(known[i]), common = known_len < len ? known_len : len;
        const char *longer = known_len < len ? name : known[i], *value = getenv(known[i]);
        if (longer[common] == '_' && memcmp(name, known[i], common) == 0 && !(value && *value))
            return known[i];
    }
    return NULL;
}

void cli_warn_misspelt_variables(const struct cli_command *command)
{
    struct listed listed;
    char variables[MAX_NAMES][CLI_VARIABLE_MAX];
    const char *known[MAX_NAMES + 2] = {HOST_KEY_VARIABLE, HOST_READ_KEY_VARIABLE};
    size_t count = 2;
    list_options(&listed, command);
    for (size_t i = 0; i < listed.count; i++) {
        cli_variable(listed.names[i], variables[i]);
        known[count++] = variables[i];
    }

    for (char **entry = environ; *entry; entry++) {
        if (strncmp(*entry, UTF8_MARK PREFIX, strlen(UTF8_MARK PREFIX)) == 0) /* the first line of a file */
            cli_fail(0, "warning: %.*s is ignored, because its name begins with a byte order mark",
                     (int)strcspn(*entry + strlen(UTF8_MARK), "="), *entry + strlen(UTF8_MARK));
        if (strncmp(*entry, PREFIX, PREFIX_LEN) != 0)
            continue;

        char upper[CLI_VARIABLE_MAX];
        size_t len = strcspn(*entry, "=");
        if (len > sizeof upper)
            continue;
        for (size_t i = 0; i < len; i++)
            upper[i] = (char)toupper((unsigned char)(*entry)[i]);

        /* A third of the letters after the prefix may differ, so "HOME" is not taken for "NODE". */
        const char *near = near_name(upper, len, known, count, (unsigned)(len - PREFIX_LEN + 1) / 3);
        if (!near)
            near = related_unset_variable(upper, len, known, count);
        if (near && !ascii_equals(*entry, len, near))
            cli_fail(0, "warning: unknown variable %.*s; did you mean %s?", (int)len, *entry, near);
    }
}

/* --- commands --- */

/* "-" and negative numbers are positional arguments. */
static bool is_option(const char *word)
{
    return word[0] == '-' && word[1] && !isdigit((unsigned char)word[1]);
}

static int check_script_argument(const struct cli_command *command, const char *word)
{
    const char *name = find_name(command->refused_after_script, word);
    if (!name)
        return 0;
    return cli_fail(EXIT_USAGE, "%s must come before the script; to pass it to the script, write -- %s", name,
                    name);
}

/* Moves argv[from] to the lower index `to`. The other words keep their order. */
static void move_word(char **argv, int from, int to)
{
    char *word = argv[from];
    memmove(argv + to + 1, argv + to, (size_t)(from - to) * sizeof *argv);
    argv[to] = word;
}

static int check_count(const struct cli_command *command, int count, char **arguments)
{
    if (command->missing && count == 0)
        return cli_fail(EXIT_USAGE, "%s; usage: dozor %s", command->missing, command->usage);
    if (command->most && count > command->most)
        return cli_fail(EXIT_USAGE, "unexpected argument '%s'; usage: dozor %s", arguments[command->most],
                        command->usage);
    return 0;
}

int cli_parse(const struct cli_command *command, int argc, char **argv, void *ctx, struct cli_host *host,
              int *first)
{
    struct listed listed;
    int code = 0;
    list_options(&listed, command);

    /* Options move to the front of argv, so the positional arguments end up together, from *first on. */
    *first = 0;
    for (int i = 0; i < argc && !code; i++) {
        if (strcmp(argv[i], "--") == 0) {
            move_word(argv, i, (*first)++);
            break;
        }
        if (command->refused_after_script && i > *first) {
            code = check_script_argument(command, argv[i]);
        } else if (is_option(argv[i])) {
            int from = i;
            code = parse_one(command, &listed, argc, argv, ctx, host, &i);
            for (; from <= i; from++) /* the option, and its value if that is a separate word */
                move_word(argv, from, (*first)++);
        }
    }

    for (size_t n = 0; command->reads_variables && n < listed.count && !code; n++)
        code = listed.is_given[n] ? 0 : cli_parse_variable(command, listed.names[n], ctx, host);

    return code ? code : check_count(command, argc - *first, argv + *first);
}

/* Reports an unusable plug-in before any node starts. A node with `restart` would fail again and again. */
static int check_plugins(const char *path, const struct string_list *plugins)
{
    for (size_t i = 0; i < plugins->count; i++) {
        const char *why;
        if (plugin_open(plugins->items[i], &(dz_plugin){NULL}, &why))
            return cli_fail(EXIT_FAILED, "%s: plugins[%zu]: %s: %s", path, i + 1, plugins->items[i], why);
    }
    return 0;
}

int cli_parse_config(const char *path, const char *hint, struct up_settings *up, const uint8_t *data,
                     size_t len)
{
    struct field_error error;
    int err = up_settings_read(up, data, len, &error);
    if (err)
        return cli_fail(EXIT_FAILED, "%s: %s: %s%s", path, err_name(err), error.message, hint);

    err = up_settings_resolve(up, path);
    return err ? cli_fail(EXIT_FAILED, "%s", err_text(err)) : 0;
}

int cli_read_config(const char *path, const char *hint, struct up_settings *up, struct buf *value)
{
    struct buf message;
    enum eval_kind kind;
    buf_init(&message);
    int err = eval_file(path, NULL, &kind, value, &message);
    if (err)
        cli_fail(0, "%.*s", (int)message.len, (const char *)message.data);
    else if (kind != EVAL_CONFIG)
        err = cli_fail(ERR_CONFIG, "%s: the file does not return a cluster config%s", path,
                       kind == EVAL_SCRIPT && !*hint ? "; use `dozor run` to run a script" : hint);
    buf_fini(&message);

    if (err || cli_parse_config(path, hint, up, value->data, value->len))
        return EXIT_FAILED;
    return check_plugins(path, &up->plugins);
}

int cli_run_lua(const char *module, const struct build *b)
{
    struct buf message;
    int code = EXIT_FAILED, err = build_done(b);
    if (err)
        return cli_fail(EXIT_FAILED, "%s", err_text(err));

    buf_init(&message);
    if (eval_main_with(module, b->buf, &code, &message))
        code = cli_fail(EXIT_FAILED, "%.*s", (int)message.len, (const char *)message.data);
    buf_fini(&message);
    return code;
}

/* --- addresses --- */

const char *cli_host_of(const char *address, char out[static NODE_ID_MAX])
{
    const char *at = strchr(address, '@'), *host = at ? at + 1 : address;
    int len = (int)(strrchr(host, ':') - host), brackets = *host == '[' && len >= 2;
    snprintf(out, NODE_ID_MAX, "%.*s", len - 2 * brackets, host + brackets);
    return out;
}

bool cli_is_on_this_machine(const char *address)
{
    char host[NODE_ID_MAX];
    struct addrinfo *found, hints = {.ai_socktype = SOCK_STREAM};
    bool is_local = false;
    if (getaddrinfo(cli_host_of(address, host), NULL, &hints, &found))
        return false;

    /* An address belongs to this machine unless bind fails with EADDRNOTAVAIL. */
    for (const struct addrinfo *a = found; a && !is_local; a = a->ai_next) {
        int fd = socket(a->ai_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
        is_local = fd >= 0 && (bind(fd, a->ai_addr, a->ai_addrlen) == 0 || errno != EADDRNOTAVAIL);
        if (fd >= 0)
            close(fd);
    }

    freeaddrinfo(found);
    return is_local;
}

/* True if the first IP address of the host, which `ip` receives, is a loopback address. */
static bool resolves_to_loopback(const char *host, char ip[static NI_MAXHOST])
{
    struct addrinfo *found, hints = {.ai_socktype = SOCK_STREAM};
    if (getaddrinfo(host, NULL, &hints, &found))
        return false;

    int err = getnameinfo(found->ai_addr, found->ai_addrlen, ip, NI_MAXHOST, NULL, 0, NI_NUMERICHOST);
    freeaddrinfo(found);
    return !err && node_host_is_loopback(ip, strlen(ip));
}

int cli_check_peers(const char *id, const struct cluster_settings *cluster, const struct up_node *nodes,
                    size_t node_count)
{
    char host[NODE_ID_MAX], ip[NI_MAXHOST];
    size_t peer_count = node_count + cluster->seeds.count;
    cli_host_of(id, host);
    bool is_explicit = cluster->listen || node_host_is_loopback(host, strlen(host));
    if (is_explicit || !peer_count || !resolves_to_loopback(host, ip))
        return 0;

    for (size_t i = 0; i < peer_count; i++) {
        const char *peer = i < node_count ? nodes[i].id : cluster->seeds.items[i - node_count];
        if (!cli_is_on_this_machine(peer))
            return cli_fail(EXIT_FAILED,
                            "%s: %s resolves to the loopback address %s, which %s cannot reach; "
                            "correct /etc/hosts, or add --listen 0.0.0.0%s",
                            id, host, ip, peer, strrchr(id, ':'));
    }
    return 0;
}
