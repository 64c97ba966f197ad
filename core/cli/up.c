/* up.c - `dozor up`: a whole local cluster from one Lua config.
 * Owns:    the settings, the launcher.
 * Threads: the main thread.
 * Fails:   a config that is wrong: 1, with the field and what would be valid. */
#include <stdio.h>
#include <string.h>
#include <uv.h>

#include "base/err.h"
#include "base/log.h"
#include "cli/cli.h"
#include "cli/launcher.h"

static int push_words(struct string_list *list, const char *name, const char *value)
{
    int err = string_list_push(list, name, strlen(name));
    return err ? err : string_list_push(list, value, strlen(value));
}

static void show_option(const struct field *f, const void *record, char *out, size_t size)
{
    const void *at = (const char *)record + f->at;
    if (f->type == FIELD_COUNT)
        snprintf(out, size, "%llu", (unsigned long long)*(const uint64_t *)at);
    else if (f->type == FIELD_BOOL)
        snprintf(out, size, "%s", *(const bool *)at ? "true" : "false");
    else
        snprintf(out, size, "%s", f->words[*(const int *)at]);
}

/* The config's host options, then those of our own command line, which win. */
static int common_words(struct launcher *l, const struct host_settings *s, const struct string_list *given)
{
    char name[32], value[32];
    int err = OK;
    for (size_t i = 0; i < HOST_FIELDS && !err; i++) {
        if (host_fields[i].type == FIELD_OWN)
            continue; /* the store: see store_words; addresses: launcher.c */
        show_option(&host_fields[i], s, value, sizeof value);
        err = push_words(&l->common, cli_option_name(&host_fields[i], name), value);
    }
    for (size_t i = 0; i < given->count && !err; i++)
        err = string_list_push(&l->common, given->items[i], strlen(given->items[i]));
    return err;
}

/* All nodes use one store, so that a process finds its state wherever it starts. */
static int store_words(struct launcher *l, const char *config, const char *given, const char *own)
{
    char text[STORE_MAX];
    const char *slash = strrchr(config, '/'), *name = slash ? slash + 1 : config;
    const char *where = *given ? given : *own ? own : "dozor-state";
    bool is_path = strcmp(where, "memory") != 0 && !strstr(where, "://");
    bool beside = !*given && *where != '/'; /* a config's paths begin where it lies */
    size_t name_len =
        strlen(name) > 4 && strcmp(name + strlen(name) - 4, ".lua") == 0 ? strlen(name) - 4 : strlen(name);
    int len = is_path ? snprintf(text, sizeof text, "%s%s%s%s/%.*s", STORE_SHARED, beside ? l->dir : "",
                                 beside ? "/" : "", where, (int)name_len, name)
                      : snprintf(text, sizeof text, "%s", where);
    return len < (int)sizeof text ? push_words(&l->common, "--store", text) : ERR_TOOLARGE;
}

static int launch(const char *path, const struct cli_host *host)
{
    struct up_settings up;
    struct launcher l;
    size_t size = sizeof l.program - 1;
    memset(&up, 0, sizeof up);
    memset(&l, 0, sizeof l);
    int code = cli_read_config(path, "", &up);
    const char *slash = strrchr(path, '/');
    snprintf(l.dir, sizeof l.dir, "%.*s", slash ? (int)(slash - path) : 1, slash ? path : ".");
    if (slash == path)
        snprintf(l.dir, sizeof l.dir, "/");
    if (!code && uv_exepath(l.program, &size))
        code = cli_fail(EXIT_FAILED, "the program does not find itself");
    if (!code && common_words(&l, &up.host, &host->given))
        code = cli_fail(EXIT_FAILED, "out of memory");
    if (!code && store_words(&l, path, host->settings.store, up.host.store))
        code = cli_fail(EXIT_FAILED, "store: the path is too long");
    /* The nodes use one of the two; waiting for the longer one is always safe. */
    l.shutdown_timeout_ms = host->settings.shutdown_timeout_ms > up.host.shutdown_timeout_ms
                                ? host->settings.shutdown_timeout_ms
                                : up.host.shutdown_timeout_ms;
    l.metrics = *host->settings.metrics ? host->settings.metrics : up.host.metrics;
    l.dashboard = *host->settings.dashboard ? host->settings.dashboard : up.host.dashboard;
    if (!code)
        code = launcher_run(&l, &up);
    string_list_fini(&l.common);
    up_settings_fini(&up);
    return code;
}

static int up_main(int argc, char **argv)
{
    struct cli_host host;
    int first = 0;
    memset(&host, 0, sizeof host);
    host_settings_init(&host.settings);
    int code = cli_parse(&cli_up, argc, argv, NULL, &host, &first);
    if (!code && first == argc)
        code = cli_fail(EXIT_USAGE, "which config? usage: dozor %s", cli_up.usage);
    if (!code && first + 1 < argc)
        code = cli_fail(EXIT_USAGE, "one config at a time; %s is one too many", argv[first + 1]);
    if (!code)
        code = launch(argv[first], &host);
    string_list_fini(&host.given);
    return code < 0 ? 0 : code;
}

static const struct cli_option up_options[] = {{NULL, NULL, NULL, NULL}};

const struct cli_command cli_up = {
    .name = "up",
    .usage = "up [OPTION...] CONFIG.lua",
    .summary = "run a whole cluster on this machine",
    .help = "Runs a whole local cluster, one OS process for each node of the config, with the nodes' names "
            "before their output.\n"
            "Ctrl-C stops them in order. It ends when the first node does, with that node's exit code.",
    .options = up_options,
    .host_options = true,
    .main = up_main,
};
