/* hosted.h - a host for each test, with a clock that can be advanced, a captured log, and a process that
 * records the messages it receives.
 * Owns:    the host, its log and its script files.
 * Threads: the test's thread. The host's threads also use the clock and the log. */
#ifndef TESTS_HOSTED_H
#define TESTS_HOSTED_H

#include "../unit/supervisor/machine/literal.h"

#include <semaphore.h>
#include "base/err.h"
#include "files.h"
#include "base/line_queue.h"
#include "api/api.h"
#include "api/values.h"
#include "proc/request.h"
#include "proc/send.h"
#include "seen.h"

struct hosted {
    dz_host *host;
    dz_builder *b;
    dz_future *future;
    struct thread thread; /* the test's own thread context, used for sending */
    struct files files;
    struct env real;
    _Atomic uint64_t ahead_ns; /* how far the host's clock is ahead of the real clock */
    uint64_t stopped_ns;       /* if not 0, replaces the real clock */
    int log;
    char logged[16384];
    struct seen heard; /* the messages that the process `recorder` has received */
};

/* --- the clock --- */

static inline uint64_t hosted_now(void *ctx)
{
    struct hosted *f = ctx;
    return (f->stopped_ns ? f->stopped_ns : env_now_ns(&f->real)) + atomic_load(&f->ahead_ns);
}

static inline uint64_t hosted_wall(void *ctx)
{
    return env_wall_ms(&((struct hosted *)ctx)->real);
}

static inline uint64_t hosted_random(void *ctx)
{
    return env_random(&((struct hosted *)ctx)->real);
}

static inline void hosted_look(struct thread *t, void *arg)
{
    (void)t;
    sem_post(arg);
}

/* Waits until every thread has handled this thread's earlier messages and has read the clock. */
static inline void hosted_sync(struct hosted *f)
{
    uint32_t count = atomic_load(&f->host->core.sched.count);
    struct timespec deadline = time_limit_from_now();
    sem_t looked;
    sem_init(&looked, 0, 0);
    for (uint32_t i = 0; i < count; i++)
        thread_post_must(&f->thread, i, hosted_look, &looked);
    for (uint32_t i = 0; i < count; i++)
        assert_int_equal(sem_timedwait(&looked, &deadline), 0);
    sem_destroy(&looked);
}

/* From now on, only hosted_skip advances the clock. Call it before the host starts. A host with peers
 * needs a running clock. */
static inline void hosted_stop_clock(struct hosted *f)
{
    f->stopped_ns = env_now_ns(&f->real);

    /* With a stopped clock, an idle thread would spin forever, and would miss the events of its loop. */
    struct sched *s = &f->host->core.sched;
    s->options.spin_us = 0;
    for (uint32_t i = 0; i < atomic_load(&s->count); i++)
        spin_init(&sched_worker(s, i)->spin, 0);
}

/* Advances the clock by `ms` at once. This affects the timers that were started before the call. */
static inline void hosted_skip(struct hosted *f, uint64_t ms)
{
    hosted_sync(f);
    atomic_fetch_add(&f->ahead_ns, ms * 1000000u);
    hosted_sync(f);
}

/* --- `recorder`, a C behaviour that records the messages it receives --- */

static struct hosted *hosted_of_recorder;

static inline int recorder_init(dz_context *context, dz_reader *args, void **state)
{
    (void)context;
    (void)args;
    *state = &hosted_of_recorder->heard;
    return 0;
}

static inline int recorder_take(dz_context *context, void *state, dz_reader *message)
{
    (void)context;
    seen_value(state, message);
    return 0;
}

/* --- setup and teardown --- */

static inline unsigned hosted_workers(void)
{
    const char *count = getenv("DOZOR_TEST_WORKERS");
    return count ? (unsigned)strtoul(count, NULL, 10) : 2;
}

static inline void hosted_options(struct hosted *f, dz_host_options *options)
{
    dz_host_options_init(options);
    options->workers = hosted_workers();
    options->log_fd = f->log;
    options->log_level = "debug";
}

/* Creates the fixture without the host. */
static inline struct hosted *hosted_empty(void)
{
    static const struct seen none = SEEN_INIT;
    struct hosted *f = calloc(1, sizeof *f);
    f->log = memfd_create("log", MFD_CLOEXEC);
    /* Several workers write concurrently. Without O_APPEND, their lines in a memfd could overwrite each
     * other. */
    assert_true(f->log >= 0 && fcntl(f->log, F_SETFL, O_APPEND) == 0);
    f->heard = none;
    files_make(&f->files);
    f->b = dz_builder_new();
    f->future = dz_future_new();
    return f;
}

static inline void hosted_make(struct hosted *f)
{
    static const dz_native_behavior recorder = {
        .size = sizeof recorder, .init = recorder_init, .cast = recorder_take, .info = recorder_take};
    dz_host_options options;
    hosted_options(f, &options);
    assert_int_equal(dz_host_new(&f->host, &options), 0);
    f->real = f->host->core.env;
    f->host->core.env =
        (struct env){.now_ns = hosted_now, .wall_ms = hosted_wall, .random = hosted_random, .ctx = f};
    host_thread(&f->host->core, &f->thread);
    assert_int_equal(dz_host_register_behavior(f->host, "recorder", &recorder), 0);
    hosted_of_recorder = f;
}

static inline void hosted_free(struct hosted *f)
{
    dz_host_free(f->host);
    dz_future_free(f->future);
    dz_builder_free(f->b);
    files_remove(&f->files);
    close(f->log);
    free(f);
}

/* Creates a host that has not been started, and registers one of the test's behaviours. */
static inline struct hosted *hosted_setup_with(void **state, const char *name,
                                               const dz_native_behavior *behavior)
{
    struct hosted *f = hosted_empty();
    *state = f;
    hosted_make(f);
    assert_int_equal(dz_host_register_behavior(f->host, name, behavior), 0);
    return f;
}

/* Creates a host that has not been started. */
static inline int hosted_setup_new(void **state)
{
    struct hosted *f = hosted_empty();
    hosted_make(f);
    *state = f;
    return 0;
}

static inline int hosted_setup(void **state)
{
    hosted_setup_new(state);
    assert_int_equal(dz_host_start(((struct hosted *)*state)->host), 0);
    return 0;
}

/* Starts a host whose clock advances only by hosted_skip. */
static inline int hosted_setup_stopped_clock(void **state)
{
    hosted_setup_new(state);
    struct hosted *f = *state;
    hosted_stop_clock(f);
    assert_int_equal(dz_host_start(f->host), 0);
    return 0;
}

static inline int hosted_teardown(void **state)
{
    hosted_free(*state);
    return 0;
}

#define HOSTED(name)     cmocka_unit_test_setup_teardown(name, hosted_setup, hosted_teardown)
#define HOSTED_NEW(name) cmocka_unit_test_setup_teardown(name, hosted_setup_new, hosted_teardown)
#define HOSTED_STOPPED_CLOCK(name)                                                                           \
    cmocka_unit_test_setup_teardown(name, hosted_setup_stopped_clock, hosted_teardown)

/* --- requests: each returns 0 or an error code; *value is valid until the next request --- */

/* Returns a builder that contains the value described by `text`. */
static inline dz_builder *hosted_value(struct hosted *f, const char *text)
{
    struct buf term = literal(text);
    dz_reader reader = {.at = term.data, .end = term.data + term.len};
    dz_builder_clear(f->b);
    dz_builder_copy(f->b, &reader);
    buf_fini(&term);
    return f->b;
}

static inline int hosted_wait(struct hosted *f, int asked, dz_reader *value)
{
    assert_int_equal(asked, 0);
    return dz_future_wait(f->future, value);
}

static inline int hosted_spawn(struct hosted *f, const char *behavior, const char *args, const char *name,
                               dz_process *out)
{
    dz_spawn_options options = {.size = sizeof options, .name = name};
    dz_reader value;
    int err = hosted_wait(
        f, dz_host_spawn(f->host, behavior, hosted_value(f, args), &options, dz_future_done, f->future),
        &value);
    if (!err)
        assert_true(dz_reader_process(&value, out));
    return err;
}

/* Starts a `recorder` process whose mailbox is too small for any message. */
static inline dz_process hosted_full_recorder(struct hosted *f)
{
    dz_spawn_options options = {.size = sizeof options, .mailbox_limit_bytes = 1};
    dz_reader value;
    dz_process recorder;
    hosted_value(f, "{}");
    assert_int_equal(
        hosted_wait(f, dz_host_spawn(f->host, "recorder", f->b, &options, dz_future_done, f->future), &value),
        0);
    assert_true(dz_reader_process(&value, &recorder));
    return recorder;
}

static inline dz_process hosted_recorder(struct hosted *f)
{
    dz_process recorder;
    assert_int_equal(hosted_spawn(f, "recorder", "{}", "recorder", &recorder), 0);
    return recorder;
}

static inline int hosted_call(struct hosted *f, dz_process to, const char *message, dz_reader *value)
{
    return hosted_wait(
        f, dz_host_call(f->host, to, hosted_value(f, message), time_limit_ms(), dz_future_done, f->future),
        value);
}

static inline int hosted_end(struct hosted *f, dz_process process, const char *reason)
{
    return hosted_wait(f,
                       dz_host_stop_process(f->host, process, hosted_value(f, reason), time_limit_ms(),
                                            dz_future_done, f->future),
                       NULL);
}

static inline int hosted_supervise(struct hosted *f, const char *spec, dz_process *out)
{
    dz_reader value;
    int err = hosted_wait(
        f, dz_host_start_supervisor(f->host, hosted_value(f, spec), dz_future_done, f->future), &value);
    if (!err)
        assert_true(dz_reader_process(&value, out));
    return err;
}

/* Entries for hosted_join, with which a node never suspects a peer for being slow. */
#define NO_SUSPICION "suspect_after_ms = 1800000, down_after_ms = 3600000"

/* Joins a cluster. `more` contains additional entries for the config. */
static inline int hosted_join(struct hosted *f, const char *name, const char *more, dz_reader *value)
{
    char config[2048];
    const char *port = strstr(more, "port =") ? "" : "port = 0,";
    snprintf(config, sizeof config, "{ node_name = \"%s\", host = \"127.0.0.1\", %s %s }", name, port, more);
    return hosted_wait(f, dz_host_cluster_start(f->host, hosted_value(f, config), dz_future_done, f->future),
                       value);
}

static inline void hosted_answered(void *ctx, struct thread *t, int err, const uint8_t *data, size_t len)
{
    struct hosted *f = ctx;
    dz_reader reader = {.at = data, .end = data + len, .host = f->host};
    (void)t;
    dz_future_done(f->future, err, &reader);
}

/* Sends a REQUEST from request.h. If `data` is NULL, the argument is nil. */
static inline int send_request(struct requests *r, struct thread *t, struct pid to, uint16_t code,
                               const uint8_t *data, size_t len, uint64_t timeout_ms, request_done done,
                               void *ctx)
{
    static const uint8_t nil[] = {0xc0};
    struct msg *m = msg_new_copy(MSG_REQUEST, data ? data : nil, data ? len : sizeof nil);
    m->to = to;
    m->operation = code;
    int err = requests_send(r, t, &m, timeout_ms, done, ctx);
    msg_free(m);
    return err;
}

/* Sends a request whose argument is the term described by `text`. */
static inline int hosted_request(struct hosted *f, struct pid to, uint16_t code, const char *text,
                                 dz_reader *value)
{
    struct buf term = literal(text);
    int err = send_request(&f->host->core.requests, &f->thread, to, code, term.data, term.len, TIME_FOREVER,
                           hosted_answered, f);
    buf_fini(&term);
    return hosted_wait(f, err, value);
}

/* Formats a value, or one of its fields, as a string. */
static inline const char *hosted_text(struct hosted *f, const dz_reader *value, const char *field)
{
    dz_reader found = *value;
    f->logged[0] = 0;
    if (!field || dz_reader_find(value, field, &found))
        dz_reader_print(&found, f->logged, sizeof f->logged);
    return f->logged;
}

static inline const char *hosted_log(struct hosted *f)
{
    if (f->host)
        line_queue_wait(f->host->core.log_to.queue, time_limit_ms());
    return files_all_of(f->log, f->logged, sizeof f->logged);
}

/* --- waiting for a condition --- */

static inline void hosted_until(struct hosted *f, bool (*is_so)(struct hosted *f))
{
    struct timespec limit = time_limit_from_now();
    while (!is_so(f)) {
        if (time_limit_passed(limit))
            fail_msg("waited in vain; log:\n%s", hosted_log(f));
        pause_briefly();
    }
}

static inline void hosted_run_script(struct hosted *f, const char *text)
{
    const char *path = files_write(&f->files, "main.lua", text);
    assert_int_equal(dz_host_run_script(f->host, path, 0, NULL), 0);
}

#endif
