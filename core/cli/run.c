/* run.c - `dozor run`, and each node of `dozor up`: runs one host, from parsing its options to returning its exit code.
 * Owns:    the host, and the main thread's loop with its signal handles.
 * Threads: the main thread.
 * Fails:   with exit code 2 after a usage error, and 1 if the host cannot be started. */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdio_ext.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>
#include <uv.h>

#include "api/control.h"
#include "base/alloc.h"
#include "base/err.h"
#include "base/output.h"
#include "cli/attributes.h"
#include "cli/boot.h"
#include "cli/cli.h"
#include "api/host.h"
#include "cli/large_blocks.h"
#include "cli/notify.h"
#include "cli/run.h"
#include "cli/signals.h"
#include "api/values.h"
#include "sched/dump.h"

#define SHUTDOWN_DELAY_MAX_MS 3600000u
#define STDOUT_FLUSH_MS       4000 /* how long a signalled node waits for room for io.write's buffer */

enum stop {
    STOP_NONE,
    STOP_DELAYED, /* a signal has arrived, and the host serves until the shutdown delay has passed */
    STOP_BEGUN,   /* the host has been asked to stop gracefully */
};

struct run {
    struct run_settings *settings;
    bool joins;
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
    struct run_settings *s = ctx;
    struct field_error error;
    int err = cluster_settings_set_id(&s->cluster, value, &error);
    if (err)
        buf_printf(why, "%s", error.message + strlen(error.field) + 2); /* skips the prefix "node: " */
    s->node = value;
    return err;
}

static int parse_listen(void *ctx, const char *value, struct buf *why)
{
    struct run_settings *s = ctx;
    if (!config_is_host_and_port(value)) {
        buf_printf(why, "expected HOST:PORT, got '%s'", value);
        return ERR_CONFIG;
    }

    mem_free(s->cluster.listen);
    s->cluster.listen = mem_strndup(value, strlen(value));
    return s->cluster.listen ? OK : ERR_NOMEM;
}

static int parse_seeds(void *ctx, const char *value, struct buf *why)
{
    struct run_settings *s = ctx;
    while (*value) {
        size_t len = strcspn(value, ",");
        const char *reason = "";
        if (node_id_parse(value, len, NULL, NULL, NULL, &reason)) {
            buf_printf(why, "'%.*s' is not a valid node id (name@host:port): %s", (int)len, value, reason);
            return ERR_NODEID;
        }

        int err = string_list_push(&s->cluster.seeds, value, len);
        if (err)
            return err;
        value += len + (value[len] == ',');
        value += strspn(value, " ");
    }
    return OK;
}

static int parse_secret_file(void *ctx, const char *value, struct buf *why)
{
    return cli_read_secret(&((struct run_settings *)ctx)->cluster.secret, value, why);
}

static int parse_accepted_secret_file(void *ctx, const char *value, struct buf *why)
{
    return cli_read_secret(&((struct run_settings *)ctx)->cluster.accepted_secret, value, why);
}

static int parse_behaviors(void *ctx, const char *value, struct buf *why)
{
    return cli_parse_directory(&((struct run_settings *)ctx)->behaviors, value, why);
}

static int parse_plugin(void *ctx, const char *value, struct buf *why)
{
    struct run_settings *s = ctx;
    (void)why;
    return string_list_push(&s->plugins, value, strlen(value));
}

static int parse_attribute(void *ctx, const char *value, struct buf *why)
{
    return attributes_set(&((struct run_settings *)ctx)->cluster.attributes, value, why);
}

static int parse_watcher_fd(void *ctx, const char *value, struct buf *why)
{
    struct run_settings *s = ctx;
    (void)why;
    s->life_fd = atoi(value);
    return OK;
}

const struct cli_option run_common_options[] = {
    {"--listen", "HOST:PORT", "listen on this address instead of the one in the node id",
     .take = parse_listen},
    {"--seeds", "ID,ID", "nodes to contact when joining the cluster", .take = parse_seeds},
    {"--attribute", "KEY=VALUE", "give the node an attribute, for selectors (may be repeated)",
     .take = parse_attribute, .separator = ","},
    {"--secret-file", "FILE",
     "read the cluster secret from this file (at least 32 bytes, except on loopback)",
     .take = parse_secret_file},
    {"--accepted-secret-file", "FILE",
     "also accept nodes that use this secret, while the secret is being changed",
     .take = parse_accepted_secret_file},
    {"--behaviors", "DIR", "also search this directory for behaviours (may be repeated)",
     .take = parse_behaviors, .separator = ":"},
    {"--plugin", "FILE.so", "load a plug-in with C behaviours and selectors (may be repeated)",
     .take = parse_plugin, .separator = ":"},
    {"--keep", NULL, "never exit with code 1 because the last supervisor has given up",
     .offset = offsetof(struct run_settings, keep)},
    {"--watch", NULL, "restart when a .lua file under the directory of the script or config changes",
     .offset = offsetof(struct run_settings, watch)},
    {"--shutdown-delay-ms", "N",
     "after a signal, fail /readyz but keep serving this long before the shutdown (default 0)",
     .offset = offsetof(struct run_settings, shutdown_delay_ms), .most = SHUTDOWN_DELAY_MAX_MS},
    {"--watcher-fd", "N", NULL, .take = parse_watcher_fd}, /* used by lua/dozor/cli/watch.lua */
    {0},
};

static const struct cli_option run_options[] = {
    {"--node", "NAME@HOST:PORT", "join a cluster with this node id before running the script",
     .take = parse_node},
    {.more = run_common_options},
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
    cli_directory_of(script ? script : run->settings->config_path, dir, sizeof dir);
    bool is_elsewhere = strcmp(dir, ".") != 0;

    int err = host_set_script_dir(&run->host->core, dir);
    err = err ? err : add_dir(run, dir, "behaviors");
    if (!err && is_elsewhere && !run->settings->config_path)
        err = add_dir(run, "behaviors", "");
    for (size_t i = 0; i < run->settings->behaviors.count && !err; i++)
        err = behaviors_add_dir(&run->host->core.behaviors, run->settings->behaviors.items[i]);
    if (!err && is_elsewhere && run->settings->config_path)
        err = add_dir(run, "behaviors", "");
    return err;
}

static int make_host(struct run *run, const char *script)
{
    struct host_settings *settings = &run->settings->host.settings;
    /* This path refers to the running executable even after the file has been replaced on disk. */
    snprintf(settings->agent, sizeof settings->agent, "/proc/self/exe");

    /* A subprocess must not inherit the node's id, or a password in the store's URL. */
    cli_unset_variables(&cli_run, NULL);
    int err = host_new_with(&run->host, settings, NULL);
    unsetenv(HOST_KEY_VARIABLE); /* the keys are removed even if this node has no dashboard */
    unsetenv(HOST_READ_KEY_VARIABLE);
    if (err)
        return cli_fail(EXIT_FAILED, "cannot create the host: %s", dz_error_text(err));

    run->host->core.shutdown.keep = run->settings->keep;
    /* Under `dozor up --node`, a node without a script can also exit by itself; see host_shutdown_check. */
    run->host->core.shutdown.script_done = !script && run->settings->launcher_fd < 0;
    boot_share(&run->boot, &run->host->core.vm_shared);

    err = add_dirs(run, script);
    if (err)
        return cli_fail(EXIT_FAILED, "%s", dz_error_text(err));

    for (size_t i = 0; i < run->settings->plugins.count; i++) {
        char *why = NULL;
        err = dz_host_load_plugin(run->host, run->settings->plugins.items[i], &why);
        if (err) {
            cli_fail(0, "%s: %s", run->settings->plugins.items[i], why ? why : dz_error_text(err));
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
    return cluster_settings_write(&run->settings->cluster, &config->buf);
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
    if (!run->settings->shutdown_delay_ms || run->stop != STOP_NONE || host_shutdown_begun(&host->shutdown)) {
        stop_host(run);
        return;
    }

    run->stop = STOP_DELAYED;
    atomic_store(&host->shutdown.is_announced, true);

    snprintf(delay_ms, sizeof delay_ms, "%" PRIu64, run->settings->shutdown_delay_ms);
    log_info(&host->log, "shutting down after a delay; the node is no longer ready, but keeps serving",
             LOG_NUMBER("delay_ms", delay_ms), NULL);
    uv_timer_start(&run->delay, on_delay_passed, run->settings->shutdown_delay_ms, 0);
}

/* An error is ignored, because it means that the launcher no longer waits. */
static void report_prepared(void *ctx)
{
    const struct run *run = ctx;
    (void)send(run->settings->life_fd, "", 1, MSG_NOSIGNAL);
}

/* The launcher sends a byte before it stops the nodes that come before this one, and waits for a byte in reply.
 * Its end of the pipe closes when it requests a stop, or exits. */
static void on_launcher(uv_poll_t *poll, int status, int events)
{
    struct run *run = poll->data;
    struct thread t;
    char byte;
    (void)events;

    if (status == 0 && read(run->settings->life_fd, &byte, 1) == 1) {
        host_thread(&run->host->core, &t);
        if (host_is_running(&run->host->core))
            host_shutdown_prepare(&run->host->core.shutdown, &t, report_prepared, run);
        return;
    }

    /* SIGALRM terminates the program if the stop takes too long. */
    uv_poll_stop(poll);
    alarm((unsigned)(run->host->core.settings.shutdown_timeout_ms + LAUNCHER_SLACK_MS) / 1000);
    stop_host(run);
}

static void watch_launcher(struct run *run)
{
    if (run->settings->life_fd < 0)
        return;

    uv_poll_init(&run->loop, &run->life, run->settings->life_fd);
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

    run->signals.delay_ms = run->settings->shutdown_delay_ms;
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

    large_blocks_keep(run->host->core.vm_shared.memory_share);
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
    if (run->settings->life_fd >= 0)
        fcntl(run->settings->life_fd, F_SETFD, FD_CLOEXEC);

    int code = make_host(run, script);
    if (!code)
        code = open_loop(run);
    if (code)
        return code;

    code = run_host(run, script, argc, argv);
    close_loop(run);
    return code;
}

int run_watcher(const char *command, const char *path, int argc, char **argv)
{
    char dir[4096];
    struct build b = BUILD_EMPTY;
    cli_directory_of(path, dir, sizeof dir);

    build_map(&b, 3);
    build_kstring(&b, "command", command);
    build_kstring(&b, "directory", dir);
    build_key(&b, "args");
    string_list_write(&b, &(struct string_list){argv, (size_t)argc});

    int code = cli_run_lua("dozor.cli.watch", &b);
    build_fini(&b);
    return code;
}

/* Discards what io.write has buffered if the reader of stdout is stalled, because exit() would wait for that
 * reader. Returns false if a lost worker is still blocked in a write: it holds the stream's lock, for which
 * any flush of all streams would wait. */
static bool unblock_stdout(void)
{
    if (__fpending(stdout) > 0)
        output_wait(STDOUT_FILENO, STDOUT_FLUSH_MS);
    if (ftrylockfile(stdout) != 0)
        return false;

    if (!output_ready(STDOUT_FILENO))
        __fpurge(stdout);
    funlockfile(stdout);
    return true;
}

int run_node(struct run_settings *s, const char *script, int argc, char **argv)
{
    struct run run = {.settings = s, .joins = s->node != NULL};
    int err = s->boot.len ? boot_take(&run.boot, &s->boot) : OK;
    int code = err ? cli_fail(EXIT_FAILED, "%s", err_text(err)) : run_script(&run, script, argc, argv);

    bool is_held_up = run.host && atomic_load(&run.host->core.rt.is_held_up);
    host_free_at_exit(run.host);
    boot_fini(&run.boot);

    bool is_signalled = run.signals.count > 0;
    if (is_signalled && !unblock_stdout())
        _exit(code < 0 ? 0 : code);

    if (is_held_up) { /* exit() would join libuv's threads, which may be blocked in a DNS lookup */
        fflush(NULL);
        _exit(code < 0 ? 0 : code);
    }
    return code;
}

void run_settings_init(struct run_settings *s)
{
    *s = (struct run_settings){.life_fd = -1, .launcher_fd = -1};
    host_settings_init(&s->host.settings);
    cluster_settings_init(&s->cluster);
    buf_init(&s->boot);
}

void run_settings_fini(struct run_settings *s)
{
    string_list_fini(&s->host.given);
    string_list_fini(&s->behaviors);
    string_list_fini(&s->plugins);
    cluster_settings_fini(&s->cluster);
    buf_fini(&s->boot);
}

/* Cluster options require --node. A script that joins by itself passes these settings to cluster.start. */
static int check_joins(const struct run_settings *s)
{
    const char *option = NULL;
    if (s->cluster.seeds.count)
        option = "--seeds";
    else if (s->cluster.listen)
        option = "--listen";
    else if (s->cluster.attributes.data)
        option = "--attribute";
    else if (s->cluster.secret)
        option = "--secret-file";
    else if (s->cluster.accepted_secret)
        option = "--accepted-secret-file";
    if (!option || s->node)
        return 0;

    char variable[CLI_VARIABLE_MAX];
    if (cli_variable(option, variable))
        return cli_fail(EXIT_USAGE, "%s is a cluster option and requires DOZOR_NODE or --node NAME@HOST:PORT",
                        variable);
    return cli_fail(EXIT_USAGE, "%s is a cluster option and requires --node NAME@HOST:PORT", option);
}

static int run_main(int argc, char **argv)
{
    struct run_settings s;
    int first = 0;
    run_settings_init(&s);

    int code = cli_parse(&cli_run, argc, argv, &s, &s.host, &first);
    if (!code && s.life_fd < 0) /* otherwise the watcher has printed the warnings */
        cli_warn_misspelt_variables(&cli_run);
    if (!code)
        code = check_joins(&s);
    if (!code && first == argc)
        code = cli_fail(EXIT_USAGE, "missing script; usage: dozor %s", cli_run.usage);
    if (!code && access(argv[first], R_OK) != 0)
        code = cli_fail(EXIT_FAILED, "%s: %s", argv[first], strerror(errno));
    if (!code && s.node)
        code = cli_check_peers(s.node, &s.cluster, NULL, 0);

    if (!code && s.watch && s.life_fd < 0)
        code = run_watcher("run", argv[first], argc, argv);
    else if (!code)
        code = run_node(&s, argv[first], argc - first - 1, argv + first + 1);

    run_settings_fini(&s);
    return code < 0 ? 0 : code;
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
        "--log-level. A flag's variable is true or false. Separate several paths with colons, and\n"
        "several attributes with commas. An attribute's value is a string, unless it is true, false or a\n"
        "number in its shortest form, such as 3 or 0.5. In double quotes, it is always a string.",
    .options = run_options,
    .host_options = true,
    .reads_variables = true,
    .refused_after_script = (const char *const[]){"--store", "--node", "--seeds", NULL},
    .main = run_main,
};
