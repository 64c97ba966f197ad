/* run.c - `dozor run`: runs one host, from parsing its options to returning its exit code.
 * Owns:    the host, and the main thread's loop with its signal handles.
 * Threads: the main thread.
 * Fails:   with exit code 2 after a usage error, and 1 if the host cannot be started. */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <uv.h>

#include "api/control.h"
#include "base/alloc.h"
#include "base/err.h"
#include "cli/boot.h"
#include "cli/cli.h"
#include "api/host.h"
#include "cli/launcher.h"
#include "cli/notify.h"
#include "cli/signals.h"
#include "api/values.h"
#include "sched/dump.h"

#define SECRET_MAX            4096
#define SHUTDOWN_DELAY_MAX_MS 3600000u

enum stop {
    STOP_NONE,
    STOP_DELAYED, /* a signal has arrived, and the host serves until the shutdown delay has passed */
    STOP_BEGUN,   /* the host has been asked to stop gracefully */
};

struct run {
    struct cli_host host_options;
    struct string_list behaviors;
    struct string_list plugins;
    struct cluster_settings cluster;
    const char *config_path; /* the cluster config, if `dozor up` has started this node */
    bool joins;
    bool keep;
    bool watch;
    int boot_fd; /* the pipe with the boot message, or -1 */
    int life_fd; /* a pipe that the launcher closes to stop this host, or -1 */
    uint64_t shutdown_delay_ms;
    enum stop stop;
    struct boot boot;
    dz_host *host;
    uv_loop_t loop;
    uv_async_t wake; /* signalled when one of the next two flags is set */
    atomic_bool is_join_done;
    atomic_bool is_finished;
    dz_future *answer; /* the result of joining the cluster */
    uv_poll_t life;    /* watches the launcher's pipe, if there is a launcher */
    uv_timer_t delay;  /* runs in STOP_DELAYED */
    struct signals signals;
    struct control control;
    uv_signal_t trace; /* handles SIGQUIT */
    struct notify notify;
};

/* --- options --- */

static int parse_node(void *ctx, const char *value, struct buf *why)
{
    struct run *run = ctx;
    struct field_error error;
    int err = cluster_settings_set_id(&run->cluster, value, &error);
    if (err)
        buf_printf(why, "%s", error.message + strlen(error.field) + 2); /* skips the prefix "node: " */
    run->joins = true;
    return err;
}

static int parse_listen(void *ctx, const char *value, struct buf *why)
{
    struct run *run = ctx;
    if (!config_is_host_and_port(value)) {
        buf_printf(why, "expected HOST:PORT, got '%s'", value);
        return ERR_CONFIG;
    }
    mem_free(run->cluster.listen);
    run->cluster.listen = mem_strndup(value, strlen(value));
    return run->cluster.listen ? OK : ERR_NOMEM;
}

static int parse_seeds(void *ctx, const char *value, struct buf *why)
{
    struct run *run = ctx;
    while (*value) {
        size_t len = strcspn(value, ",");
        const char *reason = "";
        if (node_id_parse(value, len, NULL, NULL, NULL, &reason)) {
            buf_printf(why, "'%.*s' is not a valid node id (name@host:port): %s", (int)len, value, reason);
            return ERR_NODEID;
        }
        int err = string_list_push(&run->cluster.seeds, value, len);
        if (err)
            return err;
        value += len + (value[len] == ',');
    }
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

/* The secret is the file's contents without trailing newlines. */
static int read_secret(char **out, const char *value, struct buf *why)
{
    char secret[SECRET_MAX + 1];
    FILE *f = fopen(value, "rb");
    size_t len = f ? fread(secret, 1, sizeof secret, f) : 0;
    bool is_whole = !f || getc(f) == EOF;
    while (is_whole && len > 0 && (secret[len - 1] == '\n' || secret[len - 1] == '\r'))
        len--;
    const char *bad = check_secret(f, secret, len);
    if (f)
        fclose(f);
    if (bad) {
        buf_printf(why, "%s: %s", value, bad);
    } else {
        mem_free(*out);
        *out = mem_strndup(secret, len);
    }
    explicit_bzero(secret, sizeof secret);
    return bad ? ERR_CONFIG : *out ? OK : ERR_NOMEM;
}

static int parse_secret_file(void *ctx, const char *value, struct buf *why)
{
    return read_secret(&((struct run *)ctx)->cluster.secret, value, why);
}

static int parse_accepted_secret_file(void *ctx, const char *value, struct buf *why)
{
    return read_secret(&((struct run *)ctx)->cluster.accepted_secret, value, why);
}

static int parse_behaviors(void *ctx, const char *value, struct buf *why)
{
    return cli_parse_directory(&((struct run *)ctx)->behaviors, value, why);
}

static int parse_plugin(void *ctx, const char *value, struct buf *why)
{
    struct run *run = ctx;
    (void)why;
    return string_list_push(&run->plugins, value, strlen(value));
}

static int parse_boot_fd(void *ctx, const char *value, struct buf *why)
{
    struct run *run = ctx;
    (void)why;
    run->boot_fd = atoi(value);
    run->life_fd = run->boot_fd + 1;
    return OK;
}

static int parse_boot_config(void *ctx, const char *value, struct buf *why)
{
    struct run *run = ctx;
    (void)why;
    run->config_path = value;
    return OK;
}

static int parse_watcher_fd(void *ctx, const char *value, struct buf *why)
{
    struct run *run = ctx;
    (void)why;
    run->life_fd = atoi(value);
    return OK;
}

static const struct cli_option run_options[] = {
    {"--node", "NAME@HOST:PORT", "join a cluster with this node id before running the script",
     .take = parse_node},
    {"--listen", "HOST:PORT", "listen on this address instead of the one in the node id",
     .take = parse_listen},
    {"--seeds", "ID,ID", "nodes to contact when joining the cluster", .take = parse_seeds},
    {"--secret-file", "FILE",
     "read the cluster secret from this file (at least 32 bytes, except on loopback)",
     .take = parse_secret_file},
    {"--accepted-secret-file", "FILE",
     "also accept nodes that use this secret, while the secret is being changed",
     .take = parse_accepted_secret_file},
    {"--behaviors", "DIR", "also search this directory for behaviours (may be repeated)",
     .take = parse_behaviors},
    {"--plugin", "FILE.so", "load a plug-in with C behaviours and selectors (may be repeated)",
     .take = parse_plugin},
    {"--keep", NULL, "keep running after the last supervisor gives up, instead of exiting with code 1",
     .offset = offsetof(struct run, keep)},
    {"--watch", NULL, "restart when a .lua file under the script's directory changes",
     .offset = offsetof(struct run, watch)},
    {"--shutdown-delay-ms", "N",
     "after a signal, fail /readyz but keep serving this long before the shutdown (default 0)",
     .offset = offsetof(struct run, shutdown_delay_ms), .most = SHUTDOWN_DELAY_MAX_MS},
    {"--boot-fd", "N", NULL, .take = parse_boot_fd},            /* used by `dozor up`; see boot.h */
    {"--boot-config", "FILE", NULL, .take = parse_boot_config}, /* used by `dozor up` */
    {"--watcher-fd", "N", NULL, .take = parse_watcher_fd},      /* used by lua/dozor/cli/watch.lua */
    {0},
};

/* --- the host --- */

/* Adds a folder to the behaviour path. The folder need not exist yet. */
static int add_dir(struct run *run, const char *dir, const char *name)
{
    char path[4096];
    int len = snprintf(path, sizeof path, "%s%s%s", dir, *name ? "/" : "", name);
    if (len < 0 || (size_t)len >= sizeof path)
        return OK;
    return behaviors_add_dir(&run->host->core.behaviors, path);
}

/* Sets where modules and behaviours are found. A node without a script uses its config's directory. Under a
 * config the working directory is searched last, so that it cannot hide one of the config's behaviours. */
static int add_dirs(struct run *run, const char *script)
{
    char dir[4096];
    cli_directory_of(script ? script : run->config_path, dir, sizeof dir);
    bool is_elsewhere = strcmp(dir, ".") != 0;
    int err = host_set_script_dir(&run->host->core, dir);
    err = err ? err : add_dir(run, dir, "behaviors");
    if (!err && is_elsewhere && !run->config_path)
        err = add_dir(run, "behaviors", "");
    for (size_t i = 0; i < run->behaviors.count && !err; i++)
        err = behaviors_add_dir(&run->host->core.behaviors, run->behaviors.items[i]);
    if (!err && is_elsewhere && run->config_path)
        err = add_dir(run, "behaviors", "");
    return err;
}

static int make_host(struct run *run, const char *script)
{
    struct host_settings *settings = &run->host_options.settings;
    /* This path refers to the running executable even after the file has been replaced on disk. */
    snprintf(settings->agent, sizeof settings->agent, "/proc/self/exe");
    /* A subprocess must not inherit the node's id, or a password in the store's URL. */
    cli_unset_variables(&cli_run, NULL);
    int err = host_new_with(&run->host, settings, NULL);
    unsetenv(HOST_KEY_VARIABLE); /* the keys are removed even if this node has no dashboard */
    unsetenv(HOST_READ_KEY_VARIABLE);
    if (err)
        return cli_fail(EXIT_FAILED, "cannot create the host: %s", dz_error_text(err));
    run->host->core.shutdown.keep = run->keep;
    boot_share(&run->boot, &run->host->core.vm_shared);
    err = add_dirs(run, script);
    if (err)
        return cli_fail(EXIT_FAILED, "%s", dz_error_text(err));
    for (size_t i = 0; i < run->plugins.count; i++) {
        char *why = NULL;
        err = dz_host_load_plugin(run->host, run->plugins.items[i], &why);
        if (err) {
            cli_fail(0, "%s: %s", run->plugins.items[i], why ? why : dz_error_text(err));
            free(why);
            return EXIT_FAILED;
        }
    }
    return 0;
}

/* Prints the state of all threads to stderr. This works even if they are hung. */
static void on_sigquit(uv_signal_t *handle, int number)
{
    struct run *run = handle->data;
    struct buf text;
    (void)number;
    buf_init(&text);
    sched_dump(&run->host->core.sched, &text);
    (void)!write(STDERR_FILENO, text.data, text.len);
    buf_fini(&text);
}

static void watch_sigquit(struct run *run)
{
    uv_signal_init(&run->loop, &run->trace);
    run->trace.data = run;
    uv_signal_start(&run->trace, on_sigquit, SIGQUIT);
}

static int cluster_config(struct run *run, dz_builder *config)
{
    if (run->boot.cluster) {
        dz_reader reader = {.at = run->boot.cluster, .end = run->boot.cluster + run->boot.cluster_len};
        dz_builder_copy(config, &reader);
        return dz_builder_error(config);
    }
    return cluster_settings_write(&run->cluster, &config->buf);
}

/* --- the main thread's loop --- */

static void on_wake(uv_async_t *async)
{
    uv_stop(async->loop);
}

static void on_host_finished(void *ctx)
{
    struct run *run = ctx;
    atomic_store(&run->is_finished, true);
    uv_async_send(&run->wake);
}

static void run_loop_until(struct run *run, atomic_bool *condition)
{
    while (!atomic_load(condition))
        uv_run(&run->loop, UV_RUN_DEFAULT);
}

/* A signal and the launcher may both request a stop. A second dz_host_interrupt would force an exit. */
static void stop_host(struct run *run)
{
    if (run->stop != STOP_BEGUN)
        dz_host_interrupt(run->host);
    run->stop = STOP_BEGUN;
}

static void end_host(void *ctx)
{
    struct run *run = ctx;
    stop_host(run); /* the next call must be the second one, also during the delay */
    dz_host_interrupt(run->host);
}

static void on_delay_passed(uv_timer_t *timer)
{
    stop_host(timer->data);
}

/* The delay gives a load balancer time to notice the failing /readyz. Nothing else changes until it ends. */
static void stop_host_after_delay(void *ctx)
{
    struct run *run = ctx;
    struct host *host = &run->host->core;
    char delay_ms[24];
    if (!run->shutdown_delay_ms || run->stop != STOP_NONE || host_shutdown_begun(&host->shutdown)) {
        stop_host(run);
        return;
    }
    run->stop = STOP_DELAYED;
    atomic_store(&host->shutdown.is_announced, true);
    snprintf(delay_ms, sizeof delay_ms, "%" PRIu64, run->shutdown_delay_ms);
    log_info(&host->log, "shutting down after a delay; the node is no longer ready, but keeps serving",
             LOG_NUMBER("delay_ms", delay_ms), NULL);
    uv_timer_start(&run->delay, on_delay_passed, run->shutdown_delay_ms, 0);
}

/* The launcher has closed its end of the pipe, either to request a stop or because it has exited. SIGALRM
 * terminates the program if the stop takes too long. */
static void on_launcher(uv_poll_t *poll, int status, int events)
{
    (void)status;
    (void)events;
    uv_poll_stop(poll);
    const struct run *run = poll->data;
    alarm((unsigned)(run->host->core.settings.shutdown_timeout_ms + LAUNCHER_SLACK_MS) / 1000);
    stop_host(poll->data);
}

static void watch_launcher(struct run *run)
{
    if (run->life_fd < 0)
        return;
    uv_poll_init(&run->loop, &run->life, run->life_fd);
    run->life.data = run;
    uv_poll_start(&run->life, UV_READABLE | UV_DISCONNECT, on_launcher);
}

static int open_loop(struct run *run)
{
    int err = uv_loop_init(&run->loop);
    if (err)
        return cli_fail(EXIT_FAILED, "%s", uv_strerror(err));
    uv_async_init(&run->loop, &run->wake, on_wake);
    uv_timer_init(&run->loop, &run->delay);
    run->delay.data = run;
    run->signals.delay_ms = run->shutdown_delay_ms;
    run->signals.stop = stop_host_after_delay;
    run->signals.end_at_once = end_host;
    run->signals.ctx = run;
    signals_open(&run->signals, &run->loop);
    watch_launcher(run);
    return 0;
}

static void close_handle(uv_handle_t *handle, void *ctx)
{
    (void)ctx;
    if (!uv_is_closing(handle))
        uv_close(handle, NULL);
}

static void close_loop(struct run *run)
{
    uv_walk(&run->loop, close_handle, NULL);
    uv_run(&run->loop, UV_RUN_DEFAULT);
    uv_loop_close(&run->loop);
}

static void on_joined(void *ctx, int err, const dz_reader *value)
{
    struct run *run = ctx;
    dz_future_done(run->answer, err, value);
    atomic_store(&run->is_join_done, true);
    uv_async_send(&run->wake);
}

/* The loop runs while the host joins, so that signals are handled even during a slow DNS lookup. A join that
 * is interrupted by a shutdown is not an error. */
static int join_cluster(struct run *run)
{
    dz_builder *config = dz_builder_new();
    dz_future *answer = run->answer = dz_future_new();
    dz_reader value, message;
    const char *text = "";
    size_t len = 0;
    int err = config && answer ? cluster_config(run, config) : ERR_NOMEM;
    if (!err)
        err = dz_host_cluster_start(run->host, config, on_joined, run);
    if (err) {
        cli_fail(0, "%s", dz_error_text(err));
    } else {
        run_loop_until(run, &run->is_join_done);
        err = dz_future_wait(answer, &value);
        if (host_shutdown_begun(&run->host->core.shutdown))
            err = 0;
        if (err && dz_reader_find(&value, "message", &message) && dz_reader_string(&message, &text, &len))
            cli_fail(0, "%s: %.*s", dz_error_name(err), (int)len, text);
    }
    dz_future_free(answer);
    dz_builder_free(config);
    return err ? EXIT_FAILED : 0;
}

static int run_host(struct run *run, const char *script, int argc, char **argv)
{
    run->host->core.on_finished = on_host_finished;
    run->host->core.on_finished_ctx = run;
    if (script)
        host_shutdown_expect_script(&run->host->core.shutdown);
    int err = dz_host_start(run->host);
    if (err)
        return cli_fail(EXIT_FAILED, "cannot start the host: %s", dz_error_text(err));
    int code = run->joins ? join_cluster(run) : 0;
    bool stops = host_shutdown_begun(&run->host->core.shutdown);
    watch_sigquit(run);
    /* The host can run without a control socket, so an error is ignored. */
    if (!code && !stops)
        (void)control_open(&run->control, run->host, &run->loop, run->joins);
    notify_open(&run->notify, run->host, &run->loop);
    if (!code && !stops && script) {
        err = dz_host_run_script(run->host, script, argc, (const char *const *)argv);
        code = err ? cli_fail(EXIT_FAILED, "%s: %s", script, dz_error_text(err)) : 0;
    } else if (!code && !stops && (err = boot_without_script(run->host)) != OK) {
        code = cli_fail(EXIT_FAILED, "%s", dz_error_text(err));
    }
    if (code)
        dz_host_shutdown(run->host, code);
    run_loop_until(run, &run->is_finished);
    notify_close(&run->notify);
    control_close(&run->control);
    uv_signal_stop(&run->trace);
    /* Only the threads remain to be joined. Default signal handling is restored, so that a signal can still
     * terminate the program if a worker never stops. */
    signals_leave(&run->signals);
    return dz_host_wait(run->host);
}

static int run_script(struct run *run, const char *script, int argc, char **argv)
{
    if (run->life_fd >= 0)
        fcntl(run->life_fd, F_SETFD, FD_CLOEXEC);
    int code = make_host(run, script);
    if (!code)
        code = open_loop(run);
    if (code)
        return code;
    code = run_host(run, script, argc, argv);
    close_loop(run);
    return code;
}

/* Makes this process the launcher of a host that gets the same arguments. */
static int run_watcher(const char *script, int argc, char **argv)
{
    char dir[4096];
    struct build b = BUILD_EMPTY;
    cli_directory_of(script, dir, sizeof dir);
    build_map(&b, 2);
    build_kstring(&b, "directory", dir);
    build_key(&b, "args");
    build_array(&b, (uint32_t)argc);
    for (int i = 0; i < argc; i++)
        build_cstring(&b, argv[i]);
    int code = cli_run_lua("dozor.cli.watch", &b);
    build_fini(&b);
    return code;
}

/* Reads the launcher's boot message. */
static int follow_launcher(struct run *run)
{
    if (boot_read(&run->boot, run->boot_fd))
        return cli_fail(EXIT_FAILED, "cannot read the node's configuration from the launcher");
    if (run->boot.store)
        snprintf(run->host_options.settings.store, STORE_MAX, "%.*s", (int)run->boot.store_len,
                 run->boot.store);
    run->joins = true;
    return 0;
}

static void run_fini(struct run *run)
{
    host_free_at_exit(run->host);
    boot_fini(&run->boot);
    string_list_fini(&run->host_options.given);
    string_list_fini(&run->behaviors);
    string_list_fini(&run->plugins);
    cluster_settings_fini(&run->cluster);
}

/* Cluster options require --node. A script that joins by itself passes these settings to cluster.start. */
static int check_joins(const struct run *run)
{
    const char *option = run->cluster.seeds.count       ? "--seeds"
                         : run->cluster.listen          ? "--listen"
                         : run->cluster.secret          ? "--secret-file"
                         : run->cluster.accepted_secret ? "--accepted-secret-file"
                                                        : NULL;
    if (!option || run->joins)
        return 0;
    char variable[CLI_VARIABLE_MAX];
    if (cli_variable(option, variable))
        return cli_fail(EXIT_USAGE, "%s is a cluster option and requires DOZOR_NODE or --node NAME@HOST:PORT",
                        variable);
    return cli_fail(EXIT_USAGE, "%s is a cluster option and requires --node NAME@HOST:PORT", option);
}

static int run_main(int argc, char **argv)
{
    struct run run;
    int first = 0;
    memset(&run, 0, sizeof run);
    run.boot_fd = -1;
    run.life_fd = -1;
    host_settings_init(&run.host_options.settings);
    cluster_settings_init(&run.cluster);
    int code = cli_parse(&cli_run, argc, argv, &run, &run.host_options, &first);
    if (!code && run.life_fd < 0) /* otherwise the launcher has printed the warnings */
        cli_warn_misspelt_variables(&cli_run);
    if (!code && run.boot_fd >= 0)
        code = follow_launcher(&run);
    if (!code)
        code = check_joins(&run);
    if (!code && first == argc && run.boot_fd < 0)
        code = cli_fail(EXIT_USAGE, "missing script; usage: dozor %s", cli_run.usage);
    if (!code && first < argc && access(argv[first], R_OK) != 0)
        code = cli_fail(EXIT_FAILED, "%s: %s", argv[first], strerror(errno));
    if (!code && run.watch && run.life_fd < 0)
        code = run_watcher(argv[first], argc, argv);
    else if (!code)
        code = first < argc ? run_script(&run, argv[first], argc - first - 1, argv + first + 1)
                            : run_script(&run, NULL, 0, NULL);
    bool is_held_up = run.host && atomic_load(&run.host->core.rt.is_held_up);
    run_fini(&run);
    code = code < 0 ? 0 : code;
    if (is_held_up) { /* exit() would join libuv's threads, which may be blocked in a DNS lookup */
        fflush(NULL);
        _exit(code);
    }
    return code;
}

const struct cli_command cli_run = {
    .name = "run",
    .usage = "run [OPTION...] SCRIPT.lua [ARG...]",
    .summary = "run a script on a single node",
    .help =
        "Runs a script as the `main` process of a single node. After the script returns, dozor keeps "
        "running\n"
        "as long as the node is in a cluster or any supervisor or other process is running. Options go "
        "before\n"
        "the script name; arguments after the script name are passed to the script as `...` and `arg`.\n"
        "--store, --node and --seeds are refused there, unless they follow `--`, which is not passed on.\n"
        "An option that is not given is read from its environment variable, such as DOZOR_LOG_LEVEL for\n"
        "--log-level. A flag's variable is true or false. Separate several paths with colons.",
    .options = run_options,
    .host_options = true,
    .reads_variables = true,
    .path_lists = (const char *const[]){"--behaviors", "--plugin", NULL},
    .refused_after_script = (const char *const[]){"--store", "--node", "--seeds", NULL},
    .main = run_main,
};
