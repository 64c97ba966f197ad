#include "cli/sim_run.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>
#include "api/plugin.h"
#include "api/values.h"
#include "base/alloc.h"
#include "base/assert.h"
#include "base/err.h"
#include "cli/node_config.h"
#include "cli/startup.h"

#define SETTLED_MS   20000u
#define END_MS       60000u
#define ROLL_STEP_MS 100u
/* A node that fails during the storm is restarted after this delay, as a service manager would do. */
#define RETURN_MS     1000u
#define FOREVER_MS    UINT64_C(3153600000000) /* 100 years */
#define DRIFT_PPM     50000                   /* the maximum clock drift that leases tolerate */
#define WORKERS       2
#define LOG_MAX_BYTES 65536u
#define DATABASE      "postgresql://simulated"
#define FREE_PORTS    40000u /* a host that listens on port 0 gets this port plus its index */

#define SWARM_CONNECTIONS 4u /* the most connections for records that a seed chooses */

void sim_run_fail(struct sim_run *run, const char *format, ...)
{
    char text[4096];
    va_list ap;
    va_start(ap, format);
    vsnprintf(text, sizeof text, format, ap);
    va_end(ap);

    sim_trace_note(&run->trace, "FAILED: %s", text);
    if (!run->failed)
        printf("seed %" PRIu64 " at %.3f ms: %s\n", run->options.seed, (double)run->now_ns / 1e6, text);
    run->failed = true;
}

/* Fails the run for a problem that a node has found. */
static void fail_on(const struct sim_node *n, const char *problem, const char *details, size_t len)
{
    const char *stage;
    if (!n->run->deployment)
        stage = "before";
    else if (n->run->phase == SIM_STORM)
        stage = "during";
    else
        stage = "after";

    char when[64] = "";
    if (n->code)
        snprintf(when, sizeof when, " (%s code, %s the %s)", n->code->name, stage,
                 n->run->deployment ? n->run->deployment : "upgrade");
    sim_run_fail(n->run, "%s%s: %s: %.*s", n->config->id, when, problem, (int)len, details);
}

/* --- the network: a station on the simulated network --- */

static int network_make(void *ctx, void **out, const struct transport_uv_config *config)
{
    struct sim_node *n = ctx;
    ASSERT(!n->station);
    n->listen_port = config->listen_port;
    n->station = sim_station_new(n->run->net, n->index, &n->own.clock, config);
    *out = n;
    return OK;
}

static void network_open(void *network, void (*opened)(void *ctx, int err, uint16_t port), void *ctx)
{
    struct sim_node *n = network;
    opened(ctx, OK, n->listen_port ? n->listen_port : (uint16_t)(FREE_PORTS + (unsigned)n->index));
}

static int network_start(void *network, const char *node_id, uint64_t incarnation)
{
    return sim_station_start(((struct sim_node *)network)->station, node_id, incarnation);
}

static struct transport *network_base(void *network)
{
    return sim_station_transport(((struct sim_node *)network)->station);
}

static void network_close(void *network, void (*closed)(void *ctx), void *ctx)
{
    sim_station_close(((struct sim_node *)network)->station, closed, ctx);
}

static void network_delete(void *network)
{
    struct sim_node *n = network;
    sim_station_delete(n->station);
    n->station = NULL;
}

static const struct network network = {
    .make = network_make,
    .open = network_open,
    .start = network_start,
    .base = network_base,
    .close = network_close,
    .delete = network_delete,
};

/* --- dozor.sim --- */

static const char *phase(void *ctx)
{
    static const char *const names[] = {"storm", "calm", "settled", "settled", NULL};
    return names[((struct sim_node *)ctx)->run->phase];
}

static bool is_deploying(void *ctx)
{
    return ((struct sim_node *)ctx)->run->deployment != NULL;
}

static uint32_t check(void *ctx, const char *name, size_t len)
{
    struct sim_node *n = ctx;
    struct sim_run *run = n->run;
    run->checked = realloc_must(run->checked, (run->checked_count + 1) * sizeof *run->checked);
    run->checked[run->checked_count] = (struct sim_checked){.node = n, .name = strndup_must(name, len)};
    return run->checked_count++;
}

static void held(void *ctx, uint32_t number)
{
    struct sim_run *run = ((struct sim_node *)ctx)->run;
    ASSERT(number < run->checked_count);
    run->checked[number].held += run->phase >= SIM_SETTLED;
}

static void failed(void *ctx, uint32_t number, const char *why, size_t len)
{
    struct sim_node *n = ctx;
    ASSERT(number < n->run->checked_count);
    if (n->run->phase < SIM_END)
        fail_on(n, n->run->checked[number].name, why, len < 600 ? len : 600);
}

static void note(void *ctx, const char *text, size_t len)
{
    struct sim_node *n = ctx;
    sim_trace_note(&n->run->trace, "%s: %.*s", n->config->id, (int)(len < 900 ? len : 900), text);
}

static bool has_database(const struct sim_run *run, int host)
{
    return run->database_users >> host & 1u;
}

/* Each host has its own disks, except that all users of the database have those of the first one. */
static struct sim_disk *disk_of(struct sim_run *run, int host, enum vm_file file)
{
    int machine = has_database(run, host) ? __builtin_ctzll(run->database_users) : host;
    struct sim_disk *files[] = {[VM_FILE_STORE] = &run->disks[machine],
                                [VM_FILE_LEASES] = &run->leases[machine],
                                [VM_FILE_DEATHS] = &run->deaths[machine],
                                [VM_FILE_WILL] = &run->wills[host],
                                [VM_FILE_NOTES] = &run->notes};
    return files[file];
}

static struct sim_disk *file_of(struct sim_node *n, enum vm_file file)
{
    return file == VM_FILE_STUBS ? &n->run->stubs : disk_of(n->run, n->index, file);
}

static const uint8_t *read_file(void *ctx, enum vm_file file, size_t from, size_t *len)
{
    const struct buf *bytes = &file_of(ctx, file)->bytes;
    *len = from < bytes->len ? bytes->len - from : 0;
    return *len ? bytes->data + from : (const uint8_t *)"";
}

static bool is_store_broken(const struct sim_run *run, int host)
{
    return run->now_ns < run->store_broken_until_ns[host];
}

static bool write_file(void *ctx, enum vm_file file, size_t at, const void *data, size_t len, bool flush)
{
    struct sim_node *n = ctx;
    struct sim_disk *disk = file_of(n, file);
    bool broken = (file == VM_FILE_STORE || file == VM_FILE_LEASES) && is_store_broken(n->run, n->index);
    bool ok = sim_disk_write(disk, &n->run->rand, broken, at, data, len);
    if (flush)
        sim_disk_flush(disk);
    return ok;
}

static uint32_t hangs(void *ctx, bool *all)
{
    const struct sim_node *n = ctx;
    *all = n->run->now_ns < n->run->store_hung_until_ns[n->index];
    return n->run->hung_connections[n->index];
}

static uint64_t true_wall_ms(void *ctx)
{
    return sim_env_true_wall_ms(&((struct sim_node *)ctx)->own);
}

static void skew_wall_clock(void *ctx, int64_t offset_ms)
{
    ((struct sim_node *)ctx)->own.wall_offset_ms = (uint64_t)offset_ms;
}

static void power(void *ctx, uint32_t host, bool on, struct str attributes)
{
    struct sim_run *run = ((struct sim_node *)ctx)->run;
    if (host == 0 || host >= run->options.up->node_count)
        return;
    *(on ? &run->switched_on : &run->switched_off) |= UINT64_C(1) << host;

    struct term_copy *copy = &run->attributes[host];
    mem_free(copy->data);
    *copy = (struct term_copy){NULL, attributes.len};
    if (attributes.len)
        copy->data = memcpy(zalloc_must(1, attributes.len), attributes.s, attributes.len);
}

static bool is_alone(void *ctx)
{
    const struct sim_node *self = ctx;
    const struct sim_run *run = self->run;
    for (size_t i = 0; i < run->options.up->node_count; i++) {
        const struct sim_node *n = run->nodes[i];
        if (n && n != self && !n->finished)
            return false;
    }
    return run->switched_on == 0;
}

static void set_wall_ms(void *ctx, uint64_t ms)
{
    struct sim_node *self = ctx;
    struct sim_run *run = self->run;
    uint64_t change = ms ? ms - env_wall_ms(self->host->core.rt.env) : -run->wall_shift_ms;
    run->wall_shift_ms += change;

    for (size_t i = 0; i < run->options.up->node_count; i++)
        if (run->nodes[i])
            run->nodes[i]->own.wall_offset_ms += change;
}

static void print_note(void *ctx, const char *text, size_t len)
{
    (void)ctx;
    fwrite(text, 1, len, stdout);
    putchar('\n');
    fflush(stdout); /* a debugger's prompt may come next */
}

static struct buf *logged(void *ctx)
{
    return &((struct sim_node *)ctx)->run->log;
}

static void capture_line(void *ctx, enum log_level level, const char *text, const struct log_field *fields,
                         size_t count)
{
    struct sim_node *n = ctx;
    struct buf *log = &n->run->log;
    (void)level;
    if (!n->dead && log->len < LOG_MAX_BYTES && log_format_text(log, text, fields, count) == OK)
        buf_append_u8(log, '\n');
}

/* --- creating a host --- */

static void set_up(struct sim_node *n)
{
    sim_env_init(&n->own, &n->run->rand, &n->run->trace, n->config->id);
    if (n->run->options.kinds >> SIM_DRIFT & 1u)
        n->own.clock.ppm = ((int64_t)sim_rand_below(&n->run->rand, 5) - 2) * DRIFT_PPM / 2;

    n->simulation = (struct vm_simulation){.ctx = n,
                                           .seed = n->run->options.seed,
                                           .faults = n->run->fault_names,
                                           .phase = phase,
                                           .check = check,
                                           .held = held,
                                           .failed = failed,
                                           .note = note,
                                           .read = read_file,
                                           .write = write_file,
                                           .hangs = hangs,
                                           .true_wall_ms = true_wall_ms,
                                           .skew_wall_clock = skew_wall_clock};
    if (n->code)
        n->simulation.is_deploying = is_deploying;

    if (n->run->phase != SIM_ALONE)
        return;
    n->simulation.note = print_note;
    n->simulation.power = power;
    n->simulation.is_alone = is_alone;
    n->simulation.logged = logged;
    n->simulation.set_wall_ms = set_wall_ms;
    n->own.wall_offset_ms += n->run->wall_shift_ms;
    sim_env_be_exact(&n->own);
}

static int add_dirs(struct sim_node *n)
{
    const struct sim_options *o = &n->run->options;
    const struct string_list *lists[] = {o->behaviors, &n->up->behaviors, &n->config->behaviors};
    int err = host_set_script_dir(&n->host->core, o->dir);
    for (size_t k = 0; k < 3; k++)
        for (size_t i = 0; i < lists[k]->count && !err; i++)
            err = behaviors_add_dir(&n->host->core.behaviors, lists[k]->items[i]);
    return err;
}

/* Implements dozor.load_plugin on the node that runs the tests. The other nodes run no script of their own, so
 * they load the plug-in too, either now or when they start. */
static int load_everywhere(void *host, const char *path, const char **why)
{
    struct sim_run *run = ((struct sim_node *)api_host(host)->core.vm_shared.simulation->ctx)->run;
    for (size_t i = 0; i < run->options.up->node_count; i++) {
        struct sim_node *n = run->nodes[i];
        if (!n || n->finished)
            continue;

        int err = plugin_load(n->host, path, why);
        sim_env_changed(&n->own); /* a selector starts a worker */
        if (err)
            return err;
    }

    *why = NULL;
    return string_list_push(&run->plugins, path, strlen(path));
}

static int add_plugins(struct sim_node *n, const struct string_list *plugins)
{
    int err = OK;
    for (size_t i = 0; i < plugins->count && !err; i++) {
        const char *why;
        err = plugin_load(n->host, plugins->items[i], &why);
        if (err)
            sim_run_fail(n->run, "%s: %s: %s", n->config->id, plugins->items[i], why);
    }
    return err;
}

static void finished(void *ctx)
{
    struct sim_node *n = ctx;
    n->finished = true;
    n->exit_code = n->host->core.exit_code;
}

static int make_host(struct sim_node *n)
{
    struct host_settings settings, configured;
    node_config_host(&configured, n->up, n->config);

    struct host_drive drive = {
        .env = sim_env_of(&n->own),
        .log = sim_env_log(&n->own, (enum log_level)configured.log_level),
        .network = &network,
        .network_ctx = n,
        .simulation = &n->simulation,
    };
    if (n->run->phase == SIM_ALONE)
        drive.log = (struct log){.sink = capture_line, .ctx = n, .level = LOG_INFO};

    host_settings_init(&settings);
    settings.workers = n->run->phase == SIM_ALONE && configured.workers ? configured.workers : WORKERS;
    settings.shutdown_timeout_ms = configured.shutdown_timeout_ms;
    settings.store_flush = configured.store_flush;
    settings.store_connections = configured.store_connections;
    if (!settings.store_connections && n->run->options.swarm && has_database(n->run, n->index))
        settings.store_connections = 1 + n->run->options.seed % SWARM_CONNECTIONS;
    snprintf(settings.store, sizeof settings.store, "%s", *configured.store ? configured.store : DATABASE);

    int err = host_new_with(&n->host, &settings, &drive);
    if (err)
        return err;

    n->host->core.on_finished = finished;
    n->host->core.on_finished_ctx = n;
    n->host->core.vm_shared.crashes = &n->run->crashes;
    n->host->core.vm_shared.coverage = n->run->options.coverage;
    if (n->run->phase != SIM_ALONE) /* a test starts its nodes when it needs them */
        boot_share(&n->boot, &n->host->core.vm_shared);
    if (n->run->phase == SIM_ALONE && n->index == 0)
        n->host->core.vm_shared.load_plugin = load_everywhere;

    err = add_dirs(n);
    err = err ? err : add_plugins(n, &n->up->plugins);
    err = err ? err : add_plugins(n, &n->run->plugins);
    return err ? err : dz_host_start(n->host);
}

static void joined(void *ctx, int err, const dz_reader *value)
{
    struct sim_node *n = ctx;
    char why[300] = "";
    if (host_shutdown_begun(&n->host->core.shutdown))
        return;
    if (err) {
        dz_reader_print(value, why, sizeof why);
        sim_run_fail(n->run, "%s cannot join the cluster: %s: %s", n->config->id, err_name(err), why);
        return;
    }

    sim_trace_note(&n->run->trace, "%s joined the cluster", n->config->id);
    if (n->config->script)
        err = dz_host_run_script(n->host, n->config->script, (int)n->config->args.count,
                                 (const char *const *)n->config->args.items);
    if (err)
        sim_run_fail(n->run, "%s: cannot run %s: %s", n->config->id, n->config->script, err_text(err));
    else if (!n->config->script && (err = boot_without_script(n->host)) != OK)
        sim_run_fail(n->run, "%s: cannot start the supervisors: %s", n->config->id, err_text(err));
}

static int make_boot(struct sim_node *n)
{
    struct buf bytes;
    struct up_settings up = *n->up;
    if (n->run->attributes[n->index].data)
        up.cluster.attributes = n->run->attributes[n->index];

    buf_init(&bytes);
    int err = boot_write(&bytes, &up, (size_t)n->index, NULL, NULL);
    err = err ? err : boot_take(&n->boot, &bytes);
    buf_fini(&bytes);
    return err;
}

static int join(struct sim_node *n)
{
    int err = ERR_NOMEM;
    dz_builder *config = dz_builder_new();
    if (config) {
        dz_reader reader = {.at = n->boot.cluster, .end = n->boot.cluster + n->boot.cluster_len};
        dz_builder_copy(config, &reader);
        err = dz_host_cluster_start(n->host, config, joined, n);
    }
    dz_builder_free(config);
    return err;
}

/* Runs the code of sim_run_alone on the first node, which joins a cluster only if that code calls
 * cluster.start. */
static int run_code(struct sim_node *n)
{
    const struct sim_options *o = &n->run->options;
    return dz_host_run_code(n->host, "test", o->code, strlen(o->code), (int)o->args->count,
                            (const char *const *)o->args->items);
}

static void enter_directory(const struct sim_node *n)
{
    if (n->run->entered == n->code)
        return;
    n->run->entered = n->code;
    if (fchdir(n->code->dir_fd) != 0)
        sim_run_fail(n->run, "cannot enter the directory of the %s code", n->code->name);
}

struct sim_node *sim_node_new(struct sim_run *run, int index)
{
    struct sim_node *n = zalloc_must(1, sizeof *n);
    n->run = run;
    n->index = index;
    n->code = run->installed[index];
    n->up = n->code ? n->code->up : run->options.up;
    n->config = &n->up->nodes[index];

    enter_directory(n);
    run->lives++;
    set_up(n);
    sim_trace_note(&run->trace, "%s starting, clock drift %+lld ppm", n->config->id,
                   (long long)n->own.clock.ppm);

    int err = make_boot(n);
    err = err ? err : make_host(n);
    if (!err)
        err = run->phase == SIM_ALONE && index == 0 ? run_code(n) : join(n);
    if (err)
        sim_run_fail(run, "%s failed to start: %s", n->config->id, err_text(err));
    return n;
}

void sim_node_crash(struct sim_node *n)
{
    n->dead = true;
    if (n->station)
        sim_station_mute(n->station);
}

/* --- stepping a host --- */

uint64_t sim_node_next(struct sim_node *n, uint32_t *thread)
{
    uint64_t best = SIM_NEVER;
    uint32_t count = n->finished ? 0 : atomic_load_explicit(&n->host->core.sched.count, memory_order_acquire);
    for (uint32_t i = 0; i < count; i++) {
        const struct sim_station *station = i == THREAD_SYSTEM ? n->station : NULL;
        uint64_t due = sim_env_next(&n->own, i, sched_worker(&n->host->core.sched, i), station, best);
        if (due >= best)
            continue;
        best = due;
        *thread = i;
    }
    return best;
}

void sim_node_step(struct sim_node *n, uint32_t thread)
{
    sim_trace_step(&n->run->trace, n->run->now_ns ^ (uint64_t)n->index << 56 ^ (uint64_t)thread << 48);
    enter_directory(n);
    if (thread == THREAD_SYSTEM && n->station)
        sim_station_step(n->station);
    sim_env_step(&n->own, sched_worker(&n->host->core.sched, thread), &n->run->rand);
}

/* --- callbacks for fault injection --- */

static bool is_up(void *ctx, int host)
{
    return ((struct sim_run *)ctx)->nodes[host] != NULL;
}

/* The threads resume in a random order, so a worker may run before the system thread has noticed anything. */
static void freeze(void *ctx, int host, uint64_t until_ns)
{
    struct sim_run *run = ctx;
    struct sim_env *env = &run->nodes[host]->own;
    env->frozen_until_ns = until_ns;
    env->busy_until_ns[THREAD_SYSTEM] = until_ns + sim_rand_below(&run->rand, 2) * SIM_MS;
}

/* True if another running host uses the same store. The database loses power only with its last user. */
static bool is_store_in_use(const struct sim_run *run, int host)
{
    for (int i = 0; i < (int)run->options.up->node_count; i++)
        if (i != host && run->nodes[i] && has_database(run, i))
            return has_database(run, host);
    return false;
}

static void crash(void *ctx, int host, bool power_cut)
{
    struct sim_run *run = ctx;
    struct buf *will = &run->wills[host].bytes;
    if (power_cut) {
        if (!is_store_in_use(run, host))
            sim_disk_cut_power(disk_of(run, host, VM_FILE_STORE), &run->rand);
    } else if (!is_store_broken(run, host)) {
        int err = buf_append(&disk_of(run, host, VM_FILE_DEATHS)->bytes, will->data, will->len);
        ASSERT(err == OK);
    }

    will->len = 0;
    sim_node_crash(run->nodes[host]);
    run->nodes[host] = NULL;
}

static void start(void *ctx, int host)
{
    struct sim_run *run = ctx;
    run->nodes[host] = sim_node_new(run, host);
}

static void break_store(void *ctx, int host, uint64_t until_ns)
{
    ((struct sim_run *)ctx)->store_broken_until_ns[host] = until_ns;
}

static void hang_connection(void *ctx, int host)
{
    ((struct sim_run *)ctx)->hung_connections[host]++;
}

static void hang_store(void *ctx, int host, uint64_t until_ns)
{
    ((struct sim_run *)ctx)->store_hung_until_ns[host] = until_ns;
}

static void stop(void *ctx, int host)
{
    struct sim_node *n = ((struct sim_run *)ctx)->nodes[host];
    if (n->finished)
        return;
    dz_host_shutdown(n->host, 0);
    sim_env_changed(&n->own);
}

static void troubled(void *ctx)
{
    (void)ctx;
}

static void begin_faults(struct sim_run *run)
{
    unsigned kinds = run->options.kinds;
    if (run->options.up->node_count == 1)
        kinds &= ~SIM_PAIR_FAULTS;
    if (!run->database_users)
        kinds &= ~(1u << SIM_HANG);

    struct sim_world world = {.ctx = run,
                              .hosts = (unsigned)run->options.up->node_count,
                              .kinds = kinds,
                              .now_ns = &run->now_ns,
                              .rand = &run->rand,
                              .net = run->net,
                              .trace = &run->trace,
                              .is_up = is_up,
                              .freeze = freeze,
                              .crash = crash,
                              .start = start,
                              .break_store = break_store,
                              .hang_connection = hang_connection,
                              .hang_store = hang_store,
                              .stop = stop,
                              .troubled = troubled};
    sim_faults_init(&run->faults, &world);

    size_t len = 0;
    for (unsigned kind = 0; kind < SIM_FAULTS; kind++)
        if (world.kinds >> kind & 1u)
            len += (size_t)snprintf(run->fault_names + len, sizeof run->fault_names - len, "%s ",
                                    sim_fault_name(kind));
}

/* --- time --- */

struct turn {
    struct sim_node *node; /* NULL if the network is next */
    uint32_t thread;
    uint64_t at_ns;
};

/* Returns the thread, or the network, whose work is due first. Ties between hosts are broken randomly. */
static struct turn next_turn(struct sim_run *run)
{
    struct turn best = {NULL, 0, sim_net_next(run->net)};
    unsigned hosts = (unsigned)run->options.up->node_count;
    unsigned first = (unsigned)sim_rand_below(&run->rand, hosts);

    for (unsigned k = 0; k < hosts; k++) {
        struct sim_node *n = run->nodes[(first + k) % hosts];
        uint32_t thread = 0;
        uint64_t at = n ? sim_node_next(n, &thread) : SIM_NEVER;
        if (at < best.at_ns)
            best = (struct turn){n, thread, at};
    }
    return best;
}

/* Handles the exit of a node. A node that exited with code 0 stays down, unless a `stop` fault caused the
 * exit. A node that failed is restarted during the storm; in a later phase, the run fails. */
static void look_at_end(struct sim_run *run, struct sim_node *n)
{
    sim_trace_note(&run->trace, "%s exited with code %d", n->config->id, n->exit_code);
    if (n->exit_code == 0 && run->phase < SIM_END && sim_faults_stopped(&run->faults, n->index)) {
        crash(run, n->index, false);
        return;
    }
    if (n->exit_code == 0 || run->phase >= SIM_END)
        return;

    if (run->phase != SIM_STORM) {
        sim_run_fail(run, "%s exited with code %d", n->config->id, n->exit_code);
        return;
    }

    sim_faults_bring_back(&run->faults, n->index, run->now_ns + RETURN_MS * SIM_MS);
    crash(run, n->index, false);
}

static void switch_nodes(struct sim_run *run)
{
    for (int i = 0; i < (int)run->options.up->node_count; i++) {
        if (run->switched_off >> i & 1u && run->nodes[i]) {
            run->crashes.has_faults = true;
            crash(run, i, false);
        }
        if (run->switched_on >> i & 1u && !run->nodes[i])
            start(run, i);
    }

    run->switched_on = run->switched_off = 0;
}

/* Under `dozor test`, the test runner reports crashes instead. */
static void check_crashes(struct sim_run *run, const struct sim_node *n)
{
    const struct buf *report = &run->crashes.first;
    if (run->crashes.count == 0 || run->phase == SIM_ALONE)
        return;
    fail_on(n,
            run->crashes.is_unreadable ? "a record cannot be read"
                                       : "unexpected crash (see test.expect_crash)",
            (const char *)report->data, report->len);
}

static void run_turn(struct sim_run *run, struct turn turn)
{
    if (!turn.node) {
        sim_net_step(run->net);
        return;
    }

    sim_node_step(turn.node, turn.thread);
    check_crashes(run, turn.node);
    if (turn.node->finished)
        look_at_end(run, turn.node);
    if (run->switched_on | run->switched_off)
        switch_nodes(run);
}

static bool is_over(const struct sim_run *run)
{
    bool over = run->phase == SIM_END;
    if (run->phase == SIM_ALONE)
        return run->failed || run->nodes[0]->finished;

    for (size_t i = 0; over && i < run->options.up->node_count; i++)
        over = !run->nodes[i] || run->nodes[i]->finished;
    return over || run->failed;
}

static void run_phase(struct sim_run *run, enum sim_phase phase, uint64_t ms)
{
    uint64_t end_ns = run->now_ns + ms * SIM_MS;
    run->phase = phase;
    while (!is_over(run)) {
        struct turn turn = next_turn(run);
        uint64_t fault = sim_faults_next(&run->faults);
        uint64_t next = turn.at_ns < fault ? turn.at_ns : fault;
        if (next > end_ns)
            break;

        if (next > run->now_ns)
            run->now_ns = next;
        if (fault <= turn.at_ns)
            sim_faults_step(&run->faults);
        else
            run_turn(run, turn);
    }

    if (run->now_ns < end_ns && !is_over(run))
        run->now_ns = end_ns;
}

/* --- the phases --- */

static void check_all_looked_at(struct sim_run *run)
{
    for (uint32_t i = 0; i < run->checked_count; i++) {
        const struct sim_checked *c = &run->checked[i];
        if (!c->held && !c->node->dead && !c->node->finished)
            sim_run_fail(run, "%s: %s: the check function did not return within %u s", c->node->config->id,
                         c->name, SETTLED_MS / 1000u);
    }
}

static void stop_all(struct sim_run *run)
{
    for (size_t i = 0; i < run->options.up->node_count; i++)
        if (run->nodes[i])
            stop(run, (int)i);
}

static void check_all_stopped(struct sim_run *run)
{
    for (size_t i = 0; i < run->options.up->node_count; i++)
        if (run->nodes[i] && !run->nodes[i]->finished)
            sim_run_fail(run, "%s did not shut down", run->nodes[i]->config->id);
}

/* Restarts a host with other code, as a deployment does. If the host is down, it starts with that code when
 * its fault ends. */
static void replace_code(struct sim_run *run, int host, const struct sim_code *code)
{
    uint64_t deadline_ns = run->now_ns + END_MS * SIM_MS;
    sim_trace_note(&run->trace, "%s: h%d gets the %s code", run->deployment, host, code->name);
    run->installed[host] = code;

    while (!run->failed && !(run->nodes[host] && run->nodes[host]->code == code)) {
        const struct sim_node *n = run->nodes[host];
        if (n && n->finished) { /* the host has already exited on its own */
            crash(run, host, false);
            start(run, host);
        } else if (n && run->now_ns > deadline_ns) {
            sim_run_fail(run, "%s did not shut down for the %s", n->config->id, run->deployment);
        } else {
            sim_faults_stop(&run->faults, host);
            run_phase(run, SIM_STORM, ROLL_STEP_MS);
        }
    }
}

static void deploy(struct sim_run *run, const char *name, const struct sim_code *code, uint64_t pause_ms)
{
    run->deployment = name;
    run->crashes.has_faults = true; /* calls to processes on a stopping node are expected to fail */
    for (size_t i = 0; i < run->options.up->node_count; i++) {
        replace_code(run, (int)i, code);
        run_phase(run, SIM_STORM, pause_ms);
    }
}

/* The time of the storm is divided evenly among the combinations of old and new nodes. */
static void upgrade_and_roll_back(struct sim_run *run)
{
    size_t deployments = run->options.skips_rollback ? 1 : 2;
    uint64_t pause_ms = run->options.storm_ms / (deployments * run->options.up->node_count + 1);
    /* An old node declines a record of a newer version, and a new node then starts the child. */
    if (run->options.skips_rollback)
        crashes_expect(&run->crashes, "saved_by_newer");

    run_phase(run, SIM_STORM, pause_ms);
    deploy(run, "upgrade", run->options.new_code, pause_ms);
    if (!run->options.skips_rollback)
        deploy(run, "rollback", run->options.old_code, pause_ms);
}

static void play(struct sim_run *run)
{
    sim_trace_note(&run->trace, "faults: %s", *run->fault_names ? run->fault_names : "none");
    run->crashes.has_faults = run->options.kinds & ~(1u << SIM_DRIFT);
    for (size_t i = 0; i < run->options.up->node_count; i++) {
        run->installed[i] = run->options.old_code;
        run->nodes[i] = sim_node_new(run, (int)i);
    }

    if (run->options.old_code)
        upgrade_and_roll_back(run);
    else
        run_phase(run, SIM_STORM, run->options.storm_ms);

    sim_trace_note(&run->trace, "calm");
    sim_faults_heal(&run->faults);
    run_phase(run, SIM_CALM, run->options.calm_ms);

    sim_trace_note(&run->trace, "settled");
    run->crashes.has_faults = false;
    run_phase(run, SIM_SETTLED, SETTLED_MS);
    if (!run->failed)
        check_all_looked_at(run);
    if (run->failed)
        return;

    run->phase = SIM_END;
    run->crashes.has_faults = true; /* each node sees the other nodes go down */
    stop_all(run);
    run_phase(run, SIM_END, END_MS);
    check_all_stopped(run);
}

uint64_t sim_run_ms(const struct sim_options *options)
{
    return options->storm_ms + options->calm_ms + SETTLED_MS;
}

/* A node's default store is a shared database, so that a process can load its state on any node. */
static void find_database_users(struct sim_run *run)
{
    const struct up_settings *up = run->options.up;
    for (size_t i = 0; i < up->node_count; i++) {
        struct host_settings host;
        node_config_host(&host, up, &up->nodes[i]);
        if (!*host.store || strstr(host.store, "://"))
            run->database_users |= UINT64_C(1) << i;
    }
}

static void begin(struct sim_run *run, const struct sim_options *options)
{
    startup_allow_descriptors(RLIM_INFINITY); /* a crashed host keeps those of its event loops */

    memset(run, 0, sizeof *run);
    run->options = *options;
    run->rand.state = options->seed;
    sim_trace_init(&run->trace, options->trace, &run->now_ns);
    run->net = sim_net_new(&run->rand, &run->now_ns);
    crashes_init(&run->crashes);

    find_database_users(run);
    begin_faults(run);
}

int sim_run_alone(const struct sim_options *options)
{
    struct sim_run run;
    begin(&run, options);
    run.trace.silent = true;
    run.phase = SIM_ALONE;
    buf_init(&run.log);

    run.nodes[0] = sim_node_new(&run, 0);
    run_phase(&run, SIM_ALONE, FOREVER_MS);

    string_list_fini(&run.plugins);
    for (size_t i = 0; i < SIM_HOSTS_MAX; i++)
        mem_free(run.attributes[i].data);
    return run.failed ? 1 : run.nodes[0]->exit_code;
}

int sim_run_once(const struct sim_options *options, uint64_t *hash)
{
    struct sim_run run;
    begin(&run, options);
    play(&run);
    *hash = run.trace.hash;
    return run.failed;
}
