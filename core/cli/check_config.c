#include "cli/check_config.h"

#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "api/host.h"
#include "api/plugin.h"
#include "base/ascii.h"
#include "base/assert.h"
#include "base/err.h"
#include "cli/cli.h"
#include "supervisor/machine/spec.h"
#include "term/read.h"
#include "vm/eval.h"

/* --- the fields of the specs --- */

struct place {
    const char *path;
    const char *field;
    size_t field_len;
};

static void print_spec_error(void *ctx, const struct field_error *error)
{
    const struct place *p = ctx;
    cli_fail(EXIT_FAILED, "%s: %.*s: %s: %s", p->path, (int)p->field_len, p->field, err_name(error->code),
             error->message);
}

/* lua/dozor/cli/names.lua has already resolved the names of selectors. */
static bool is_any_selector(void *ctx, const char *name)
{
    (void)ctx, (void)name;
    return true;
}

/* `entry` is a map { field, role, spec }. */
static int check_fields(const char *path, const uint8_t *entry, size_t entry_len)
{
    static const struct selector_names selectors = {.has = is_any_selector};
    struct place p = {.path = path};
    struct read r;
    const char *word;
    const uint8_t *spec;
    size_t word_len, spec_len;
    bool is_whole = read_find_string(entry, entry_len, "field", &p.field, &p.field_len) &&
                    read_find_string(entry, entry_len, "role", &word, &word_len) &&
                    read_find(entry, entry_len, "spec", &r) && read_skip(&r, &spec, &spec_len) == OK;
    ASSERT(is_whole);

    enum sup_role role = ascii_equals(word, word_len, "tree") ? ROLE_TREE : ROLE_PLAIN;
    if (ascii_equals(word, word_len, "units"))
        role = ROLE_UNITS;
    return sup_spec_check_as(role, &selectors, spec, spec_len, print_spec_error, &p) ? EXIT_FAILED : 0;
}

/* Takes the result of `main` in names.lua. */
static int check_result(const char *path, const struct buf *result)
{
    struct read r;
    uint32_t count = 0;
    const uint8_t *entry;
    size_t len;
    int code = read_find(result->data, result->len, "has_failed", &r) ? EXIT_FAILED : 0;
    if (read_find(result->data, result->len, "specs", &r) && read_array(&r, &count) == OK)
        while (count-- > 0 && read_skip(&r, &entry, &len) == OK)
            code |= check_fields(path, entry, len);
    return code;
}

/* --- the names --- */

static void write_names(struct build *b, const char *key, const char *const *first, size_t first_count,
                        struct smap *others)
{
    uint32_t it = 0;
    const char *name;
    void *value;

    build_key(b, key);
    build_array(b, (uint32_t)(first_count + others->count));
    for (size_t i = 0; i < first_count; i++)
        build_cstring(b, first[i]);
    while (smap_next(others, &it, &name, &value))
        build_cstring(b, name);
}

/* Writes two fields. The attributes may differ from the config's, because options override them. */
static void write_only_node(struct build *b, const struct up_settings *up, const struct up_node *node)
{
    const struct term_copy *attributes = node->attributes.data ? &node->attributes : &up->cluster.attributes;
    build_kint(b, "only", node - up->nodes + 1);
    build_key(b, "attributes");
    if (attributes->data)
        build_raw(b, attributes->data, attributes->len);
    else
        build_map(b, 0);
}

/* `host` has the plug-ins' behaviours, selectors and functions. */
static int check_names(const struct config_check *check, dz_host *host)
{
    struct build b = BUILD_EMPTY;
    struct buf result, message;
    size_t map = build_open_map(&b);
    build_kstring(&b, "path", check->path);
    build_kraw(&b, "config", check->value->data, check->value->len);
    build_kbool(&b, "is_start", check->is_start);
    if (check->only)
        write_only_node(&b, check->up, check->only);

    build_key(&b, "seeds");
    string_list_write(&b, &check->up->cluster.seeds);
    build_key(&b, "directories");
    string_list_write(&b, &check->directories);
    build_key(&b, "unchanged");
    string_list_write(&b, &check->unchanged);
    build_key(&b, "removed");
    string_list_write(&b, &check->removed);

    write_names(&b, "c_behaviors", NULL, 0, &host->behaviors);
    write_names(&b, "selectors", selector_builtins, SELECTOR_BUILTINS, &host->core.driver.selectors.by_name);
    build_close_map(&b, map);

    buf_init(&result);
    buf_init(&message);
    int code, err = build_done(&b);
    if (err)
        code = cli_fail(EXIT_FAILED, "%s", err_text(err));
    else if (eval_module("dozor.cli.names", check->path, &host->core.vm_shared, b.buf, &result, &message))
        code = cli_fail(EXIT_FAILED, "%.*s", (int)message.len, (const char *)message.data);
    else
        code = check_result(check->path, &result);

    buf_fini(&result);
    buf_fini(&message);
    build_fini(&b);
    return code;
}

int check_load_plugins(dz_host **host, const char *path, const struct string_list *plugins)
{
    struct host_settings settings;
    host_settings_init(&settings);
    int code = 0, err = host_new_with(host, &settings, NULL);
    if (err)
        return cli_fail(EXIT_FAILED, "cannot create the host: %s", err_text(err));

    for (size_t i = 0; i < plugins->count; i++) {
        const char *why, *file = plugins->items[i];
        if (plugin_load(*host, file, &why))
            code = path ? cli_fail(EXIT_FAILED, "%s: plugins[%zu]: %s: %s", path, i + 1, file, why)
                        : cli_fail(EXIT_FAILED, "--plugin: %s: %s", file, why);
    }
    return code;
}

static int check_with_plugins(const struct config_check *check)
{
    dz_host *host = NULL;
    int code = check_load_plugins(&host, check->path, check->plugins ? check->plugins : &check->up->plugins);
    if (!code) /* otherwise every name of that plug-in would be reported too */
        code = check_names(check, host);
    host_free_at_exit(host);
    return code;
}

#ifdef __SANITIZE_ADDRESS__
/* After a fork, LeakSanitizer cannot find the threads' stacks, and would report the parent's memory. */
static bool is_forked;

__attribute__((visibility("default"))) int __lsan_is_turned_off(void);
int __lsan_is_turned_off(void)
{
    return is_forked;
}

static void skip_leak_check(void)
{
    is_forked = true;
}
#else
static void skip_leak_check(void) {}
#endif

int check_config_supervisors(const struct config_check *check)
{
    /* The child would otherwise write the buffered output a second time. */
    fflush(NULL);
    pid_t parent = getpid(), child = fork();
    if (child < 0)
        return cli_fail(EXIT_FAILED, "%s: cannot start the check: %s", check->path, strerror(errno));

    if (child == 0) {
        skip_leak_check();

        /* The check ends with the command, which a signal may terminate at any time. */
        prctl(PR_SET_PDEATHSIG, SIGKILL);
        if (getppid() != parent)
            _exit(EXIT_FAILED);

        /* The input and the output belong to the nodes, which load the same files. */
        if (check->is_start && !(freopen("/dev/null", "r", stdin) && freopen("/dev/null", "w", stdout)))
            exit(cli_fail(EXIT_FAILED, "/dev/null: %s", strerror(errno)));
        exit(check_with_plugins(check)); /* runs the plug-ins' destructors */
    }

    int status = 0;
    while (waitpid(child, &status, 0) < 0 && errno == EINTR)
        continue;

    if (WIFSIGNALED(status))
        return cli_fail(EXIT_FAILED, "%s: a plug-in or a file has crashed the check: %s", check->path,
                        strsignal(WTERMSIG(status)));
    return WEXITSTATUS(status) ? EXIT_FAILED : 0;
}
