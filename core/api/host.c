/* host.c - the section "hosts" of dozor.h: options, and the life cycle of a host. */
#include "api/host.h"

#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "api/behavior.h"
#include "api/control.h"
#include "api/events.h"
#include "api/gateway.h"
#include "api/module.h"
#include "api/activation.h"
#include "api/plugin.h"
#include "api/selector.h"
#include "base/alloc.h"
#include "base/err.h"

#define EXIT_START_FAILED 70

/* --- options --- */

/* The options shared with `dozor run` and with a config's `host` table. Each is passed to host_settings_set
 * by name, so it has the same default and limits there and here. */
#define OPTION(member) #member, offsetof(dz_host_options, member)
static const struct {
    const char *name;
    size_t offset;
    enum { UNSIGNED, WIDE, TEXT } type;
} common[] = {
    {OPTION(workers), UNSIGNED},
    {OPTION(max_turn_ms), WIDE},
    {OPTION(worker_memory_mb), WIDE},
    {OPTION(spin_us), UNSIGNED},
    {OPTION(log_level), TEXT},
    {OPTION(log_format), TEXT},
    {OPTION(store), TEXT},
    {OPTION(metrics), TEXT},
    {OPTION(dashboard), TEXT},
    {OPTION(shutdown_timeout_ms), WIDE},
    {OPTION(store_prefix), TEXT},
    {OPTION(store_connections), UNSIGNED},
};

static void set_defaults(dz_host_options *options)
{
    struct host_settings s;
    host_settings_init(&s);

    memset(options, 0, sizeof *options);
    options->max_turn_ms = DZ_MAX_TURN_DEFAULT;
    options->spin_us = (unsigned)s.spin_us;
    options->shutdown_timeout_ms = s.shutdown_timeout_ms;
    options->store_flush = s.store_flush;
    options->log_level = "info";
    options->log_format = "text";
    options->log_fd = STDERR_FILENO;
}

void dz_host_options_init_sized(dz_host_options *options, size_t size)
{
    dz_host_options defaults;
    if (!options)
        return;

    set_defaults(&defaults);
    defaults.size = size;
    memset(options, 0, size);
    memcpy(options, &defaults, size < sizeof defaults ? size : sizeof defaults);
}

static int fail_field(struct field_error *error, const char *field, const char *what)
{
    struct fields x;
    fields_init(&x, error, ERR_CONFIG, field);
    return fields_fail(&x, ERR_CONFIG, "%s", what);
}

static int read_common(struct host_settings *s, const dz_host_options *o, struct field_error *error)
{
    int err = OK;
    for (size_t i = 0; i < sizeof common / sizeof common[0] && !err; i++) {
        const void *at = (const char *)o + common[i].offset;
        char number[32];
        const char *text = common[i].type == TEXT ? *(const char *const *)at : number;
        if (common[i].type != TEXT)
            snprintf(number, sizeof number, "%" PRIu64,
                     common[i].type == WIDE ? *(const uint64_t *)at : *(const unsigned *)at);

        bool is_unset = at == &o->max_turn_ms && o->max_turn_ms == DZ_MAX_TURN_DEFAULT;
        if (text && !is_unset)
            err = host_settings_set(s, common[i].name, text, error);
    }

    s->store_flush = o->store_flush;
    int len = o->agent ? snprintf(s->agent, sizeof s->agent, "%s", o->agent) : 0;
    if (!err && len >= (int)sizeof s->agent)
        err = fail_field(error, "agent", "expected a path shorter than 1024 bytes");
    return err;
}

static int check_behaviors(const dz_host_options *o, struct field_error *error)
{
    if (o->behavior_count && !o->behaviors)
        return fail_field(error, "behaviors", "expected an array of behavior_count directories, got NULL");
    for (size_t i = 0; i < o->behavior_count; i++)
        if (!o->behaviors[i])
            return fail_field(error, "behaviors", "expected directory names, but one element is NULL");
    return OK;
}

static int read_settings(struct host_settings *s, const dz_host_options *o, struct field_error *error)
{
    host_settings_init(s);
    int err = read_common(s, o, error);
    if (!err && !o->log && fcntl(o->log_fd, F_GETFD) < 0)
        err = fail_field(error, "log_fd", "expected an open file descriptor");
    return err ? err : check_behaviors(o, error);
}

static int copy_options(dz_host_options *out, const dz_host_options *options, struct field_error *error)
{
    dz_host_options_init(out);
    if (api_copy_struct(out, sizeof *out, options))
        return OK;
    (void)fail_field(error, "size", "call dz_host_options_init; " API_SIZE_RULE(dz_host_options));
    return ERR_ARGUMENT;
}

int dz_host_options_check(const dz_host_options *options, char *why, size_t size)
{
    dz_host_options o;
    struct host_settings settings;
    struct field_error error = {.code = OK};
    int err = copy_options(&o, options, &error);
    err = err ? err : read_settings(&settings, &o, &error);
    if (why && size)
        snprintf(why, size, "%s", err ? error.message : "");
    return err;
}

/* --- creating and freeing --- */

static bool spawn(struct host *core, struct thread *t, struct slot *slot, const struct spawn *s,
                  struct msg *msg)
{
    struct dz_host *host = api_host(core);
    return behavior_spawn(host, t, slot, s, msg) || selector_handle_spawn(host, t, slot, s, msg);
}

static void worker_lost(struct thread *t)
{
    behavior_worker_lost(t);
    activation_worker_lost(t);
}

static const struct host_extension extension = {
    .spawn = spawn, .worker_lost = worker_lost, .worker_ends = behavior_worker_ends};

static void delete (struct dz_host *host)
{
    smap_fini_with(&host->behaviors, mem_free);
    smap_fini_with(&host->modules, mem_free);
    smap_fini_with(&host->metrics, mem_free);
    smap_fini_with(&host->supervisors, mem_free);
    map_fini(&host->supervisor_numbers);
    pthread_mutex_destroy(&host->gateway_lock);
    pthread_mutex_destroy(&host->selecting);
    pthread_mutex_destroy(&host->lock);
    mem_free(host);
}

static int init(struct dz_host *host, const struct host_setup *setup)
{
    pthread_mutex_init(&host->lock, NULL);
    pthread_mutex_init(&host->selecting, NULL);
    list_init(&host->subscriptions);
    smap_init(&host->behaviors);
    smap_init(&host->modules);
    smap_init(&host->metrics);
    smap_init(&host->supervisors);
    map_init(&host->supervisor_numbers);
    pthread_mutex_init(&host->gateway_lock, NULL);

    int err = host_init(&host->core, setup);
    if (err)
        return err;

    /* A host's mark is odd, which distinguishes it from the mark of a supervisor handle (see gateway.c). */
    host->mark = (uint32_t)env_random(&host->core.env) | 1u;
    host->core.vm_shared.c_behavior_exists = behavior_exists;
    host->core.vm_shared.load_plugin = plugin_load;
    host->core.vm_shared.find_module = module_find;
    host->core.vm_shared.call_function = module_call;
    host->core.vm_shared.describe_native = activation_describe;
    host->core.vm_shared.run_native = activation_run;
    host->core.vm_shared.gateway = gateway_pid;
    return OK;
}

static int make(dz_host **out, struct host_setup *setup)
{
    struct dz_host *host = mem_zalloc(1, sizeof *host);
    setup->extension = &extension;
    int err = host ? init(host, setup) : ERR_NOMEM;
    if (err && host)
        delete (host);

    *out = err ? NULL : host;
    return err;
}

int host_new_with(dz_host **out, const struct host_settings *settings, const struct host_drive *drive)
{
    return make(out, &(struct host_setup){.settings = *settings, .log_fd = STDERR_FILENO, .drive = drive});
}

int dz_host_new(dz_host **out, const dz_host_options *options)
{
    dz_host_options o;
    struct field_error error;
    struct host_setup setup = {.drive = NULL};
    if (out)
        *out = NULL;
    if (!out || copy_options(&o, options, &error))
        return ERR_ARGUMENT;

    setup.log_fd = o.log_fd;
    setup.log_line = o.log;
    setup.log_ctx = o.log_ctx;

    int err = read_settings(&setup.settings, &o, &error);
    err = err ? err : make(out, &setup);
    for (size_t i = 0; i < o.behavior_count && !err; i++)
        err = behaviors_add_dir(&(*out)->core.behaviors, o.behaviors[i]);

    if (err) {
        dz_host_free(*out);
        *out = NULL;
    }
    return err;
}

/* Stops the host and its threads, and makes the last calls to the program. The host stays valid. */
static void stop_and_join(struct dz_host *host)
{
    host_stop(&host->core, 0);
    dz_host_wait(host);
    events_end_subscriptions(host);
    plugin_run_stop_functions(host);
}

void dz_host_free(dz_host *host)
{
    if (!host)
        return;
    if (host_is_inside(&host->core)) {
        log_error(&host->core.log,
                  "dz_host_free was called on one of the host's own threads, so nothing was freed", NULL);
        return;
    }

    stop_and_join(host);
    events_free_subscriptions(host);

    /* An abandoned thread may still use the host, so the host is leaked. */
    if (host->core.has_abandoned_thread)
        return;
    host_fini(&host->core);
    delete (host);
}

/* NULL without LeakSanitizer. The author of a plug-in may preload that into a release build. */
__attribute__((weak, visibility("default"))) void __lsan_ignore_object(const void *object);

void host_free_at_exit(dz_host *host)
{
    if (!host || !atomic_load(&host->has_plugins)) {
        dz_host_free(host);
        return;
    }

    /* A plug-in's threads may still use the host, so it is stopped but not freed. */
    stop_and_join(host);
    host_flush_log(&host->core);
    if (__lsan_ignore_object)
        __lsan_ignore_object(host);
}

/* --- running --- */

int dz_host_start(dz_host *host)
{
    return host ? host_start(&host->core) : ERR_ARGUMENT;
}

void dz_host_shutdown(dz_host *host, int exit_code)
{
    if (host)
        host_stop(&host->core, exit_code);
}

int dz_host_wait(dz_host *host)
{
    if (!host)
        return ERR_ARGUMENT;
    if (host_is_inside(&host->core))
        return ERR_CANNOTWAIT;

    int code = host_wait(&host->core);
    control_stop_thread(host);
    return code;
}

int dz_host_run(dz_host *host)
{
    int err = dz_host_start(host);
    return err && err != ERR_STARTED ? EXIT_START_FAILED : dz_host_wait(host);
}

void dz_host_interrupt(dz_host *host)
{
    if (host)
        host_interrupt(&host->core);
}

/* --- the script --- */

static bool has_all(int argc, const char *const *argv)
{
    for (int i = 0; i < argc; i++)
        if (!argv || !argv[i])
            return false;
    return true;
}

static char *folder_of(const char *path)
{
    const char *slash = strrchr(path, '/');
    if (!slash)
        return mem_strndup(".", 1);
    return mem_strndup(path, slash == path ? 1 : (size_t)(slash - path));
}

/* Takes ownership of `spawn` and `dir`. A NULL `spawn` means out of memory. */
static int run(struct dz_host *host, struct msg *spawn, char *dir)
{
    if (spawn)
        return host_run_script(&host->core, spawn, dir);
    mem_free(dir);
    return ERR_NOMEM;
}

int dz_host_run_script(dz_host *host, const char *path, int argc, const char *const *argv)
{
    if (!host || !path || !*path || argc < 0 || !has_all(argc, argv))
        return ERR_ARGUMENT;
    return run(host, vm_main_message(&host->core.rt, path, argc, argv), folder_of(path));
}

int dz_host_run_code(dz_host *host, const char *name, const char *code, size_t len, int argc,
                     const char *const *argv)
{
    if (!host || !name || !*name || !code || argc < 0 || !has_all(argc, argv))
        return ERR_ARGUMENT;
    if (len > TERM_MAX_BYTES)
        return ERR_TOOLARGE;
    return run(host, vm_code_message(&host->core.rt, name, code, len, argc, argv), NULL);
}

/* --- queries --- */

const char *dz_host_node(const dz_host *host)
{
    return host ? nodes_self_id(&host->core.rt.nodes) : "";
}

size_t dz_host_process_count(const dz_host *host)
{
    return host ? atomic_load_explicit(&host->core.rt.table.count, memory_order_relaxed) : 0;
}

const char *dz_version(void)
{
    return DZ_VERSION;
}

const char *dz_error_name(int err)
{
    return err_name(err);
}

const char *dz_error_text(int err)
{
    return err_text(err);
}
