/* check.c - `dozor check`: validates a behaviour, a supervisor spec or a cluster config without starting it.
 * Threads: the main thread.
 * Fails:   problems are reported on stderr, and the exit code is 1. */
#include "cli/check.h"

#include <errno.h>
#include <fnmatch.h>
#include <fts.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "api/host.h"
#include "api/plugin.h"
#include "base/err.h"
#include "base/near.h"
#include "cli/check_config.h"
#include "cli/cli.h"
#include "cli/node_config.h"
#include "cli/run.h"
#include "supervisor/machine/spec.h"
#include "term/read.h"
#include "vm/eval.h"

struct plugins {
    struct string_list paths;     /* of --plugin */
    struct string_list of_config; /* of the latest config that has more, until the next argument loads them */
    dz_host *host;                /* has what they have registered; NULL if there are none */
};

static int print_ok(const char *path, const char *what)
{
    printf("%s: ok (%s)\n", path, what);
    return 0;
}

/* `problems` is an encoded list of strings. */
static int check_behavior(const char *path, const struct buf *problems)
{
    struct read r;
    uint32_t count = 0;
    const char *text;
    size_t len;
    read_init(&r, problems->data, problems->len);
    if (read_array(&r, &count) || count == 0)
        return print_ok(path, "behaviour");

    while (count-- > 0 && read_string(&r, &text, &len) == OK)
        cli_fail(0, "%.*s", (int)len, text);
    return EXIT_FAILED;
}

static int describe_module(const char *path, const struct buf *hint)
{
    struct read r;
    const char *text = "";
    size_t len = 0;
    read_init(&r, hint->data, hint->len);
    (void)read_string(&r, &text, &len);

    printf("%s: ok (module; loaded, but not a behaviour, a supervisor spec or a cluster config%.*s)\n", path,
           (int)len, text);
    return 0;
}

static void print_config_error(void *ctx, const struct field_error *error)
{
    cli_fail(EXIT_FAILED, "%s: %s: %s", (const char *)ctx, err_name(error->code), error->message);
}

/* Checks that a file or directory of the config is readable. `at` is NULL if the field is not set. */
static int check_there(const char *path, const char *field, const char *at, bool is_dir)
{
    if (!at)
        return 0;
    if (access(at, R_OK))
        return cli_fail(EXIT_FAILED, "%s: %s: %s: %s", path, field, at, strerror(errno));
    if (is_dir && !cli_is_directory(at))
        return cli_fail(EXIT_FAILED, "%s: %s: %s is not a directory", path, field, at);
    return 0;
}

static int check_dirs(const char *path, const char *field, const struct string_list *dirs)
{
    char entry[80];
    int code = 0;
    for (size_t i = 0; i < dirs->count; i++) {
        snprintf(entry, sizeof entry, "%s[%zu]", field, i + 1);
        code |= check_there(path, entry, dirs->items[i], true);
    }
    return code;
}

int cli_check_files(const char *path, const struct up_settings *up, const struct up_node *only)
{
    char field[48];
    int code = check_dirs(path, "behaviors", &up->behaviors);
    code |= check_there(path, "cluster.tls.cert", up->cluster.tls_cert, false);
    code |= check_there(path, "cluster.tls.key", up->cluster.tls_key, false);
    code |= check_there(path, "cluster.tls.ca", up->cluster.tls_ca, false);

    for (size_t i = 0; i < up->node_count; i++) {
        if (only && only != &up->nodes[i])
            continue;
        snprintf(field, sizeof field, "nodes[%zu].script", i + 1);
        code |= check_there(path, field, up->nodes[i].script, false);
        snprintf(field, sizeof field, "nodes[%zu].behaviors", i + 1);
        code |= check_dirs(path, field, &up->nodes[i].behaviors);
    }
    return code;
}

/* A plug-in that is already listed is skipped, because it cannot register its names twice. */
static int add_plugin(void *paths, const char *path, struct buf *why)
{
    struct string_list *list = paths;
    struct stat a, b;
    (void)why;
    for (size_t i = 0; i < list->count; i++)
        if (!stat(path, &a) && !stat(list->items[i], &b) && a.st_dev == b.st_dev && a.st_ino == b.st_ino)
            return OK;
    return string_list_push(list, path, strlen(path));
}

static int check_config(struct plugins *plugins, const char *path, const struct buf *value)
{
    struct up_settings up;
    int err = up_settings_check(&up, value->data, value->len, print_config_error, (void *)(uintptr_t)path);
    int code = err ? EXIT_FAILED : 0;

    err = up_settings_resolve(&up, path);
    for (size_t i = 0; i < plugins->paths.count && !err; i++)
        err = add_plugin(&up.plugins, plugins->paths.items[i], NULL);
    if (err)
        code = cli_fail(EXIT_FAILED, "%s", err_text(err));

    char variable[CLI_VARIABLE_MAX];
    enum secret_rule rule = cli_variable("--secret-file", variable) ? SECRET_OPTIONAL : SECRET_ADVISED;
    code = code ? code : node_config_check(path, &up, NULL, rule);
    code = code ? code : node_config_check_store(path, &up);
    code |= check_config_supervisors(&(struct config_check){.path = path, .value = value, .up = &up});
    code |= cli_check_files(path, &up, NULL);

    /* The later arguments are checked with these plug-ins. They are loaded into this process only now that a
     * child process has survived loading them. */
    if (!code && up.plugins.count > plugins->paths.count) {
        struct string_list previous = plugins->of_config;
        plugins->of_config = up.plugins;
        up.plugins = previous;
    }

    up_settings_fini(&up);
    return code ? code : print_ok(path, "cluster config");
}

struct spec_file {
    const char *path;
    dz_host *host;      /* as in struct plugins */
    struct smap warned; /* the names of the unknown selectors */
};

static bool has_file(const char *dir, const char *folder, const char *name)
{
    char at[4096];
    return (size_t)snprintf(at, sizeof at, "%s/%s%s.lua", dir, folder, name) < sizeof at &&
           access(at, R_OK) == 0;
}

/* Accepts any selector name, and warns of an unknown one. A standalone spec file does not say which scripts
 * and plug-ins will register selectors. */
static bool may_be_registered(void *ctx, const char *name)
{
    struct spec_file *file = ctx;
    char dir[4096];
    cli_directory_of(file->path, dir, sizeof dir);
    if (has_file(dir, "", name) || has_file(dir, "behaviors/", name))
        return true;

    size_t len = strlen(name);
    if (smap_get(&file->warned, name, len) ||
        (file->host && smap_get(&file->host->core.driver.selectors.by_name, name, len)))
        return true;

    char hint[64] = "";
    const char *near = near_misspelt(name, len, selector_builtins, SELECTOR_BUILTINS);
    if (near)
        snprintf(hint, sizeof hint, "; did you mean '%s'?", near);
    cli_fail(0, "%s: warning: a script or a plug-in must register the selector \"%s\"%s", file->path, name,
             hint);
    (void)smap_put(&file->warned, name, len, file); /* at worst, the warning is repeated */
    return true;
}

static bool accepts(enum sup_role role, const struct selector_names *selectors, const struct buf *value)
{
    struct sup_spec *spec;
    struct field_error error;
    if (sup_spec_read(&spec, role, selectors, value->data, value->len, &error) != OK)
        return false;
    sup_spec_delete(spec);
    return true;
}

/* A standalone spec file may be intended for supervisor.start_shared, which accepts additional fields. */
static int check_spec_file(const struct plugins *plugins, const char *path, const struct buf *value)
{
    struct spec_file file = {.path = path, .host = plugins->host};
    smap_init(&file.warned);
    struct selector_names selectors = {.has = may_be_registered, .ctx = &file};

    /* Only a named spec can be shared. As a tree, it is not blamed for having those fields. */
    enum sup_role role =
        read_find(value->data, value->len, "name", &(struct read){0}) ? ROLE_TREE : ROLE_PLAIN;
    bool is_valid = accepts(ROLE_UNITS, &selectors, value) || accepts(ROLE_PLAIN, &selectors, value) ||
                    !sup_spec_check_as(role, &selectors, value->data, value->len, print_config_error,
                                       (void *)(uintptr_t)path);

    smap_fini(&file.warned);
    return is_valid ? print_ok(path, "supervisor spec") : EXIT_FAILED;
}

static int check_kind(struct plugins *plugins, const char *path, enum eval_kind kind, const struct buf *value)
{
    switch (kind) {
    case EVAL_BEHAVIOR:
        return check_behavior(path, value);
    case EVAL_CONFIG:
        return check_config(plugins, path, value);
    case EVAL_FUNCTION:
        return print_ok(path, "function; not called, so a supervisor spec that it returns is not checked");
    case EVAL_SCRIPT:
        return print_ok(path, "script; compiled but not run");
    case EVAL_MODULE:
        return describe_module(path, value);
    default:
        return check_spec_file(plugins, path, value);
    }
}

static int check_file(struct plugins *plugins, const char *path)
{
    struct buf value, message;
    enum eval_kind kind;
    buf_init(&value);
    buf_init(&message);

    int code = eval_file(path, plugins->host ? &plugins->host->core.vm_shared : NULL, &kind, &value, &message)
                   ? cli_fail(EXIT_FAILED, "%.*s", (int)message.len, (const char *)message.data)
                   : check_kind(plugins, path, kind, &value);

    buf_fini(&value);
    buf_fini(&message);
    return code;
}

static int by_name(const FTSENT **a, const FTSENT **b)
{
    return strcmp((*a)->fts_name, (*b)->fts_name);
}

/* Checks the .lua files in a directory and below it, apart from hidden ones and those of LuaRocks. */
static int check_folder(struct plugins *plugins, char *dir)
{
    int code = 0, count = 0;
    FTS *tree = fts_open((char *[]){dir, NULL}, FTS_LOGICAL | FTS_NOCHDIR, by_name);
    if (!tree)
        return cli_fail(EXIT_FAILED, "%s: %s", dir, strerror(errno));

    for (FTSENT *entry; (entry = fts_read(tree)) != NULL;) {
        const char *name = entry->fts_name;
        if (entry->fts_level > 0 && (*name == '.' || strcmp(name, "lua_modules") == 0)) {
            fts_set(tree, entry, FTS_SKIP);
        } else if (entry->fts_errno) {
            code = cli_fail(EXIT_FAILED, "%s: %s", entry->fts_path, strerror(entry->fts_errno));
        } else if (!S_ISDIR(entry->fts_statp->st_mode) && fnmatch("*.lua", name, 0) == 0) {
            code |= check_file(plugins, entry->fts_path);
            count++;
        }
    }
    fts_close(tree);

    return code || count ? code : cli_fail(EXIT_FAILED, "%s: no .lua files found", dir);
}

static int check_argument(struct plugins *plugins, char *path)
{
    int code = 0;
    if (plugins->of_config.count > 0) {
        host_free_at_exit(plugins->host);
        plugins->host = NULL;
        code = check_load_plugins(&plugins->host, NULL, &plugins->of_config);
        string_list_fini(&plugins->of_config);
        plugins->of_config = (struct string_list){0};
    }

    return code | (cli_is_directory(path) ? check_folder(plugins, path) : check_file(plugins, path));
}

/* Reports a store or an attribute in the environment that a node would refuse. */
static int check_variables(void)
{
    struct run_settings s;
    run_settings_init(&s);

    int code = cli_parse_variable(&cli_run, "--store", &s, &s.host);
    code |= cli_parse_variable(&cli_run, "--attribute", &s, &s.host);
    run_settings_fini(&s);
    return code ? EXIT_FAILED : 0;
}

static int check_main(int argc, char **argv)
{
    struct plugins plugins = {0};
    int first = 0;
    int code = cli_parse(&cli_check, argc, argv, &plugins.paths, NULL, &first);
    code = code ? code : check_variables();
    if (!code && plugins.paths.count > 0)
        code = check_load_plugins(&plugins.host, NULL, &plugins.paths);

    if (!code)
        for (int i = first; i < argc; i++)
            code |= check_argument(&plugins, argv[i]);

    host_free_at_exit(plugins.host);
    string_list_fini(&plugins.paths);
    string_list_fini(&plugins.of_config);
    return code < 0 ? 0 : code;
}

static const struct cli_option options[] = {
    {"--plugin", "FILE.so", "load a plug-in that the files need (may be repeated)", .take = add_plugin,
     .separator = ":"},
    {0},
};

const struct cli_command cli_check = {
    .name = "check",
    .usage = "check [OPTION...] FILE.lua|DIR...",
    .summary = "check files for errors without running them",
    .help = "Validates a behaviour, a supervisor spec or a cluster config without starting it. A file that\n"
            "returns any other value is loaded as a module. A script is compiled but not run.\n"
            "For a config, its plug-ins and specs are loaded, and the names of behaviours, specs, selectors\n"
            "and nodes are resolved. For a directory, every .lua file in it and below it is checked, except\n"
            "in hidden directories and in lua_modules.",
    .options = options,
    .reads_variables = true,
    .missing = "missing file",
    .main = check_main,
};
