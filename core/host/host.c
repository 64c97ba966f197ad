/* host.c - connects the layers of a host through their ports, and starts and stops the host. */
#include "host/host.h"

#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/alloc.h"
#include "base/assert.h"
#include "base/err.h"
#include "base/line_queue.h"
#include "base/utf8.h"
#include "cluster/cluster.h"
#include "host/events.h"
#include "host/service.h"
#include "cluster/busy.h"
#include "proc/send.h"
#include "proc/tracer.h"
#include "sched/carrier.h"
#include "serve/connection.h"
#include "serve/listener.h"
#include "term/build.h"
#include "vm/codec/function.h"
#include "vm/hooks/interrupt.h"
#include "vm/process/lib_timer.h"
#include "vm/process/start.h"
#include "vm/state/state.h"

#define COORDINATOR_NAME "$coordinator" /* lua/dozor/routing/coordinator.lua starts this process */
#define HANDOVER_NAME    "$handover"    /* its body is lua/dozor/boot/handover_service.lua */

#define RESTART_MS        1000u /* the pause before a failed resident process starts again */
#define EXIT_INTERRUPTED  130
#define JOIN_MIN_MS       2000u       /* the least time that the workers get to stop */
#define LOG_END_MS        200u        /* how long an exiting host waits for its log to be written */
#define OVERFLOW_EVERY_NS 1000000000u /* minimum interval between mailbox_overflow events */

void host_thread(struct host *host, struct thread *t)
{
    thread_init(t, &host->rt, THREAD_FOREIGN);
}

bool host_is_inside(const struct host *host)
{
    return !host->driven && pthread_getspecific(host->inside) != NULL;
}

bool host_set_inside(struct host *host, bool is_inside)
{
    bool was_inside = host_is_inside(host);
    int err = 0;
    if (!host->driven && is_inside != was_inside)
        err = pthread_setspecific(host->inside, is_inside ? host : NULL);
    ASSERT(!err);
    return was_inside;
}

static struct proc *running_on(const struct worker *w)
{
    const struct vm *vm = w ? w->thread.vm : NULL;
    if (!vm || vm_is_lost(vm))
        return NULL;
    return interrupt_c_process(vm) ? interrupt_c_process(vm) : vm->current;
}

struct proc *host_running_process(struct host *host)
{
    if (!host->driven) {
        const void *mark = pthread_getspecific(host->inside);
        return mark && mark != host ? running_on(carrier_running(mark)) : NULL;
    }

    /* A simulator runs all workers on one thread, so at most one worker is in a turn. */
    struct proc *p = NULL;
    for (uint32_t i = 0; !p && i < atomic_load_explicit(&host->sched.count, memory_order_acquire); i++)
        p = running_on(sched_worker(&host->sched, i));
    return p;
}

/* --- the log --- */

static void log_to_program(void *ctx, enum log_level level, const char *text, const struct log_field *fields,
                           size_t count)
{
    struct host *host = ctx;
    struct buf line;
    buf_init(&line);
    int err = log_format_line(&line, &host->log_to, level, text, fields, count);
    if (!err && buf_append_u8(&line, 0) == OK) {
        bool was_inside = host_set_inside(host, true); /* any thread may log */
        host->log_line(host->log_ctx, log_level_name(level), (const char *)line.data);
        host_set_inside(host, was_inside);
    }
    buf_fini(&line);
}

static int init_log(struct host *host, const struct host_setup *setup)
{
    enum log_level level = (enum log_level)host->settings.log_level;
    host->log_to = (struct log_fd){.fd = setup->log_fd,
                                   .json = host->settings.log_format,
                                   .env = &host->env,
                                   .lock = PTHREAD_MUTEX_INITIALIZER};
    if (host->log_to.json) /* every JSON line has the same keys; in text, this id would only be noise */
        log_fd_set_node(&host->log_to, LOCAL_NODE_ID);

    if (host->driven)
        return OK;
    host->log_line = setup->log_line;
    host->log_ctx = setup->log_ctx;
    if (host->log_line) {
        host->log = (struct log){log_to_program, host, level};
        return OK;
    }

    log_init_fd(&host->log, &host->log_to, level);
    host->log_to.queue = line_queue_new(setup->log_fd);
    return host->log_to.queue ? OK : ERR_NOMEM;
}

void host_log_failure(struct host *host, const char *what, const char *traceback)
{
    if (host->driven) /* a simulated host's log goes to the simulator's trace */
        fprintf(stderr, "dozor: %s\n%s%s", what, traceback, *traceback ? "\n" : "");
    else if (host->log_line)
        log_to_program(host, LOG_ERROR, what, &(struct log_field){.name = "traceback", .value = traceback},
                       *traceback ? 1 : 0);
    else
        log_fd_failure(&host->log_to, what, traceback);
}

void host_flush_log(struct host *host)
{
    if (!host->log_to.queue)
        return;
    log_fd_end(&host->log_to);
    line_queue_wait(host->log_to.queue, LOG_END_MS);
}

/* --- callbacks for the process layer (proc/rt.h) --- */

static void refuse_draining(struct thread *t, struct slot *slot, struct msg *msg)
{
    struct build b = BUILD_EMPTY;
    build_map(&b, 3);
    build_kstring(&b, "code", err_name(ERR_NONODE));
    build_kstring(&b, "message", "this node is draining and does not accept new supervisors or children");
    build_kstring(&b, "cause", SPAWN_DRAINING);

    if (build_done(&b) == OK)
        process_refuse(t, slot, msg, b.buf->data, b.buf->len);
    else
        process_refuse_with(t, slot, msg, ERR_NOMEM, NULL);
    build_fini(&b);
}

static void spawn(void *ctx, struct thread *t, struct slot *slot, struct msg *msg)
{
    struct host *host = ctx;
    struct spawn s;
    int err = spawn_unpack(&t->rt->nodes, msg, &s);
    err = err ? err : cluster_admit_spawn(host->cluster.cluster, &s, msg->to);

    if (err == ERR_NONODE)
        refuse_draining(t, slot, msg);
    else if (err)
        process_refuse_with(t, slot, msg, err, NULL);
    else if (listener_is(&s))
        listener_spawn(&host->listeners, t, slot, msg);
    else if (connection_is_requested(&s))
        connection_spawn(t, slot, &s, msg);
    else if (s.what == SPAWN_SUPERVISOR)
        driver_spawn(&host->driver, t, slot, msg);
    else if (!host->extension->spawn(host, t, slot, &s, msg))
        vm_spawn(t, slot, msg);
}

static void thread_message(void *ctx, struct thread *t, struct msg *msg)
{
    (void)ctx;
    log_warn(t->rt->log, "dropped an unexpected message addressed to a thread", NULL);
    msg_free(msg);
}

static void emit_overflow(struct host *host, struct thread *t, struct pid pid, const char *limit)
{
    struct build b = BUILD_EMPTY;
    struct slot *slot = table_find(&host->rt.table, pid);
    char text[PID_TEXT_MAX];
    text[pid_format(&host->rt.nodes, pid, text)] = '\0';
    log_warn(host->rt.log, "a mailbox is full, so messages are dropped and calls are refused", "process",
             text, "limit", limit, NULL);

    build_map(&b, 6);
    build_kstring(&b, "type", "mailbox_overflow");
    build_kpid(&b, "pid", &host->rt.nodes, pid);
    build_kstring(&b, "limit", limit);
    build_kint(&b, "messages", slot ? table_messages(slot) : 0);
    build_kint(&b, "bytes", slot ? (int64_t)table_bytes(slot) : 0);
    build_kint(&b, "dropped", slot ? atomic_load_explicit(&slot->dropped, memory_order_relaxed) : 0);
    proc_send_event(t, &b, EVENT_PUBLISH_AND_STORE);
}

/* relaxed: overflow_ns only limits the rate of the events. */
static void overflow(void *ctx, struct thread *t, struct pid pid, const char *limit)
{
    struct host *host = ctx;
    uint64_t now = env_now_ns(&host->env);
    uint64_t last = atomic_load_explicit(&host->overflow_ns, memory_order_relaxed);
    if ((last && now - last < OVERFLOW_EVERY_NS) || pid_eq(pid, host->rt.events))
        return;

    if (atomic_compare_exchange_strong_explicit(&host->overflow_ns, &last, now, memory_order_relaxed,
                                                memory_order_relaxed))
        emit_overflow(host, t, pid, limit);
}

static void overloaded(void *ctx, struct thread *t, const struct proc *p)
{
    struct host *host = ctx;
    struct build b = BUILD_EMPTY;
    log_warn(host->rt.log, "a child is overloaded, and refuses calls that it cannot answer in time",
             LOG_IF("child", p->path), NULL);

    build_map(&b, 3);
    build_kstring(&b, "type", "child_overloaded");
    build_kpid(&b, "pid", &host->rt.nodes, p->pid);
    build_kstring(&b, "process_name", p->path);
    proc_send_event(t, &b, EVENT_PUBLISH_AND_STORE);
}

static void release(void *ctx, struct thread *t, struct pid owner, const uint8_t *functions, size_t len)
{
    (void)ctx;
    vm_release_functions(t, owner, functions, len);
}

static void child_path(void *ctx, struct pid pid, struct buf *out)
{
    struct host *host = ctx;
    if (!driver_child_path(&host->driver, pid, out))
        cluster_placed_path(host->cluster.cluster, pid, out);
}

/* False if one of dozor's own processes has ended in the usual course of things: its work is done, another
 * has taken its name first, or it belongs to a lost worker, whose replacement starts its own. */
static bool has_failed(struct thread *t, const struct proc *p, const struct blob *reason)
{
    if (p->exit_how == EXIT_WORKER_LOST || p->exit_how == EXIT_WORKER_STUCK)
        return worker_of_thread(t)->is_protected;
    if (!(p->flags & PROC_STARTED) && read_field_is(reason->data, reason->len, "code", "name_taken"))
        return false;
    return !reason_is(reason->data, reason->len, "normal") &&
           !reason_is(reason->data, reason->len, "shutdown");
}

static void on_service_failed(struct host *host, struct thread *t, const struct proc *p,
                              const struct blob *reason)
{
    char name[NAME_BYTES_MAX + PID_TEXT_MAX], cause[512], text[sizeof name + sizeof cause + 64];
    if (!names_find_by_pid(&host->rt.names, p->pid, name))
        name[pid_format(&host->rt.nodes, p->pid, name)] = '\0';
    term_error_text(reason->data, reason->len, cause, sizeof cause);

    if (process_rank(p) == RANK_ESSENTIAL) {
        snprintf(text, sizeof text, "stopping, because the essential process %s has failed: %s", name, cause);
        if (host_shutdown_abort(&host->shutdown, t))
            host_log_failure(host, text, "");
    } else if (!rt_is_stopping(&host->rt) &&
               !read_field_is(reason->data, reason->len, "code",
                              "store_unavailable")) { /* the store logs that itself */
        log_error(host->rt.log, "an internal process has failed and will be restarted", "process", name,
                  "reason", cause, NULL);
    }
}

/* Handles the failure of a service. Also saves the script's exit reason, because the script may exit before
 * its monitor is installed. */
static void process_ended(void *ctx, struct thread *t, struct proc *proc, struct blob *reason)
{
    struct host *host = ctx;
    if (process_rank(proc) >= RANK_SERVICE && has_failed(t, proc, reason))
        on_service_failed(host, t, proc, reason);

    pthread_mutex_lock(&host->lock);
    if (pid_eq(host->main, proc->pid) && !host->main_exit)
        host->main_exit = blob_ref(reason);
    pthread_mutex_unlock(&host->lock);
}

static void fill_ports(struct host *host)
{
    struct ports *p = &host->rt.ports;
    p->ctx = host;
    p->spawn = spawn;
    p->thread_message = thread_message;
    p->release = release;
    p->overflow = overflow;
    p->overloaded = overloaded;
    p->child_path = child_path;
    p->crashed = process_ended;
    cluster_fill_ports(host->cluster.cluster, p);
}

/* --- callbacks for the cluster (cluster/config.h) --- */

static bool behavior_hash(void *ctx, const char *name, size_t len, uint8_t hash[32])
{
    struct host *host = ctx;
    return behaviors_hash(&host->behaviors, name, len, hash);
}

static bool has_behavior(void *ctx, const char *name, size_t len)
{
    struct host *host = ctx;
    const struct vm_shared *vm = &host->vm_shared;
    const struct behavior *found;
    return (vm->c_behavior_exists && vm->c_behavior_exists(vm->ctx, name, len)) ||
           behaviors_find(&host->behaviors, name, len, &found) != ERR_NOBEHAVIOR;
}

static bool has_selector_file(void *behaviors, const char *name, size_t len)
{
    const struct behavior *found;
    return behaviors_find(behaviors, name, len, &found) == OK &&
           behaviors_is_loaded_file(behaviors, name, len);
}

static uint32_t thread_count(void *ctx)
{
    struct host *host = ctx;
    return atomic_load_explicit(&host->sched.count, memory_order_acquire);
}

/* A behaviour that is a Lua table must run on the worker that registered it, not on a dedicated thread. */
static int add_thread(void *ctx, const char *name, size_t len, enum rank rank)
{
    struct host *host = ctx;
    if (!name || behaviors_thread(&host->behaviors, name, len))
        return ERR_ARGUMENT;
    return sched_add_worker(&host->sched, rank);
}

static void own_thread(void *ctx, uint32_t thread, struct pid pid)
{
    struct host *host = ctx;
    sched_own(&host->sched, thread, pid);
}

static int new_cluster(struct host *host)
{
    struct cluster_callbacks callbacks = {
        .ctx = host,
        .thread_count = thread_count,
        .behavior_hash = behavior_hash,
        .has_behavior = has_behavior,
        .add_thread = add_thread,
        .own_thread = own_thread,
    };
    return cluster_new(&host->cluster.cluster, &host->rt, &host->sched.workers[THREAD_SYSTEM]->thread,
                       &callbacks);
}

/* --- callbacks for the scheduler --- */

static void on_interrupt(uv_async_t *async)
{
    struct host *host = async->data;
    host->shutdown.by_signal = true;
    host_shutdown_begin(&host->shutdown, &host->sched.workers[THREAD_SYSTEM]->thread, 0);
}

/* A write to a closed socket or pipe must fail with an error instead of killing the program. If the program
 * already handles or ignores SIGPIPE, the signal is not blocked, because subprocesses would inherit the
 * signal mask. */
static void block_sigpipe(void)
{
    sigset_t set;
    struct sigaction action;
    if (sigaction(SIGPIPE, NULL, &action) == 0 && action.sa_handler != SIG_DFL)
        return;

    sigemptyset(&set);
    sigaddset(&set, SIGPIPE);
    pthread_sigmask(SIG_BLOCK, &set, NULL);
}

static void kill_system_process(void *ctx, struct thread *t, const struct system_process *n)
{
    (void)ctx;
    proc_send_signal(t, MSG_KILL, PID_NONE, n->proc.pid, 0, t->rt->reasons[REASON_KILLED]);
}

/* Called after the workers have exited, or after a failed start. */
static void stop_system(struct host *host, struct worker *w)
{
    atomic_store_explicit(&host->interruptible, false, memory_order_release);
    service_end(&w->thread);
    vm_free_inherited_timers(&host->vm_shared, &w->thread);
    while (system_process_each(&w->thread, kill_system_process, NULL))
        sched_step(w);
    uv_close((uv_handle_t *)&host->interrupt, NULL);
}

static int start_system(struct host *host, struct thread *t)
{
    struct service_parts parts = {
        .requests = &host->requests,
        .sched = &host->sched,
        .driver = &host->driver,
        .cluster = &host->cluster,
        .shutdown = &host->shutdown,
        .listeners = &host->listeners,
        .log = host->log_to.queue,
        .started_ns = host->started_ns,
        .expect_nodes = host->settings.expect_nodes,
    };

    if (uv_async_init(&worker_of_thread(t)->loop, &host->interrupt, on_interrupt))
        return ERR_IO;
    host->interrupt.data = host;

    int err = requests_start(&host->requests, t);
    err = err ? err : events_start(t);
    err = err ? err : service_start(&parts, t);
    if (err)
        stop_system(host, worker_of_thread(t));
    else /* seq_cst: see host_interrupt */
        atomic_store_explicit(&host->interruptible, true, memory_order_seq_cst);
    return err;
}

static int thread_start(void *ctx, struct worker *w)
{
    struct host *host = ctx;
    if (!host->driven && pthread_setspecific(host->inside, worker_carrier(w)))
        return ERR_NOMEM;
    block_sigpipe();

    if (w->thread.index != THREAD_SYSTEM)
        return vm_new(&w->thread, &host->vm_shared) ? OK : ERR_NOMEM;

    interrupt_open_thread(w, &host->vm_shared);
    return start_system(host, &w->thread);
}

static void thread_stop(void *ctx, struct worker *w)
{
    struct host *host = ctx;
    if (w->thread.index == THREAD_SYSTEM) {
        stop_system(host, w);
        return;
    }

    listener_end_all(&w->thread);
    host->extension->worker_ends(&w->thread);
    vm_free(w->thread.vm);
}

static uint64_t idle(void *ctx, struct worker *w)
{
    (void)ctx;
    return vm_idle(w->thread.vm, w->idle_ns);
}

static void interrupt(void *ctx, struct worker *w)
{
    (void)ctx;
    interrupt_signal(w->thread.vm);
}

static bool is_in_debugger(void *ctx, struct worker *w)
{
    (void)ctx;
    return interrupt_is_in_debugger(w->thread.vm);
}

static void on_worker_lost(void *ctx, struct worker *w)
{
    struct host *host = ctx;
    host->extension->worker_lost(&w->thread);
    vm_inherit_timers(w->thread.vm, &sched_worker(&host->sched, THREAD_SYSTEM)->thread);
}

static void on_watchdog_failed(void *ctx, struct thread *t, const char *why)
{
    struct host *host = ctx;
    log_error(t->rt->log, "shutting down after a fatal error", "why", why, NULL);
    host_shutdown_begin(&host->shutdown, t, EXIT_HOST_FAILED);
}

static int init_sched(struct host *host)
{
    struct sched_options options = {
        .workers = (uint32_t)host->settings.workers,
        .spin_us = (uint32_t)host->settings.spin_us,
        .threads = !host->driven,
    };
    struct sched_hooks hooks = {
        .ctx = host, .thread_start = thread_start, .thread_stop = thread_stop, .idle = idle};
    struct watchdog_hooks watchdog = {.ctx = host,
                                      .interrupt = interrupt,
                                      .is_in_debugger = is_in_debugger,
                                      .take = on_worker_lost,
                                      .failed = on_watchdog_failed};

    int err = sched_init(&host->sched, &host->rt, &options, &hooks);
    if (!err && !host->driven)
        watchdog_driver_enable(&host->sched, host->settings.max_turn_ms, &watchdog);
    return err;
}

/* --- initialisation --- */

static bool begin_shutdown(void *ctx, struct thread *t, int exit_code, const char *why)
{
    struct host *host = ctx;
    if (why && host_shutdown_begun(&host->shutdown))
        return false;

    if (why)
        host_log_failure(host, why, "");
    return host_shutdown_begin(&host->shutdown, t, exit_code);
}

static void finished(void *ctx, int exit_code)
{
    struct host *host = ctx;
    pthread_mutex_lock(&host->lock);
    host->exit_code = exit_code;
    host->phase = HOST_FINISHED;
    pthread_cond_broadcast(&host->changed);
    pthread_mutex_unlock(&host->lock);

    if (host->on_finished)
        host->on_finished(host->on_finished_ctx);
}

static void script_failed(void *ctx, const char *what, const char *traceback)
{
    host_log_failure(ctx, what, traceback);
}

static bool has_child_ended(void *table, uint64_t key)
{
    return table_is_ending(table, (struct pid){.slot = (uint32_t)(key >> 32), .gen = (uint32_t)key});
}

static struct pid find_coordinator(struct rt *rt)
{
    return rt_whereis_local(rt, COORDINATOR_NAME, strlen(COORDINATOR_NAME));
}

/* Starts the process if necessary. It gets its name here, because it may be called before it has run. */
static int find_handover(void *ctx, struct pid *out)
{
    struct host *host = ctx;
    *out = rt_whereis_local(&host->rt, HANDOVER_NAME, strlen(HANDOVER_NAME));
    if (!pid_is_none(*out))
        return OK;

    int err = host_spawn_apart(host, &(int){0}, "@handover", RANK_SERVICE, &(struct buf){0}, out);

    /* A new worker needs file descriptors, and a shutdown cannot wait until some are free. The service then
     * runs on an existing worker. */
    if (err == ERR_IO)
        err = host_spawn_apart(host, &(int){THREAD_WORKER}, "@handover", RANK_SERVICE, &(struct buf){0}, out);
    if (!err)
        err = names_register(&host->rt.names, &host->rt.table, HANDOVER_NAME, strlen(HANDOVER_NAME), *out,
                             NULL);
    if (err)
        log_error(host->rt.log, "cannot let busy children finish their calls", "cause", err_text(err), NULL);
    return err;
}

static int call_handover(void *shutdown, struct thread *t, uint32_t node, struct msg **take)
{
    if (node == SUP_NO_NODE) {
        int err = find_handover(container_of(shutdown, struct host, shutdown), &(*take)->to);
        return err ? err : proc_send(t, take);
    }

    const struct ports *ports = &t->rt->ports;
    const char *id = nodes_get(&t->rt->nodes, node)->id;
    return ports->wire_named(ports->remote, t, id, strlen(id), HANDOVER_NAME, strlen(HANDOVER_NAME), take);
}

/* The cluster is created first, because supervisors use it to place their children. */
static int init_services(struct host *host)
{
    struct place_ports ports;
    struct vm_shared *vm = &host->vm_shared;
    int err = new_cluster(host);
    if (err)
        return err;
    fill_ports(host);

    cluster_fill_place(host->cluster.cluster, &ports);
    ports.root_gave_up = host_shutdown_check;
    ports.root_ctx = &host->shutdown;
    ports.prepare = call_handover;
    ports.coordinator = find_coordinator;
    driver_init(&host->driver, &host->rt, &ports);
    host->driver.selectors.has_file = has_selector_file;
    host->driver.selectors.file_ctx = &host->behaviors;

    requests_init(&host->requests);
    host->cluster.rt = &host->rt;
    host->cluster.log_to = &host->log_to;
    host->cluster.sched = &host->sched;
    host->cluster.requests = &host->requests;
    host_cluster_init(&host->cluster);

    metrics_init(&host->metrics);
    host->metrics.writers = (struct metric_writers){has_child_ended, &host->rt.table, &host->rt.writer_exits};
    rosters_init(&host->rosters);
    host->driver.metrics = &host->metrics;
    listeners_init(&host->listeners, &host->metrics);

    host->shutdown = (struct host_shutdown){
        .requests = &host->requests,
        .driver = &host->driver,
        .cluster = &host->cluster,
        .listeners = &host->listeners,
        .timeout_ms = host->settings.shutdown_timeout_ms,
        .ctx = host,
        .find_handover = find_handover,
        .finished = finished,
        .script_failed = script_failed,
    };
    host_shutdown_init(&host->shutdown);

    vm->rt = &host->rt;
    vm->sched = &host->sched;
    vm->expect_nodes = host->settings.expect_nodes;
    vm->memory_mb = host->settings.worker_memory_mb;
    if (host->sched.headroom.is_open)
        vm->memory_share = headroom_read(&host->sched.headroom).limit / host->sched.options.workers;
    host->rt.backlogs.limit = (uint64_t)host->settings.worker_memory_mb << 20;

    vm->store = *host->settings.store ? host->settings.store : NULL;
    vm->shutdown_timeout_ms = host->settings.shutdown_timeout_ms;
    vm->store_flush = host->settings.store_flush;
    vm->store_connections = host_settings_store_connections(&host->settings, host->sched.options.workers);
    if (host->settings.store_connections > vm->store_connections)
        log_warn(host->rt.log, "store_connections is ignored, because the store is not PostgreSQL", NULL);
    vm->store_prefix = *host->settings.store_prefix ? host->settings.store_prefix : NULL;
    vm->agent = *host->settings.agent ? host->settings.agent : NULL;

    vm->metrics = &host->metrics;
    vm->rosters = &host->rosters;
    vm->behaviors = &host->behaviors;
    vm->selectors = &host->driver.selectors;
    vm->ctx = host;
    vm->shutdown = begin_shutdown;
    return OK;
}

static int init_runtime(struct host *host)
{
    int err = rt_init(&host->rt, &host->env, &host->log);
    if (err)
        return err;

    err = init_sched(host);
    if (!err) {
        err = init_services(host);
        if (!err)
            return OK;
        sched_fini(&host->sched);
    }

    rt_fini(&host->rt);
    return err;
}

/* Frees everything that does not belong to the runtime. */
static void fini_base(struct host *host)
{
    behaviors_fini(&host->behaviors);
    msg_free(host->script);
    blob_unref(host->main_exit);
    mem_free(host->script_dir);
    mem_free(host->dashboard_key);
    mem_free(host->dashboard_read_key);

    pthread_cond_destroy(&host->changed);
    pthread_mutex_destroy(&host->lock);
    line_queue_delete(host->vm_shared.output, 0);
    line_queue_delete(host->log_to.queue, LOG_END_MS);
    if (!host->driven)
        pthread_key_delete(host->inside);
}

static void use_drive(struct host *host, const struct host_drive *drive)
{
    host->driven = true;
    host->env = drive->env;
    host->log = drive->log;
    host->cluster.network = drive->network;
    host->cluster.network_ctx = drive->network_ctx;
    host->vm_shared.simulation = drive->simulation;
}

/* Returns a copy of the variable's value without its final line ends, or NULL if it has none. Subprocesses must
 * not inherit a key. */
static char *take_key(const char *variable)
{
    const char *value = getenv(variable);
    size_t len = value ? strlen(value) : 0;
    while (len > 0 && (value[len - 1] == '\n' || value[len - 1] == '\r'))
        len--;

    char *key = len > 0 ? mem_strndup(value, len) : NULL;
    if (value)
        unsetenv(variable);
    return key;
}

/* Nobody would type the key as it is. `key` may be NULL. */
static void warn_of_stray_end(const struct host *host, const char *variable, const char *key)
{
    if (key && utf8_has_stray_end(key, strlen(key)))
        log_warn(&host->log, "the key " UTF8_STRAY_END ", which is part of it", "variable", variable, NULL);
}

int host_init(struct host *host, const struct host_setup *setup)
{
    host->settings = setup->settings;
    host->extension = setup->extension;
    host->cluster.network = &network_sockets;
    env_system(&host->env);

    if (setup->drive)
        use_drive(host, setup->drive);
    else if (pthread_key_create(&host->inside, NULL))
        return ERR_NOMEM;

    host->started_ns = env_now_ns(&host->env);
    pthread_mutex_init(&host->lock, NULL);
    pthread_cond_init(&host->changed, NULL);
    int err = behaviors_init(&host->behaviors);
    ASSERT(!err);

    if (*host->settings.dashboard) {
        host->dashboard_key = take_key(HOST_KEY_VARIABLE);
        host->dashboard_read_key = take_key(HOST_READ_KEY_VARIABLE);
    }

    host->vm_shared.output = line_queue_new_stdout();
    err = host->vm_shared.output ? init_log(host, setup) : ERR_NOMEM;
    err = err ? err : init_runtime(host);
    if (err) {
        fini_base(host);
        return err;
    }

    warn_of_stray_end(host, HOST_KEY_VARIABLE, host->dashboard_key);
    warn_of_stray_end(host, HOST_READ_KEY_VARIABLE, host->dashboard_read_key);
    if (!host->driven)
        host->rt.tracer = tracer_from_environment(&host->log);
    return OK;
}

void host_fini(struct host *host)
{
    cluster_delete(host->cluster.cluster);
    host_cluster_fini(&host->cluster);
    host_shutdown_fini(&host->shutdown);
    requests_fini(&host->requests);
    driver_fini(&host->driver);
    sched_fini(&host->sched);
    listeners_fini(&host->listeners);
    metrics_fini(&host->metrics);
    rosters_fini(&host->rosters);
    tracer_delete(host->rt.tracer);
    rt_fini(&host->rt);
    fini_base(host);
}

/* --- the script: the process `main` --- */

static void script_ended(void *ctx, struct thread *t, struct pid pid, const uint8_t *reason, size_t len)
{
    struct host *host = ctx;
    (void)pid;

    pthread_mutex_lock(&host->lock);
    struct blob *noted = host->main_exit;
    host->main_exit = NULL;
    pthread_mutex_unlock(&host->lock);

    host_shutdown_script_done(&host->shutdown, t, noted ? noted->data : reason, noted ? noted->len : len);
    blob_unref(noted);
}

/* The script gets a dedicated worker, on which supervisors place no children. A blocking script therefore
 * delays no children, and the script survives the loss of a child's worker. */
static int add_script_worker(struct host *host)
{
    int worker = sched_add_home(&host->sched);
    if (worker > 0)
        host->script_worker = (uint32_t)worker;
    return worker > 0 ? OK : worker;
}

static int send_script(struct host *host, struct msg **take)
{
    struct thread t;
    struct slot *slot;
    struct msg *m = *take;
    struct pid pid;
    uint32_t node = atomic_load_explicit(&host->rt.nodes.self, memory_order_acquire);
    int err = table_reserve(&host->rt.table, host->script_worker, RANK_USER, node, &slot, &pid);
    if (err)
        return err;

    m->to = pid;
    pthread_mutex_lock(&host->lock);
    host->main = pid;
    pthread_mutex_unlock(&host->lock);

    *take = NULL;
    host_shutdown_expect_script(&host->shutdown);
    host_thread(host, &t);
    proc_send_must(&t, m);

    return requests_monitor(&host->requests, &t, pid, script_ended, NULL, host, NULL);
}

int host_set_script_dir(struct host *host, const char *dir)
{
    char *copy = mem_strndup(dir, strlen(dir));
    if (!copy)
        return ERR_NOMEM;

    mem_free(host->script_dir);
    host->vm_shared.script_dir = host->script_dir = copy;
    return OK;
}

static int add_behaviors_beside(struct host *host, const char *script_dir)
{
    struct buf path;
    buf_init(&path);
    int err = buf_printf(&path, "%s/behaviors%c", script_dir, '\0');
    err = err ? err : behaviors_add_dir(&host->behaviors, (const char *)path.data);
    buf_fini(&path);
    return err;
}

int host_run_script(struct host *host, struct msg *m, char *dir)
{
    pthread_mutex_lock(&host->lock);
    while (host->phase == HOST_STARTING) /* too late to leave the script for host_start */
        pthread_cond_wait(&host->changed, &host->lock);

    enum host_phase phase = host->phase;
    int err = OK;
    if (host->has_script)
        err = ERR_STARTED;
    else if (phase > HOST_RUNNING)
        err = ERR_CLOSED;
    host->has_script = true;

    if (!err && dir)
        err = add_behaviors_beside(host, dir);

    /* A host that has not started keeps the script until host_start. */
    if (!err && phase == HOST_NEW) {
        host->script = m;
        m = NULL;
        if (dir && !host->script_dir) {
            host->vm_shared.script_dir = host->script_dir = dir;
            dir = NULL;
        }
    }
    pthread_mutex_unlock(&host->lock);

    if (!err && m)
        err = add_script_worker(host);
    if (!err && m)
        err = send_script(host, &m);

    msg_free(m);
    mem_free(dir);
    return err;
}

/* --- internal processes --- */

static struct msg *own_message(const struct nodes *nodes, const char *name, const struct buf *args)
{
    struct spawn s = {.what = SPAWN_BEHAVIOR,
                      .flags = SPAWN_HIDDEN,
                      .name = {name, strlen(name)},
                      .args = args->data,
                      .args_len = args->len,
                      .timeout_ms = TIME_FOREVER};
    return spawn_pack(nodes, &s);
}

int host_spawn_apart(struct host *host, int *worker, const char *name, enum rank rank, const struct buf *args,
                     struct pid *out)
{
    struct thread t;
    struct slot *slot;
    struct pid pid;
    if (*worker <= 0)
        *worker = sched_add_home(&host->sched);
    if (*worker <= 0)
        return *worker;

    struct msg *m = own_message(&host->rt.nodes, name, args);
    if (!m)
        return ERR_NOMEM;

    uint32_t node = atomic_load_explicit(&host->rt.nodes.self, memory_order_acquire);
    int err = table_reserve(&host->rt.table, (uint32_t)*worker, rank, node, &slot, &pid);
    if (err) {
        msg_free(m);
        return err;
    }

    m->to = pid;
    host_thread(host, &t);
    proc_send_must(&t, m);

    if (out)
        *out = pid;
    return OK;
}

/* Starts the process that serves the metrics and the dashboard (lua/dozor/dashboard/server.lua). */
static int serve_pages(struct host *host, int *worker, struct pid *pid)
{
    struct build b = BUILD_EMPTY;
    const struct host_settings *s = &host->settings;
    build_array(&b, 4);
    build_cstring(&b, s->metrics);
    build_cstring(&b, s->dashboard);
    build_cstring(&b, host->dashboard_key ? host->dashboard_key : "");
    build_cstring(&b, host->dashboard_read_key ? host->dashboard_read_key : "");

    int err = build_done(&b);
    err = err ? err : host_spawn_apart(host, worker, "@pages", RANK_SERVICE, b.buf, pid);
    build_fini(&b);
    return err;
}

/* Starts the process that exports spans (lua/dozor/telemetry/exporter.lua). It is a shutdown hook from the start,
 * so that even the shortest script has its spans exported. */
static int start_exporter(struct host *host, int *worker, struct pid *pid)
{
    struct buf args;
    buf_init(&args);
    int err = host_spawn_apart(host, worker, "@exporter", RANK_SERVICE, &args, pid);
    if (err)
        return err;

    tracer_set_exporter(host->rt.tracer, *pid);
    err = host_shutdown_add_hook(&host->shutdown, *pid, SHUTDOWN_LAST);
    return err == ERR_SHUTDOWN ? OK : err;
}

static int start_resident(struct resident *r, struct thread *t);

static void check_restart(struct thread *t, int err)
{
    if (err && !rt_is_stopping(t->rt))
        log_error(t->rt->log, "cannot restart an internal process", "cause", err_text(err), NULL);
}

static void restart_resident(void *ctx, struct thread *t, int err, const uint8_t *data, size_t len)
{
    (void)err, (void)data, (void)len;
    if (!rt_is_stopping(t->rt))
        check_restart(t, start_resident(ctx, t));
}

static void on_resident_ended(void *ctx, struct thread *t, struct pid pid, const uint8_t *reason, size_t len)
{
    struct resident *r = ctx;
    uint64_t timer;
    (void)pid, (void)reason, (void)len;
    check_restart(t, requests_open(&r->host->requests, t, RESTART_MS, restart_resident, r, &timer));
}

static int start_resident(struct resident *r, struct thread *t)
{
    struct pid pid;
    int err = r->start(r->host, &r->worker, &pid);
    return err ? err : requests_monitor(&r->host->requests, t, pid, on_resident_ended, NULL, r, NULL);
}

static int start_residents(struct host *host)
{
    struct thread t;
    host_thread(host, &t);
    host->exporter = (struct resident){.host = host, .start = start_exporter};
    host->pages = (struct resident){.host = host, .start = serve_pages};

    int err = host->rt.tracer ? start_resident(&host->exporter, &t) : OK;
    if (!err && (*host->settings.metrics || *host->settings.dashboard))
        err = start_resident(&host->pages, &t);
    return err;
}

/* --- running --- */

/* The phase may no longer be `from`, because an interrupt can stop a host while it is still starting. */
static void change_phase(struct host *host, enum host_phase from, enum host_phase to)
{
    pthread_mutex_lock(&host->lock);
    if (host->phase == from)
        host->phase = to;
    pthread_cond_broadcast(&host->changed);
    pthread_mutex_unlock(&host->lock);
}

bool host_is_running(struct host *host)
{
    pthread_mutex_lock(&host->lock);
    /* The start itself waits for a log callback that it has caused. */
    while (host->phase == HOST_STARTING && !host_is_inside(host))
        pthread_cond_wait(&host->changed, &host->lock);
    bool running = host->phase == HOST_RUNNING;
    pthread_mutex_unlock(&host->lock);
    return running;
}

static int send_pending_script(struct host *host)
{
    pthread_mutex_lock(&host->lock);
    struct msg *script = host->script;
    host->script = NULL;
    pthread_mutex_unlock(&host->lock);

    int err = script ? send_script(host, &script) : OK;
    msg_free(script);
    return err;
}

int host_start(struct host *host)
{
    pthread_mutex_lock(&host->lock);
    bool first = host->phase == HOST_NEW;
    if (first)
        host->phase = HOST_STARTING;
    pthread_mutex_unlock(&host->lock);
    if (!first)
        return ERR_STARTED;

    int err = host->script ? add_script_worker(host) : OK;
    err = err ? err : sched_start(&host->sched);
    change_phase(host, HOST_STARTING, err ? HOST_JOINED : HOST_RUNNING);
    if (err)
        return err;

    /* Handle an interrupt that arrived before the start. seq_cst: see host_interrupt. */
    if (atomic_load_explicit(&host->interrupts, memory_order_seq_cst))
        host_stop(host, 0);

    err = start_residents(host);
    return err ? err : send_pending_script(host);
}

void host_stop(struct host *host, int exit_code)
{
    struct thread t;
    if (!host_is_running(host))
        return;

    host_thread(host, &t);
    host_shutdown_begin(&host->shutdown, &t, exit_code);
}

/* A worker runs finalisers when it closes its Lua state, and they may block or loop. */
static void stop_threads(struct host *host)
{
    uint64_t limit_ns = host->shutdown.begun_ns + host->settings.shutdown_timeout_ms * 1000000u;
    uint64_t earliest_ns = env_now_ns(&host->env) + JOIN_MIN_MS * UINT64_C(1000000);
    host->has_abandoned_thread =
        sched_stop_until(&host->sched, limit_ns > earliest_ns ? limit_ns : earliest_ns) > 0;

    if (host->has_abandoned_thread)
        log_warn(&host->log, "a worker has not stopped within shutdown_timeout_ms, and was abandoned", "hint",
                 "a finaliser may be blocked; that of an io.popen file waits for its program", NULL);
}

static uint64_t shutdown_left_ms(const struct host *host)
{
    uint64_t spent_ms = (env_now_ns(&host->env) - host->shutdown.begun_ns) / 1000000u;
    uint64_t limit_ms = host->settings.shutdown_timeout_ms;
    return limit_ms > spent_ms ? limit_ms - spent_ms : 0;
}

/* Waits for the readers of stdout and of the log. The lines of programs, in either, get the rest of the
 * shutdown's time, because no child's stop has waited for them. `print` waits by itself, so its lane has only
 * the lines of callbacks and of stopped processes, which get LOG_END_MS. */
static void flush_output(struct host *host)
{
    if (host->log_to.queue)
        line_queue_wait_for_lane(host->log_to.queue, LANE_HOST, shutdown_left_ms(host), BUSY_SLOW_MS);
    line_queue_wait_for_lane(host->vm_shared.output, LANE_PROGRAMS, shutdown_left_ms(host), BUSY_SLOW_MS);
    if (!line_queue_wait(host->vm_shared.output, LOG_END_MS))
        log_warn(&host->log, "the last output was dropped, because its reader is too slow", NULL);
}

/* Called after all processes have exited. The event hub delivers its queued events before it stops. */
static void join_threads(struct host *host)
{
    struct thread t;
    host_thread(host, &t);
    events_stop(&t);
    stop_threads(host);
    flush_output(host);
    host_flush_log(host);
}

int host_wait(struct host *host)
{
    pthread_mutex_lock(&host->lock);
    while (host->phase == HOST_STARTING || host->phase == HOST_RUNNING || host->phase == HOST_JOINING)
        pthread_cond_wait(&host->changed, &host->lock);
    /* Only one caller joins the threads. The others wait above until it has finished. */
    bool join = host->phase == HOST_FINISHED;
    if (join)
        host->phase = HOST_JOINING;
    int code = host->exit_code;
    pthread_mutex_unlock(&host->lock);

    if (join) {
        join_threads(host);
        change_phase(host, HOST_JOINING, HOST_JOINED);
    }
    return code;
}

/* This function may use only async-signal-safe operations: atomics, uv_async_send and _exit. */
void host_interrupt(struct host *host)
{
    /* seq_cst, here and in host_start and start_system: either this call sees `interruptible`, or host_start
     * sees the interrupt. */
    if (atomic_fetch_add_explicit(&host->interrupts, 1, memory_order_seq_cst) > 0)
        _exit(EXIT_INTERRUPTED);
    if (atomic_load_explicit(&host->interruptible, memory_order_seq_cst))
        uv_async_send(&host->interrupt);
}
