/* shutdown.c - the steps of an orderly stop, each of which begins when the last answer of the one before has come. */
#include "host/shutdown.h"

#include <stdio.h>
#include <string.h>

#include "base/alloc.h"
#include "base/assert.h"
#include "base/err.h"
#include "cluster/cluster.h"
#include "host/cluster.h"
#include "host/requests.h"
#include "proc/send.h"
#include "supervisor/driver.h"
#include "term/read.h"
#include "vm/report.h"

#define NAMES_TOLD 5u

void host_shutdown_init(struct host_shutdown *s)
{
    pthread_mutex_init(&s->lock, NULL);
}

void host_shutdown_fini(struct host_shutdown *s)
{
    mem_free(s->hooks);
    mem_free(s->pids);
    pthread_mutex_destroy(&s->lock);
}

int host_shutdown_add_hook(struct host_shutdown *s, struct pid pid)
{
    int err = ERR_TOOLARGE;
    pthread_mutex_lock(&s->lock);
    if (s->hook_count < SHUTDOWN_HOOKS_MAX) {
        struct pid *hooks = mem_realloc(s->hooks, (s->hook_count + 1) * sizeof *hooks);
        err = hooks ? OK : ERR_NOMEM;
        if (hooks) {
            s->hooks = hooks;
            hooks[s->hook_count++] = pid;
        }
    }
    pthread_mutex_unlock(&s->lock);
    return err;
}

bool host_shutdown_begun(struct host_shutdown *s)
{
    pthread_mutex_lock(&s->lock);
    bool begun = s->begun;
    pthread_mutex_unlock(&s->lock);
    return begun;
}

/* --- stopping --- */

static int ask_stop(struct host_shutdown *s, struct thread *t, struct pid pid, uint64_t timeout_ms,
                    request_done done)
{
    struct msg *m = msg_new_blob(MSG_STOP, t->rt->reasons[REASON_SHUTDOWN]);
    if (!m)
        return ERR_NOMEM;
    m->to = pid;
    m->code = stop_code(timeout_ms);
    int err = requests_send(s->requests, t, &m, timeout_ms, done, s);
    msg_free(m);
    return err;
}

static void kill_process(struct thread *t, struct pid pid)
{
    proc_send_signal(t, MSG_KILL, PID_NONE, pid, 0, t->rt->reasons[REASON_KILLED]);
}

static void finished(void *ctx, struct thread *t)
{
    struct host_shutdown *s = ctx;
    (void)t;
    s->finished(s->ctx, s->exit_code);
}

/* --- the other processes: all at once, when no other node counts on them any more --- */

static void collect_processes(struct host_shutdown *s, struct thread *t)
{
    uint32_t index = 0;
    struct pid pid;
    size_t cap = atomic_load_explicit(&t->rt->table.count, memory_order_relaxed) + 16;
    s->pid_count = 0;
    mem_free(s->pids);
    s->pids = mem_zalloc(cap, sizeof *s->pids);
    while (s->pids && s->pid_count < cap && table_next(&t->rt->table, &index, &pid))
        s->pids[s->pid_count++] = pid;
}

static void process_stopped(void *ctx, struct thread *t, int err, const uint8_t *data, size_t len);

static void stop_all(struct host_shutdown *s, struct thread *t, uint64_t timeout_ms)
{
    collect_processes(s, t);
    /* One is for this loop: answers may come on another thread before it ends. relaxed: the stops that follow
     * go through queues. */
    atomic_store_explicit(&s->waiting, s->pid_count + 1, memory_order_relaxed);
    for (size_t i = 0; i < s->pid_count; i++) {
        if (s->killing)
            kill_process(t, s->pids[i]);
        if (ask_stop(s, t, s->pids[i], timeout_ms, process_stopped))
            atomic_fetch_sub_explicit(&s->waiting, 1, memory_order_relaxed);
    }
    process_stopped(s, t, OK, NULL, 0);
}

/* A second round kills processes that did not stop in time, or were spawned meanwhile. */
static void process_stopped(void *ctx, struct thread *t, int err, const uint8_t *data, size_t len)
{
    struct host_shutdown *s = ctx;
    (void)err;
    (void)data;
    (void)len;
    /* acq_rel: the last one sees what the loop in stop_all and the other answers did. */
    size_t waiting = atomic_fetch_sub_explicit(&s->waiting, 1, memory_order_acq_rel);
    ASSERT(waiting > 0);
    if (waiting > 1)
        return;
    bool left = atomic_load_explicit(&t->rt->table.count, memory_order_acquire) > 0;
    if (s->killing || !left) {
        finished(s, t);
        return;
    }
    s->killing = true;
    stop_all(s, t, SHUTDOWN_KILL_MS);
}

/* The cluster is left first, so that remote supervisors move their children. If stop_all ended those, they
 * would restart them here. */
static void cluster_left(void *ctx, struct thread *t)
{
    stop_all(ctx, t, SHUTDOWN_PROCESS_MS);
}

/* --- supervisors, one after another --- */

static void stop_next_supervisor(struct host_shutdown *s, struct thread *t);

static void supervisor_stopped(void *ctx, struct thread *t, int err, const uint8_t *data, size_t len)
{
    (void)err;
    (void)data;
    (void)len;
    stop_next_supervisor(ctx, t);
}

static void list_supervisors(struct host_shutdown *s)
{
    mem_free(s->pids);
    size_t cap = driver_list(s->driver, true, NULL, 0) + 16;
    s->pids = mem_zalloc(cap, sizeof *s->pids);
    s->pid_count = s->pids ? driver_list(s->driver, true, s->pids, cap) : 0;
    if (s->pid_count > cap)
        s->pid_count = cap;
    s->next = s->pid_count;
}

/* A supervisor has its own times for its children; it is waited for however long those are. One that was starting
 * when the others were listed is found the next time. */
static void stop_next_supervisor(struct host_shutdown *s, struct thread *t)
{
    if (s->next == 0)
        list_supervisors(s);
    while (s->next > 0)
        if (ask_stop(s, t, s->pids[--s->next], TIME_FOREVER, supervisor_stopped) == OK)
            return;
    host_cluster_leave(s->cluster, t, cluster_left, s);
}

/* --- hooks, one after another, in the order they were given --- */

static void run_next_hook(struct host_shutdown *s, struct thread *t);

/* The hook's process has ended, by itself or killed. */
static void hook_ended(void *ctx, struct thread *t, struct pid pid, const uint8_t *reason, size_t len)
{
    struct host_shutdown *s = ctx;
    (void)pid;
    (void)reason;
    (void)len;
    requests_cancel(s->requests, s->hook_limit);
    run_next_hook(s, t);
}

static void hook_too_slow(void *ctx, struct thread *t, int err, const uint8_t *data, size_t len)
{
    struct host_shutdown *s = ctx;
    (void)err;
    (void)data;
    (void)len;
    log_warn(t->rt->log, "a shutdown hook took too long and is killed", NULL);
    kill_process(t, s->hook);
}

/* The time limit is set first: without it a hook that hangs would never end. */
static int run_hook(struct host_shutdown *s, struct thread *t, struct pid pid)
{
    struct buf buf;
    struct build b;
    buf_init(&buf);
    build_init(&b, &buf);
    build_map(&b, 1);
    build_kstring(&b, "type", "shutdown");
    struct msg *m = build_done(&b) ? NULL : msg_new_copy(MSG_SEND, buf.data, buf.len);
    buf_fini(&buf);
    if (!m)
        return ERR_NOMEM;
    m->to = pid;
    s->hook = pid;
    int err = requests_open(s->requests, t, SHUTDOWN_HOOK_MS, hook_too_slow, s, &s->hook_limit);
    if (!err) {
        proc_send(t, &m);
        err = requests_monitor(s->requests, t, pid, hook_ended, NULL, s, NULL);
        if (err) /* this hook's time limit would kill the next hook */
            requests_cancel(s->requests, s->hook_limit);
    }
    msg_free(m);
    return err;
}

static void run_next_hook(struct host_shutdown *s, struct thread *t)
{
    for (;;) {
        pthread_mutex_lock(&s->lock);
        bool more = s->next < s->hook_count;
        struct pid pid = more ? s->hooks[s->next++] : PID_NONE;
        pthread_mutex_unlock(&s->lock);
        if (!more) {
            s->next = 0;
            stop_next_supervisor(s, t);
            return;
        }
        if (run_hook(s, t, pid) == OK)
            return;
    }
}

bool host_shutdown_begin(struct host_shutdown *s, struct thread *t, int exit_code)
{
    pthread_mutex_lock(&s->lock);
    bool first = !s->begun;
    s->begun = true;
    if (first)
        s->exit_code = exit_code;
    pthread_mutex_unlock(&s->lock);
    if (!first)
        return false;
    log_debug(t->rt->log, "shutting down", NULL);
    atomic_store(&t->rt->is_stopping, true);
    cluster_set_draining(s->cluster->cluster, t, true);
    run_next_hook(s, t);
    return true;
}

/* --- nothing left to do --- */

static void check_work(struct host_shutdown *s, struct thread *t);

static void process_gone(void *ctx, struct thread *t, struct pid pid, const uint8_t *reason, size_t len)
{
    (void)pid;
    (void)reason;
    (void)len;
    check_work(ctx, t);
}

static void check_work(struct host_shutdown *s, struct thread *t)
{
    uint32_t index = 0;
    struct pid pid;
    if (!s->script_done || host_shutdown_begun(s))
        return;
    if (driver_gave_up(s->driver)) {
        if (!s->keep)
            host_shutdown_begin(s, t, 1);
        return;
    }
    if (host_cluster_is_on(s->cluster))
        return;
    if (!table_next(&t->rt->table, &index, &pid))
        host_shutdown_begin(s, t, 0);
    else if (requests_monitor(s->requests, t, pid, process_gone, NULL, s, NULL))
        log_error(t->rt->log, "out of memory: the host will not end by itself", NULL);
}

static void look(void *ctx, struct thread *t, int err, const uint8_t *data, size_t len)
{
    (void)err;
    (void)data;
    (void)len;
    check_work(ctx, t);
}

void host_shutdown_look(void *shutdown, struct thread *t)
{
    struct host_shutdown *s = shutdown;
    uint64_t ref;
    int err = requests_open(s->requests, t, 0, look, s, &ref); /* a request that times out at once */
    if (err == ERR_NOMEM)
        log_error(t->rt->log, "out of memory: the host will not end by itself", NULL);
}

static bool is_text(const uint8_t *data, size_t len, const char *text)
{
    struct read r;
    const char *s;
    size_t n;
    read_init(&r, data, len);
    return read_string(&r, &s, &n) == OK && n == strlen(text) && memcmp(s, text, n) == 0;
}

static void log_failure(struct host_shutdown *s, const uint8_t *reason, size_t len)
{
    const char *found;
    size_t n, room = len + 256; /* the text has no field twice */
    char source[256] = "", *text = mem_alloc(room), *traceback = mem_zalloc(1, room);
    struct buf what;
    buf_init(&what);
    if (text && traceback) {
        term_error_text(reason, len, text, room);
        bool raised = read_find_string(reason, len, "message", &found, &n);
        if (term_traceback(reason, len, traceback, room))
            vm_source_line(traceback, source, sizeof source);
        buf_printf(&what, "%s%s%s%s", raised ? "" : "the script ended with ", text, *source ? "\n    " : "",
                   source);
        if (!buf_append_u8(&what, 0))
            s->script_failed(s->ctx, (const char *)what.data, traceback);
    }
    buf_fini(&what);
    mem_free(text);
    mem_free(traceback);
}

/* --- the log line that says why the host goes on --- */

static void count_what_runs(struct thread *t, struct buf *names, size_t *processes)
{
    char name[NAME_BYTES_MAX + 1];
    uint32_t index = 0;
    struct pid pid;
    size_t named = 0;
    *processes = 0;
    while (table_next(&t->rt->table, &index, &pid)) {
        ++*processes;
        if (named < NAMES_TOLD && names_find_by_pid(&t->rt->names, pid, name))
            buf_printf(names, "%s%s", named++ ? ", " : ": ", name);
    }
}

static void log_remaining(void *ctx, struct thread *t, int err, const uint8_t *data, size_t len)
{
    struct host_shutdown *s = ctx;
    struct buf text, names;
    size_t processes, supervisors = driver_list(s->driver, false, NULL, 0);
    (void)data;
    (void)len;
    if (err != ERR_TIMEOUT || host_shutdown_begun(s))
        return;
    buf_init(&text);
    buf_init(&names);
    count_what_runs(t, &names, &processes);
    size_t others = processes > supervisors ? processes - supervisors : 0;
    buf_printf(&text, "the script has ended, but ");
    if (supervisors)
        buf_printf(&text, "%zu supervisor%s%s", supervisors, supervisors == 1 ? "" : "s",
                   others ? " and " : "");
    if (others)
        buf_printf(&text, "%zu %sprocess%s", others, supervisors ? "other " : "", others == 1 ? "" : "es");
    if (supervisors + others)
        buf_printf(&text, " still run%s%.*s", supervisors + others == 1 ? "s" : "", (int)names.len,
                   (const char *)names.data);
    if (host_cluster_is_on(s->cluster))
        buf_printf(&text, "%sthe node stays in its cluster", supervisors + others ? "; " : "");
    if (!buf_append_u8(&text, 0))
        log_info(t->rt->log, (const char *)text.data, NULL);
    buf_fini(&names);
    buf_fini(&text);
}

void host_shutdown_script_done(struct host_shutdown *s, struct thread *t, const uint8_t *reason, size_t len)
{
    pthread_mutex_lock(&s->lock);
    s->script_done = true;
    pthread_mutex_unlock(&s->lock);
    if (is_text(reason, len, "normal") || is_text(reason, len, "shutdown")) {
        uint64_t ref;
        check_work(s, t);
        if (!host_shutdown_begun(s))
            (void)requests_open(s->requests, t, SHUTDOWN_WONDER_MS, log_remaining, s, &ref);
        return;
    }
    const char *message;
    size_t message_len;
    bool raised = read_find_string(reason, len, "message", &message, &message_len);
    if (!host_shutdown_begun(s) || (raised && !term_is_by_shutdown(reason, len)))
        log_failure(s, reason, len);
    host_shutdown_begin(s, t, 1);
}
