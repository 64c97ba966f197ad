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
#include "cli/cli.h"
#include "cli/node_config.h"
#include "supervisor/machine/spec.h"
#include "term/read.h"
#include "vm/eval.h"

static int good(const char *path, const char *what)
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
        return good(path, "behaviour");
    while (count-- > 0 && read_string(&r, &text, &len) == OK)
        cli_fail(0, "%.*s", (int)len, text);
    return EXIT_FAILED;
}

/* The location that error messages name: a file, and optionally one spec in that file. */
struct place {
    const char *path;
    char spec[64];
    const struct selector_names *selectors; /* the selectors that the spec may name */
};

static void print_spec_error(void *ctx, const struct field_error *error)
{
    const struct place *p = ctx;
    cli_fail(EXIT_FAILED, "%s: %s%s: %s", p->path, p->spec, err_name(error->code), error->message);
}

/* Returns true if the spec is valid in this role. */
static bool accept_spec(const struct place *p, enum sup_role role, const uint8_t *data, size_t len)
{
    struct sup_spec *spec;
    struct field_error error;
    if (sup_spec_read(&spec, role, p->selectors, data, len, &error) != OK)
        return false;
    sup_spec_delete(spec);
    return true;
}

static int check_spec(struct place *p, enum sup_role role, const uint8_t *data, size_t len)
{
    if (accept_spec(p, role, data, len))
        return 0;
    sup_spec_check_as(role, p->selectors, data, len, print_spec_error, p);
    return EXIT_FAILED;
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

/* A relative `dir` is resolved against the directory of the file `path`. */
static bool has_spec_file(const char *path, const char *dir, const char *name, size_t len)
{
    const char *slash = strrchr(path, '/');
    char at[4096];
    int base = slash && *dir != '/' ? (int)(slash - path + 1) : 0;
    int size = snprintf(at, sizeof at, "%.*s%s/%.*s.lua", base, path, dir, (int)len, name);
    return (size_t)size < sizeof at && access(at, R_OK) == 0;
}

/* True if one of the node's behaviour directories has a spec file with this name. */
static bool node_has_spec(const char *path, const struct up_settings *up, const struct up_node *node,
                          const char *name, size_t len)
{
    const struct string_list *lists[] = {&up->behaviors, &node->behaviors};
    bool found = has_spec_file(path, "behaviors", name, len) ||
                 (node->script && has_spec_file(node->script, "behaviors", name, len));
    for (size_t k = 0; k < 2; k++)
        for (size_t i = 0; i < lists[k]->count; i++)
            found = found || has_spec_file("", lists[k]->items[i], name, len);
    return found;
}

/* Checks that the nodes from `first` to before `end` have a spec file with this name. */
static int check_spec_name(struct place *p, const struct up_settings *up, size_t first, size_t end,
                           const char *name, size_t len)
{
    for (size_t i = first; i < end && i < up->node_count; i++)
        if (!node_has_spec(p->path, up, &up->nodes[i], name, len))
            return cli_fail(EXIT_FAILED,
                            "%s: %scannot find %.*s.lua in the behaviour directories of nodes[%zu]", p->path,
                            p->spec, (int)len, name, i + 1);
    return 0;
}

/* With a shared store each child is a unit, unless the strategy or auto_shutdown ties the children
 * together. */
static int check_shared_spec(struct place *p, const struct up_settings *up, const uint8_t *data, size_t len)
{
    struct sup_spec *spec = NULL;
    struct field_error error;
    if (check_spec(p, ROLE_TREE, data, len))
        return EXIT_FAILED;
    if (strcmp(up->host.store, "memory") == 0 ||
        sup_spec_read(&spec, ROLE_UNITS, p->selectors, data, len, &error) == OK) {
        sup_spec_delete(spec);
        return 0;
    }
    if (strcmp(error.field, "strategy") == 0 || strcmp(error.field, "auto_shutdown") == 0)
        return 0;
    print_spec_error(p, &error);
    return EXIT_FAILED;
}

/* Returns true if the entry of a list of supervisors names its spec, with or without arguments. */
static bool read_spec_name(struct read entry, const char **name, size_t *len)
{
    struct read list = entry;
    uint32_t count;
    if (read_array(&list, &count) == OK && count > 0)
        entry = list;
    return read_string(&entry, name, len) == OK;
}

/* Checks a list of supervisors that the nodes from `first` to before `end` start. */
static int check_list(struct place p, const struct up_settings *up, const char *field,
                      const struct term_copy *list, size_t first, size_t end)
{
    struct read r;
    uint32_t count = 0;
    int code = 0;
    read_init(&r, list->data, list->len);
    if (!list->data || read_array(&r, &count))
        return 0;

    for (uint32_t i = 0; i < count; i++) {
        struct read entry = r;
        const uint8_t *data;
        const char *name;
        size_t len, name_len;
        snprintf(p.spec, sizeof p.spec, "%s[%u]: ", field, i + 1);
        if (read_skip(&r, &data, &len) != OK)
            break;
        if (read_spec_name(entry, &name, &name_len))
            code |= check_spec_name(&p, up, first, end, name, name_len);
        else if (list == &up->shared_supervisors)
            code |= check_shared_spec(&p, up, data, len);
        else
            code |= check_spec(&p, ROLE_PLAIN, data, len);
    }
    return code;
}

static int check_lists(struct place p, const struct up_settings *up)
{
    char field[40];
    int code = check_list(p, up, "supervisors", &up->supervisors, 0, 1);
    code |= check_list(p, up, "shared_supervisors", &up->shared_supervisors, 0, up->node_count);
    for (size_t i = 0; i < up->node_count; i++) {
        snprintf(field, sizeof field, "nodes[%u].supervisors", (unsigned)i + 1);
        code |= check_list(p, up, field, &up->nodes[i].supervisors, i, i + 1);
    }
    return code;
}

/* Checks the plug-ins and the specs. The plug-ins register their selectors with a host that never starts. */
int cli_check_supervisors(const char *path, const struct up_settings *up)
{
    struct host_settings settings;
    dz_host *host;
    host_settings_init(&settings);
    int code = 0, err = host_new_with(&host, &settings, NULL);
    if (err)
        return cli_fail(EXIT_FAILED, "cannot create the host: %s", err_text(err));
    for (size_t i = 0; i < up->plugins.count; i++) {
        const char *why;
        if (plugin_load(host, up->plugins.items[i], &why))
            code = cli_fail(EXIT_FAILED, "%s: plugins[%zu]: %s: %s", path, i + 1, up->plugins.items[i], why);
    }
    char dir[4096], beside[sizeof dir + sizeof "/behaviors"];
    cli_directory_of(path, dir, sizeof dir);
    snprintf(beside, sizeof beside, "%s/behaviors", dir);
    err = behaviors_add_dir(&host->core.behaviors, beside);
    for (size_t i = 0; i < up->behaviors.count && !err; i++)
        err = behaviors_add_dir(&host->core.behaviors, up->behaviors.items[i]);
    code |= err ? cli_fail(EXIT_FAILED, "%s", err_text(err)) : 0;
    struct place p = {.path = path, .selectors = &host->core.driver.selectors.names};
    code |= check_lists(p, up);
    host_free_at_exit(host);
    return code;
}

static int check_config(const char *path, const struct buf *value)
{
    struct up_settings up;
    int err = up_settings_check(&up, value->data, value->len, print_config_error, (void *)(uintptr_t)path);
    int code = err ? EXIT_FAILED : 0;
    if ((err = up_settings_resolve(&up, path)) != OK)
        code = cli_fail(EXIT_FAILED, "%s", err_text(err));
    code = code ? code : node_config_check(path, &up, NULL, SECRET_ADVISED);
    code |= cli_check_supervisors(path, &up);
    code |= cli_check_files(path, &up, NULL);
    cli_warn_old_names(path, up.old_names);
    up_settings_fini(&up);
    return code ? code : good(path, "cluster config");
}

#define VERDICT_BYTES (FIELD_MAX_NAME + 80)

/* Accepts any selector name but a misspelt built-in one, and notes the name in the verdict. A standalone spec
 * file does not say which scripts and plug-ins will register selectors. */
static bool may_be_registered(void *verdict, const char *name)
{
    snprintf(verdict, VERDICT_BYTES, "supervisor spec; a script or plug-in must register the selector \"%s\"",
             name);
    return !near_misspelt(name, strlen(name), selector_builtins, SELECTOR_BUILTINS);
}

/* A standalone spec file may be intended for supervisor.start_shared, which accepts additional fields. */
static int check_spec_file(const char *path, const struct buf *value)
{
    char verdict[VERDICT_BYTES] = "supervisor spec";
    struct selector_names selectors = {.has = may_be_registered, .ctx = verdict};
    struct place p = {.path = path, .selectors = &selectors};
    bool can_be_shared = accept_spec(&p, ROLE_UNITS, value->data, value->len) ||
                         accept_spec(&p, ROLE_TREE, value->data, value->len);
    int code = can_be_shared ? 0 : check_spec(&p, ROLE_PLAIN, value->data, value->len);
    return code ? code : good(path, verdict);
}

static int check_kind(const char *path, enum eval_kind kind, const struct buf *value)
{
    switch (kind) {
    case EVAL_BEHAVIOR:
        return check_behavior(path, value);
    case EVAL_CONFIG:
        return check_config(path, value);
    case EVAL_FUNCTION:
        return good(path, "function; not called, so a supervisor spec that it returns is not checked");
    case EVAL_SCRIPT:
        return good(path, "script; compiled but not run");
    case EVAL_MODULE:
        return good(path, "module; loaded, but not a behaviour, a supervisor spec or a cluster config");
    default:
        return check_spec_file(path, value);
    }
}

static int check_file(const char *path)
{
    struct buf value, message;
    enum eval_kind kind;
    buf_init(&value);
    buf_init(&message);
    int code = eval_file(path, &kind, &value, &message)
                   ? cli_fail(EXIT_FAILED, "%.*s", (int)message.len, (const char *)message.data)
                   : check_kind(path, kind, &value);
    buf_fini(&value);
    buf_fini(&message);
    return code;
}

static int by_name(const FTSENT **a, const FTSENT **b)
{
    return strcmp((*a)->fts_name, (*b)->fts_name);
}

/* Checks the .lua files in a directory and below it, apart from hidden ones and those of LuaRocks. */
static int check_folder(char *dir)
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
            code |= check_file(entry->fts_path);
            count++;
        }
    }
    fts_close(tree);
    return code || count ? code : cli_fail(EXIT_FAILED, "%s: no .lua files found", dir);
}

static int check_main(int argc, char **argv)
{
    int first = 0;
    int code = cli_parse(&cli_check, argc, argv, NULL, NULL, &first);
    if (code)
        return code < 0 ? 0 : code;
    for (int i = first; i < argc; i++)
        code |= cli_is_directory(argv[i]) ? check_folder(argv[i]) : check_file(argv[i]);
    return code;
}

const struct cli_command cli_check = {
    .name = "check",
    .usage = "check FILE.lua|DIR...",
    .summary = "check files for errors without running them",
    .help = "Validates a behaviour, a supervisor spec or a cluster config without starting it. A file that\n"
            "returns any other value is loaded as a module. A script is compiled but not run.\n"
            "The plug-ins of a config are loaded. For a directory, every .lua file in it and below it is\n"
            "checked, except in hidden directories and in lua_modules.",
    .missing = "missing file",
    .main = check_main,
};
