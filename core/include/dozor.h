/* dozor.h - the C API of dozor, a Lua-scriptable supervision host.
 *
 * The header is valid C11 and C++, and needs only the standard headers. Link with
 * `pkg-config --cflags --libs dozor`.
 *
 * A *host* is a set of threads that run *processes*: Lua behaviours, C behaviours and supervisors. A program
 * may have several hosts, which share nothing. A minimal program:
 *
 *     dz_host_options options;
 *     dz_host_options_init(&options);
 *     dz_host *host;
 *     if (dz_host_new(&host, &options) == 0 && dz_host_run_script(host, "main.lua", 0, NULL) == 0)
 *         code = dz_host_run(host);
 *     dz_host_free(host);
 *
 * Results   A function that returns int returns 0 (or a documented count) on success, and a negative dz_error
 *           on failure. On failure, output parameters are set to NULL or to no process.
 * Arguments Passing NULL for a required object or string fails with bad_argument. A function that cannot
 *           return an error returns false, 0 or no process instead. A NULL builder or dz_answer fails with
 *           out_of_memory, because that is how it came to be NULL.
 * Threads   Any thread may call the dz_host_* functions, unless a comment says otherwise. Only one thread at
 *           a time may use a dz_reader or dz_builder. A dz_context is valid only in the callback that
 *           received it, and only on that thread.
 * Callbacks run on the host's threads. The dz_done and dz_down callbacks of a host run one at a time, and so
 *           do the dz_event callbacks of a subscription; other callbacks may run in parallel. A callback must
 *           not block. Functions that are documented to wait fail there with cannot_wait; all others may be
 *           called. An event handler that blocks anyway delays only its own events, and a warning is logged.
 * Values    are read with a dz_reader and written with a dz_builder. They are the values of Lua messages:
 *           nil, booleans, numbers, byte strings, process ids, and arrays and maps of these.
 * Times     are in milliseconds. DZ_FOREVER means no limit. */
#ifndef DOZOR_H
#define DOZOR_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif

#if defined(__GNUC__)
#define DZ_API __attribute__((visibility("default")))
#else
#define DZ_API
#endif

#define DZ_VERSION "0.1.0"
#define DZ_FOREVER UINT64_MAX

/* Returns the version of the library in use, such as "0.1.0", as a static string. Thread-safe. */
DZ_API const char *dz_version(void);

/* Error codes, as returned by functions and passed to dz_done. Each name is the `code` of a Lua error in
 * upper case. The meaning of a number never changes. */
typedef enum dz_error {
    DZ_ERROR_NONE = 0,
    DZ_ERROR_BAD_ARGUMENT = -2,                /* an argument is invalid */
    DZ_ERROR_BAD_MESSAGE = -3,                 /* the value cannot be sent */
    DZ_ERROR_NOPROC = -4,                      /* no such process */
    DZ_ERROR_NOCONNECTION = -5,                /* the node is not connected */
    DZ_ERROR_TIMEOUT = -6,                     /* timed out */
    DZ_ERROR_OVERLOADED = -7,                  /* the mailbox or the link is full */
    DZ_ERROR_CALL_FAILED = -8,                 /* the process ended before it replied */
    DZ_ERROR_UNHANDLED_CALL = -9,              /* the behaviour did not handle the call */
    DZ_ERROR_CANNOT_WAIT = -10,                /* cannot wait here */
    DZ_ERROR_INIT_FAILED = -11,                /* init failed */
    DZ_ERROR_NAME_TAKEN = -12,                 /* the name is in use */
    DZ_ERROR_INVALID_NODE_ID = -13,            /* not a valid node id */
    DZ_ERROR_INVALID_CONFIG = -14,             /* invalid configuration */
    DZ_ERROR_ADDRESS_IN_USE = -15,             /* the network address is in use */
    DZ_ERROR_ALREADY_STARTED = -16,            /* already started */
    DZ_ERROR_DUPLICATE_CHILD = -17,            /* a child with this id already exists */
    DZ_ERROR_CHILD_NOT_FOUND = -18,            /* no child with this id */
    DZ_ERROR_BEHAVIOR_NOT_FOUND = -19,         /* no such behaviour */
    DZ_ERROR_NO_AVAILABLE_NODE = -20,          /* no node can run the child */
    DZ_ERROR_MAX_RESTARTS_EXCEEDED = -21,      /* too many restarts */
    DZ_ERROR_INVALID_SIMPLE_ONE_FOR_ONE = -22, /* not valid with simple_one_for_one */
    DZ_ERROR_MISSING_CHILD_TEMPLATE = -23,     /* simple_one_for_one needs a child_template */
    DZ_ERROR_INVALID_SPEC = -24,               /* invalid specification */
    DZ_ERROR_SUPERVISOR_NOT_FOUND = -25,       /* no such supervisor */
    DZ_ERROR_CHILD_START_FAILED = -26,         /* the child did not start */
    DZ_ERROR_TOO_LARGE = -27,                  /* larger than the limit */
    DZ_ERROR_TOO_DEEP = -28,                   /* nested deeper than the limit */
    DZ_ERROR_BAD_FORMAT = -29,                 /* malformed data */
    DZ_ERROR_CLOSED = -30,                     /* closed, or the host is not running */
    DZ_ERROR_EXISTS = -31,                     /* already exists */
    DZ_ERROR_UNAUTHENTICATED = -32,            /* the peer does not know the cluster secret */
    DZ_ERROR_VERSION_MISMATCH = -33,           /* the peer or plug-in uses a different version */
    DZ_ERROR_IO = -34,                         /* an I/O operation failed */
    DZ_ERROR_SCRIPT_ERROR = -35,               /* the script raised an error */
    DZ_ERROR_SHUTDOWN = -36,                   /* shutting down */
    DZ_ERROR_SUPERSEDED = -37,                 /* a newer copy of the child exists */
    DZ_ERROR_NOT_IN_SIMULATION = -38,          /* not available under the simulator */
    DZ_ERROR_OUT_OF_MEMORY = -39,              /* out of memory */
} dz_error;

/* Return the name of a result (such as "noproc"; "ok" for 0; "unknown" for any other number) and its
 * description, as static strings. Thread-safe. */
DZ_API const char *dz_error_name(int err);
DZ_API const char *dz_error_text(int err);

/* ---------------------------------------------------------------------------------------------- hosts --- */

typedef struct dz_host dz_host;

/* The options of a host. Call dz_host_options_init, then change the fields you need. dz_host_new copies
 * everything. Names, defaults and limits are those of `dozor run` and of `host` in a cluster config. */
typedef struct dz_host_options {
    size_t size;      /* sizeof(dz_host_options), set by dz_host_options_init */
    unsigned workers; /* threads that run processes, at most 254. Default 0: one per core */
    /* A longer turn ends its process with the reason "runaway". At most a day; 0: no limit. Default 10000. */
    uint64_t max_turn_ms;
    /* The soft limit of each worker's Lua memory, at most 1048576. Default 0: no limit. */
    uint64_t worker_memory_mb;
    unsigned spin_us;       /* how long an idle thread spins before it sleeps, at most a second. Default 20 */
    const char *log_level;  /* "debug", "info", "warn", "error" or "off". Default (also for NULL) "info" */
    const char *log_format; /* "text" or "json". Default (also for NULL) "text" */
    int log_fd;             /* receives the log, and must stay open until the host is freed. Default 2 */
    const char *const *behaviors; /* directories that are searched for behaviours first, or NULL */
    size_t behavior_count;
    /* If not NULL, receives the log lines instead of log_fd. `line` is formatted according to log_format,
     * is zero-terminated, has no line break, and is valid until the function returns. The function is called
     * on the thread that logs, possibly on several at once, until dz_host_free returns. It must not block. */
    void (*log)(void *log_ctx, const char *level, const char *line);
    void *log_ctx;
    /* Where durable behaviours save their state: a directory, "postgresql://..." or "memory". Default (also
     * for NULL): the directory dozor-state beside the script, which is created on first use. */
    const char *store;
    int store_flush; /* nonzero: a commit waits for the disk. Default 0: the disk is synced within a second */
    /* The path of the program `dozor`, which a host with a store starts as its agent. Default (also for
     * NULL): it is searched on the PATH. */
    const char *agent;
    /* The addresses, such as "127.0.0.1:9464", that serve /metrics, /healthz and /readyz, and the dashboard.
     * Port 0 picks a free port, which is logged. Default (also for NULL): not served.
     * With a dashboard, dz_host_new takes its key from the environment variable DOZOR_DASHBOARD_KEY and
     * removes that variable, so no other thread may use the environment during the call. */
    const char *metrics;
    const char *dashboard;
    /* The time limit of a graceful shutdown, from 1 ms to a day. A step that exceeds its share of the time is
     * logged and abandoned. Default 25000. */
    uint64_t shutdown_timeout_ms;
    /* The store's tables are <prefix>_record, <prefix>_lease and so on, so that applications can share a
     * database. Up to 40 of a-z, 0-9 and _, starting with a letter. Default (also for NULL) "dozor". */
    const char *store_prefix;
} dz_host_options;

/* Sets the fields in the first `size` bytes to their defaults, and writes nothing after them. This is for
 * bindings from other languages; C and C++ programs call dz_host_options_init. */
DZ_API void dz_host_options_init_sized(dz_host_options *options, size_t size);

/* Sets every field to its default. New fields are always added at the end of the struct, so a program keeps
 * working with a newer library: the fields that its dozor.h lacks have their defaults. */
static inline void dz_host_options_init(dz_host_options *options)
{
    dz_host_options_init_sized(options, sizeof *options);
}

/* Validates options as dz_host_new does. Returns 0, bad_argument (`size` is not set, or comes from a dozor.h
 * that is newer than the library) or invalid_config. Writes a message that names the field and its valid
 * values to `why` ("" on success), truncated to `size` bytes. `why` may be NULL if `size` is 0. */
DZ_API int dz_host_options_check(const dz_host_options *options, char *why, size_t size);

/* Creates a host without starting any thread. `options` may be NULL for the defaults. The caller frees *out
 * with dz_host_free. Errors: bad_argument, invalid_config (dz_host_options_check explains it),
 * out_of_memory. */
DZ_API int dz_host_new(dz_host **out, const dz_host_options *options);

/* Starts the host's threads, and returns when they are running. A host can be started only once. Errors:
 * already_started, out_of_memory, io. */
DZ_API int dz_host_start(dz_host *host);

/* Runs a Lua file as the process `main`, with the argc strings as its `...` and `arg`. Does not wait for the
 * script. It may be called while the host runs, or before the start, in which case the script runs first and
 * `require` searches the script's directory first. Behaviours are searched in the directory `behaviors`
 * beside the script, after the directories of the options.
 *
 * If the script raises an error, the host stops with exit code 1, and the message and traceback are logged at
 * any log level. After the script has returned, the host stops as soon as it has no cluster, no supervisor
 * and no visible process.
 *
 * Errors: already_started (the host already has a script), closed (the host has stopped), bad_argument,
 * out_of_memory. */
DZ_API int dz_host_run_script(dz_host *host, const char *path, int argc, const char *const *argv);

/* Like dz_host_run_script, for `len` bytes of Lua code, which are copied. `name` appears in messages and
 * tracebacks, and is arg[0]. It can also fail with too_large (more than 16 MiB). */
DZ_API int dz_host_run_code(dz_host *host, const char *name, const char *code, size_t len, int argc,
                            const char *const *argv);

/* Begins a graceful shutdown: the host runs its shutdown hooks, moves the children of shared supervisors to
 * other nodes, stops the other supervisors in reverse start order, leaves the cluster and ends its threads.
 * Returns at once; use dz_host_wait to wait for the end. The exit code of the first call is used. Does
 * nothing before the host has started. */
DZ_API void dz_host_stop(dz_host *host, int exit_code);

/* Waits until the host has stopped (by dz_host_stop, dozor.shutdown or the end of its script) and its threads
 * have ended, and returns the exit code. Several threads may wait at once. Returns 0 at once if the host was
 * never started, and cannot_wait on the host's own threads. */
DZ_API int dz_host_wait(dz_host *host);

/* Calls dz_host_start unless the host is running, and then dz_host_wait. Returns the exit code, or 70 if the
 * start failed. */
DZ_API int dz_host_run(dz_host *host);

/* Stops the host if it is running, waits for that, and frees it with its open subscriptions. `host` may be
 * NULL. No other call on this host may be in progress or follow. On the host's own threads it only logs an
 * error. */
DZ_API void dz_host_free(dz_host *host);

/* Opens the control socket, so that `dozor status` and the other commands can reach this host. The same user
 * and root may connect, and can then run any Lua code in the program. The socket is named after the node id
 * if the host has already joined a cluster, and otherwise after the OS process id. It has a thread of its
 * own, and is removed by dz_host_wait or dz_host_free. Errors: closed (the host is not running),
 * already_started, exists (another running host has that name), io (the socket cannot be created; the cause
 * is logged at level debug), out_of_memory. */
DZ_API int dz_host_open_control(dz_host *host);

/* Returns the node id, "name@host:port", which is "local@127.0.0.1:0" outside a cluster. The string is valid
 * until the host is freed. */
DZ_API const char *dz_host_node(const dz_host *host);

/* Returns the number of live processes, not counting dozor's hidden ones. */
DZ_API size_t dz_host_process_count(const dz_host *host);

/* Like `dz_host_stop(host, 0)`, but async-signal-safe: call it from your own signal handler. A second call
 * ends the whole program at once with exit code 130. If the host has not started yet, it stops as soon as it
 * does. */
DZ_API void dz_host_interrupt(dz_host *host);

/* --------------------------------------------------------------------------------------------- values --- */

/* A process id. Compare two with dz_process_equal. It is valid only in the host that returned it, and other
 * hosts reject it with bad_argument; pass it between hosts in a message or as a string. A value of all zeros
 * means no process. */
typedef struct dz_process {
    uint32_t opaque[4];
} dz_process;

#define DZ_NO_PROCESS_INIT                                                                                   \
    {                                                                                                        \
        {                                                                                                    \
            0, 0, 0, 0                                                                                       \
        }                                                                                                    \
    }

static inline bool dz_process_equal(dz_process a, dz_process b)
{
    return a.opaque[0] == b.opaque[0] && a.opaque[1] == b.opaque[1] && a.opaque[2] == b.opaque[2] &&
           a.opaque[3] == b.opaque[3];
}

static inline bool dz_process_is_none(dz_process p)
{
    return p.opaque[1] == 0;
}

/* Writes the string form, "<name@host:port/...>", zero-terminated and truncated to `size` bytes; 400 bytes
 * are always enough. Returns the untruncated length, or 0 for no process or a process id of another host. */
DZ_API size_t dz_host_process_text(dz_host *host, dz_process process, char *out, size_t size);

/* Parses the `len` bytes of a process id's string form. Errors: bad_format, noconnection (this host has never
 * been connected to the process's host). */
DZ_API int dz_host_process_parse(dz_host *host, const char *text, size_t len, dz_process *out);

typedef enum dz_type {
    DZ_TYPE_NONE = 0, /* the end of the data, or malformed data */
    DZ_TYPE_NIL,
    DZ_TYPE_BOOL,
    DZ_TYPE_NUMBER, /* includes integers, which dz_reader_int reads */
    DZ_TYPE_STRING,
    DZ_TYPE_ARRAY,
    DZ_TYPE_MAP,
    DZ_TYPE_PROCESS,
    DZ_TYPE_REF,
    DZ_TYPE_OTHER,
} dz_type;

/* A cursor over values. It owns nothing and may be copied by assignment. A reader and the strings it returns
 * point into the original data, so they are valid until the callback that received the reader returns, or
 * until the builder that it reads changes.
 *
 * Each typed read returns true and advances if the next value has that type. Otherwise it returns false and
 * does not advance; an output number or boolean is then left unchanged, so it can hold a default. Output
 * parameters may be NULL if only the type matters. */
typedef struct dz_reader {
    const uint8_t *at;
    const uint8_t *end;
    const dz_host *host; /* resolves process ids; NULL in the reader of a builder */
} dz_reader;

/* Returns the type of the next value, or DZ_TYPE_NONE at the end. */
DZ_API dz_type dz_reader_type(const dz_reader *reader);
DZ_API bool dz_reader_nil(dz_reader *reader);
DZ_API bool dz_reader_bool(dz_reader *reader, bool *out);
/* Reads an integer that fits in int64_t, including LuaJIT's boxed 64-bit integers. */
DZ_API bool dz_reader_int(dz_reader *reader, int64_t *out);
DZ_API bool dz_reader_number(dz_reader *reader, double *out);
/* Reads a string, which is not zero-terminated. It also reads the string form of a process id or ref, because
 * these are strings in Lua and user input may look like one. Check the type first to tell them apart. */
DZ_API bool dz_reader_string(dz_reader *reader, const char **out, size_t *len);
/* Reads the string form of a process id or ref. */
DZ_API bool dz_reader_id_text(dz_reader *reader, const char **out, size_t *len);
/* Reads a process id. This works only with a reader that came from a host, and only if that host has been
 * connected to the process's host. Otherwise use dz_reader_id_text. */
DZ_API bool dz_reader_process(dz_reader *reader, dz_process *out);
/* Enters an array, whose `count` elements are read next. An empty Lua table is an array with 0 elements. */
DZ_API bool dz_reader_array(dz_reader *reader, uint32_t *count);
/* Enters a map, whose `count` pairs of key and value are read next, in no particular order. */
DZ_API bool dz_reader_map(dz_reader *reader, uint32_t *count);
/* Skips one whole value. Returns false at the end. */
DZ_API bool dz_reader_skip(dz_reader *reader);
/* Returns true if the next value is a map with this string key, and points *value at the key's value.
 * `reader` does not advance. */
DZ_API bool dz_reader_find(const dz_reader *reader, const char *key, dz_reader *value);
/* Returns true if the next value equals this string. `reader` does not advance. */
DZ_API bool dz_reader_is(const dz_reader *reader, const char *text);
/* Formats the next value in Lua syntax, for logs, truncated to `size` bytes. Returns the length written. */
DZ_API size_t dz_reader_print(const dz_reader *reader, char *out, size_t size);

/* Writes one value, piece by piece. An array is its count followed by that many values, and a map is its
 * count followed by that many pairs of key and value. A builder remembers its first error, so check once with
 * dz_builder_error, or let the function that takes the builder report it. */
typedef struct dz_builder dz_builder;

/* Returns a new builder, which the caller frees with dz_builder_delete, or NULL when out of memory. The other
 * functions treat NULL as a builder with the error out_of_memory, so the result needs no check. The exception
 * is an optional builder, where NULL means that it was omitted. */
DZ_API dz_builder *dz_builder_new(void);
DZ_API void dz_builder_delete(dz_builder *builder); /* accepts NULL */
/* Empties the builder and resets its error. The memory is kept for reuse. */
DZ_API void dz_builder_clear(dz_builder *builder);
/* Returns 0 or the first error: out_of_memory, too_large (16 MiB), too_deep (64 levels), bad_format (the
 * builder does not contain exactly one value, or a map key is nil or NaN), bad_argument (a process id of
 * another host). */
DZ_API int dz_builder_error(const dz_builder *builder);
DZ_API void dz_builder_nil(dz_builder *builder);
DZ_API void dz_builder_bool(dz_builder *builder, bool value);
DZ_API void dz_builder_int(dz_builder *builder, int64_t value);
DZ_API void dz_builder_number(dz_builder *builder, double value);
/* Writes a zero-terminated string, or nil if `text` is NULL. */
DZ_API void dz_builder_string(dz_builder *builder, const char *text);
DZ_API void dz_builder_bytes(dz_builder *builder, const void *data, size_t len);
/* Writes a process id, or nil for no process. */
DZ_API void dz_builder_process(dz_builder *builder, const dz_host *host, dz_process process);
DZ_API void dz_builder_array(dz_builder *builder, uint32_t count);
DZ_API void dz_builder_map(dz_builder *builder, uint32_t count);
/* Copies the reader's next value, with everything nested in it. */
DZ_API void dz_builder_copy(dz_builder *builder, const dz_reader *value);
/* Evaluates Lua code and writes its value. The code is an expression, such as
 * "{ children = { { id = 'c', behavior = 'counter' } } }", or a chunk that returns one. It runs in a separate
 * Lua state without a host, and its value must not contain functions. Errors, which the builder remembers:
 * script_error, bad_message, out_of_memory. If `why` is not NULL, *why is set to NULL on success, and on
 * failure to a message that the caller frees with free(). */
DZ_API int dz_builder_lua(dz_builder *builder, const char *code, char **why);
/* Returns a reader of the builder's contents, valid until the builder changes. */
DZ_API dz_reader dz_builder_read(const dz_builder *builder);

/* ------------------------------------------------------------------------------------------- requests --- */

/* Receives the reply to a request. It is called exactly once for each request whose function returned 0, with
 * the error `closed` if the host stops first. If `err` is 0, `value` is the reply. Otherwise `value` is the
 * error as Lua would see it: a map with `code` and `message`.
 *
 * Every function that takes a dz_done returns at once. `done` may be NULL, which discards the reply. Each of
 * these functions can return bad_argument, out_of_memory, closed (the host is not running) or the builder's
 * error. "Errors" in its comment are further return values; "the request fails with" lists values of
 * `err`. */
typedef void (*dz_done)(void *ctx, int err, const dz_reader *value);

/* Lets one of your threads wait for a reply. Pass dz_answer_done as the callback and the dz_answer as its
 * ctx:
 *
 *     dz_answer *answer = dz_answer_new();
 *     dz_host_call(host, dz_host_whereis(host, "counter"), message, 5000, dz_answer_done, answer);
 *     int err = dz_answer_wait(answer, &value);
 *     dz_answer_delete(answer);
 *
 * If the request cannot be sent, dz_answer_wait returns that error, so only its result needs to be
 * checked. */
typedef struct dz_answer dz_answer;
/* Returns NULL when out of memory. Requests and waits with a NULL answer fail with out_of_memory. */
DZ_API dz_answer *dz_answer_new(void);
DZ_API void dz_answer_done(void *answer, int err, const dz_reader *value);
/* Waits for the reply and returns its `err`. If `value` is not NULL, *value reads the reply until the next
 * request or dz_answer_delete. If no request was made, it waits forever. On the threads of the host that got
 * the request it returns cannot_wait. */
DZ_API int dz_answer_wait(dz_answer *answer, dz_reader *value);
/* Like dz_answer_wait, but returns timeout after timeout_ms. The request is not cancelled. You may wait
 * again, delete the answer, or use it for another request, in which case a late reply is discarded. */
DZ_API int dz_answer_wait_for(dz_answer *answer, uint64_t timeout_ms, dz_reader *value);
/* Frees the answer, which may be NULL. No thread may be waiting for it. */
DZ_API void dz_answer_delete(dz_answer *answer);

/* The options of dz_host_spawn. Zero the struct, then set the fields you need. */
typedef struct dz_spawn_options {
    const char *name;   /* a local name to register, or NULL */
    const char *global; /* a cluster-wide name to register, or NULL */
    const char *node;   /* a node id, or NULL for this node */
    /* The time limit of init; a process that exceeds it is stopped. 0: 5000, or 10000 on another node. */
    uint64_t timeout_ms;
    uint32_t max_messages; /* the mailbox limit in messages; 0: the default */
    uint64_t max_bytes;    /* the mailbox limit in bytes; 0: the default */
    bool own_worker;       /* run on a dedicated worker, for code that blocks */
} dz_spawn_options;

/* Starts a process by the name of a Lua or C behaviour, or a supervisor by the name of a spec. `args` is an
 * array that is passed to init, or NULL. `options` may be NULL. The reply is the process id, sent when init
 * has returned. The request fails with behavior_not_found, init_failed, name_taken, timeout or noconnection.
 * Errors: invalid_node_id. */
DZ_API int dz_host_spawn(dz_host *host, const char *behavior, const dz_builder *args,
                         const dz_spawn_options *options, dz_done done, void *ctx);

/* Send a message without waiting: a send goes to handle_info, and a cast to handle_cast. Sending to a process
 * that has ended is not an error. Errors: overloaded (the mailbox or the link to the node is full, and
 * nothing was sent), noconnection, bad_argument (`to` belongs to another host), closed, the builder's
 * error. */
DZ_API int dz_host_send(dz_host *host, dz_process to, const dz_builder *message);
DZ_API int dz_host_cast(dz_host *host, dz_process to, const dz_builder *message);

/* Calls a process. The request fails with timeout, noproc, noconnection, overloaded, call_failed or
 * unhandled_call. A reply that arrives after the timeout is discarded. Errors: noproc (`to` is no process, as
 * when its name was not registered), overloaded, bad_argument (`to` belongs to another host). */
DZ_API int dz_host_call(dz_host *host, dz_process to, const dz_builder *message, uint64_t timeout_ms,
                        dz_done done, void *ctx);

/* Stops a process gracefully: it handles the messages that were sent earlier, and then runs its terminate. A
 * supervisor first stops its children in reverse order. `reason` may be NULL for "normal". The reply is nil,
 * sent when the process has ended. After half of timeout_ms, a handler that is still waiting is aborted.
 * After timeout_ms the process is killed, and the request fails with timeout.
 *
 * With a handle of dz_host_supervisor this is supervisor.stop: a shared supervisor stops on all nodes, and
 * nothing is killed after the timeout. Errors: as dz_host_call. */
DZ_API int dz_host_end(dz_host *host, dz_process process, const dz_builder *reason, uint64_t timeout_ms,
                       dz_done done, void *ctx);

/* Returns the process with this local name, or else with this cluster-wide name, or else no process. Does not
 * wait. */
DZ_API dz_process dz_host_whereis(dz_host *host, const char *name);

/* Called once when a monitored process ends, unless the monitor was removed first. `reason` is the exit
 * reason: "noproc" if the process had already ended, and "noconnection" if its node was lost. */
typedef void (*dz_down)(void *ctx, dz_process process, const dz_reader *reason);

/* Monitors a process. If `monitor` is not NULL, *monitor is set to a nonzero id for dz_host_demonitor.
 * Errors: as dz_host_call. */
DZ_API int dz_host_monitor(dz_host *host, dz_process process, dz_down down, void *ctx, uint64_t *monitor);
/* Removes a monitor. Returns true if `down` has not run and never will, and false if it has run, is running,
 * or the id is unknown. */
DZ_API bool dz_host_demonitor(dz_host *host, uint64_t monitor);

/* ------------------------------------------------------------------------------------------ addresses --- */

/* An address names a direct child of a named supervisor, wherever that child runs and whether or not it is
 * running now. It is the same string as that of dozor.address in Lua, so it can be sent and saved. A message
 * to an address starts or wakes the child if necessary, and waits on this node while the child moves.
 *
 * The sends and casts of one thread or process arrive at an address in order, and a call does not overtake
 * them. As between Lua processes, a call that has not been answered yet may be overtaken by later messages.
 * There is no order between messages to an address and messages to a process id. */
#define DZ_ADDRESS_MAX 1536 /* enough for any address, with its zero byte */

/* Writes the address of a supervisor's child as a zero-terminated string. `supervisor` and `id` have 1 to 255
 * bytes. Errors: bad_argument, too_large (the address does not fit in `size` bytes). Thread-safe. */
DZ_API int dz_address(char *out, size_t size, const char *supervisor, const char *id);

/* Like dz_host_send and dz_host_cast, to an address. A message that cannot be delivered is dropped with a
 * warning in the log, and one that is in transit when a node is lost may be lost. Errors: bad_argument (not
 * an address), overloaded (too many messages are waiting to be routed), closed, the builder's error. */
DZ_API int dz_host_send_address(dz_host *host, const char *address, const dz_builder *message);
DZ_API int dz_host_cast_address(dz_host *host, const char *address, const dz_builder *message);

/* The options of a call to an address, as those of dozor.call. They are copied. Example:
 *
 *     dz_call_options options = {.size = sizeof options, .id = "order-17"}; */
typedef struct dz_call_options {
    size_t size; /* sizeof(dz_call_options) */
    /* A request id of 1 to 255 bytes, or NULL. It implies `retry`. For 24 hours, the child answers a repeated
     * id with the saved reply instead of handling the call again. A child that is not durable rejects ids
     * with bad_argument. */
    const char *id;
    /* The call is safe to repeat: if the child's node is lost before the reply, it is sent once more, within
     * the same timeout. A call whose handler failed is never sent again. */
    bool retry;
} dz_call_options;

/* Calls an address, as dozor.call does. `options` may be NULL. The timeout includes the time that the child
 * needs to start or move, so it should outlast a failover; Lua's default is 15000. The call is never sent
 * after its timeout. The request fails with timeout, child_not_found, child_start_failed, noproc (the child
 * is stopped), call_failed, unhandled_call, overloaded or bad_argument. Errors: as dz_host_cast_address. */
DZ_API int dz_host_call_address(dz_host *host, const char *address, const dz_builder *message,
                                uint64_t timeout_ms, const dz_call_options *options, dz_done done, void *ctx);

/* ---------------------------------------------------------------------------------------- supervisors --- */

/* Starts a supervisor. `spec` is the map that dozor.supervisor.start takes (children, strategy, ...). The
 * reply is its process id, sent when its children are running. The request fails with invalid_spec,
 * child_start_failed or another error of supervisor.start. Stop the supervisor with dz_host_end. */
DZ_API int dz_host_start_supervisor(dz_host *host, const dz_builder *spec, dz_done done, void *ctx);

/* Shares a supervisor among all nodes that ensure its name, as dozor.supervisor.ensure does. `spec` is a map
 * with a `name`, or the name of a spec file. A second call changes nothing. The reply is the name, sent when
 * each static child is running on some node or has failed once, or after 10 s. The request fails with
 * invalid_spec or name_taken. */
DZ_API int dz_host_ensure_supervisor(dz_host *host, const dz_builder *spec, dz_done done, void *ctx);

/* Returns a handle that stands for a supervisor's name, for the functions below and for dz_host_end. It works
 * for any named supervisor, and is the only way to refer to a shared one, which is not a single process. The
 * name is looked up at each request. The handle is not a process id, so other functions reject it with
 * bad_argument. The host keeps each distinct name until it is freed. Returns no process if the name is
 * invalid or memory runs out. Does not wait. */
DZ_API dz_process dz_host_supervisor(dz_host *host, const char *name);

/* The following requests go to a supervisor on any node, given by its process id or by dz_host_supervisor.
 * They fail with supervisor_not_found if there is no such supervisor. They have no timeout of their own; the
 * start and shutdown timeouts of the children limit the wait.
 *
 * Starts another child, after all others. `child` is a child spec (a map), or under simple_one_for_one the
 * array of args to append to the template's. The reply is two values: the process id, and then the child's
 * id. The request fails with duplicate_child, child_start_failed or another error of
 * supervisor.start_child. */
DZ_API int dz_host_start_child(dz_host *host, dz_process supervisor, const dz_builder *child, dz_done done,
                               void *ctx);
/* Stops a child, wherever it runs, and removes it from the supervisor. Its saved state is kept. The reply is
 * nil. The request fails with child_not_found. */
DZ_API int dz_host_terminate_child(dz_host *host, dz_process supervisor, const char *id, dz_done done,
                                   void *ctx);
/* Stops a child if it is running, and starts it again. This does not count towards the restart intensity. The
 * reply is the new process id. The request fails with child_not_found or child_start_failed. */
DZ_API int dz_host_restart_child(dz_host *host, dz_process supervisor, const char *id, dz_done done,
                                 void *ctx);
/* The reply is an array with a record for each child: a map with id, pid, node_id, status, restart_count,
 * started_at, spec and epoch. The records are in start order. A shared supervisor sorts them by id, and does
 * not list sleeping children. */
DZ_API int dz_host_children(dz_host *host, dz_process supervisor, dz_done done, void *ctx);
/* The reply is the record of one child, or nil. */
DZ_API int dz_host_child(dz_host *host, dz_process supervisor, const char *id, dz_done done, void *ctx);
/* The reply is a map with the supervisor's statistics: id, strategy, child_count, children_by_node,
 * total_restarts, node_failure_restarts, started_at (ms since 1970) and uptime_ms. */
DZ_API int dz_host_stats(dz_host *host, dz_process supervisor, dz_done done, void *ctx);

/* ------------------------------------------------------------------------------------ cluster, events --- */

/* Joins a cluster. `config` is the map that dozor.cluster.start takes (node_name, host, port, seeds, secret,
 * ...). The reply is the node id, sent after the first exchange with every seed that responds. The request
 * fails with invalid_config, invalid_node_id, address_in_use or already_started. */
DZ_API int dz_host_cluster_start(dz_host *host, const dz_builder *config, dz_done done, void *ctx);
/* Leaves the cluster. The reply is nil. */
DZ_API int dz_host_cluster_stop(dz_host *host, dz_done done, void *ctx);
/* The reply is an array of node records, with this node first. */
DZ_API int dz_host_cluster_nodes(dz_host *host, dz_done done, void *ctx);

/* Called once for each event, in the order of `seq`. The event is a map with `type`, `timestamp`, `seq` and
 * the fields of its type. The reader is valid until the handler returns. */
typedef void (*dz_event)(void *ctx, const dz_reader *event);

typedef struct dz_subscription dz_subscription;

/* Calls `handler` for the events of this node, or of all nodes if `cluster` is true. `types` lists up to 64
 * event types to receive; a `count` of 0 means all. The subscription is freed by dz_host_unsubscribe or with
 * the host. Errors: bad_argument (also for an unknown type), out_of_memory, closed. */
DZ_API int dz_host_subscribe(dz_host *host, const char *const *types, size_t count, bool cluster,
                             dz_event handler, void *ctx, dz_subscription **out);
/* Ends and frees a subscription, which may be NULL. The handler is not called after this returns. It waits if
 * the handler is running on another thread, and the handler itself may call it. After dz_host_wait, the
 * handler first receives the remaining events. */
DZ_API void dz_host_unsubscribe(dz_host *host, dz_subscription *subscription);

/* Chooses the node for a child. `nodes` is an array of maps with id, name, host, port, status, process_count,
 * uptime_ms, last_heartbeat_at, incarnation and attributes; the local node is first. Write the chosen node's
 * id, zero-terminated, to the `size` bytes at `out`, and return 0. Any other result means no_available_node.
 *
 * All C selectors of a host share one thread. A selector that takes more than a second counts as failed, and
 * delays the others until it returns. After max_turn_ms its thread is abandoned and replaced, as for a C
 * behaviour. */
typedef int (*dz_selector)(void *ctx, const dz_reader *nodes, const char *child_id, char *out, size_t size);

/* Registers a selector for specs with node_selector = { selector = NAME }. Call it at any time before the
 * first use. `ctx` is passed to the selector. Repeating a registration is not an error. Errors: exists
 * (another selector has the name), too_large (the host has 64 selectors), bad_argument, out_of_memory. */
DZ_API int dz_host_register_selector(dz_host *host, const char *name, dz_selector selector, void *ctx);

/* --------------------------------------------------------------------------------------- C behaviours --- */

/* The process that a callback runs for. It is valid only inside that callback. */
typedef struct dz_context dz_context;

/* Identifies the caller, for a reply that is sent later. It may be stored and copied, and can be used once,
 * in any callback of any process of this host. */
typedef struct dz_from {
    uint32_t opaque[4];
    uint64_t number;
} dz_from;

/* The results of a `call` callback other than 0 (the reply was built) and errors. */
#define DZ_NO_REPLY  1 /* the reply will be sent later, with dz_context_reply */
#define DZ_UNHANDLED 2 /* the caller gets unhandled_call, and the process keeps running */

/* A behaviour written in C. All callbacks but `init` may be NULL. They run on the process's worker, one at a
 * time for each process; callbacks of different processes may run in parallel.
 *
 * Failure. A callback that returns anything but 0 or the two results above has failed. Its process ends with
 * the reason { code = "error", message = ... }, which a supervisor treats as a crash. The message is the one
 * given to dz_context_fail, or else the description of the result.
 *
 * Blocking. Callbacks must not block. Run blocking work on a thread of your own, and let it notify the
 * process with dz_host_cast. If a callback runs longer than max_turn_ms, or does not return after its process
 * was killed, its worker is abandoned: all processes on it end with worker_stuck, and supervised ones restart
 * on a new worker. The callback itself cannot be stopped. It keeps running, in parallel with the restarted
 * process, until it returns or calls a dz_context function, which then blocks forever. A long callback should
 * therefore check dz_context_is_lost regularly. The abandoned thread's stack and memory are leaked, its locks
 * stay locked, and neither `terminate` nor `free_state` runs for the C processes of that worker.
 *
 * Durability. A behaviour with `save` and `restore` is durable, like a Lua behaviour with `durable = true`,
 * and needs a named supervisor. Its reply, and the sends, casts, calls and replies of `call`, `cast` and
 * `info`, are held back until the new state is committed. If the callback fails, they are discarded with the
 * change.
 *
 * A process that is durable, or is a unit of a shared supervisor, is an *owner*. It runs only while its
 * node's lease is valid, and has alarms and a fencing token. A unit sleeps after its supervisor's
 * idle_timeout: it ends with the reason "idle", and its next message or alarm starts it again. The values of
 * an owner pass through Lua, as do all messages to addresses, so an empty map arrives as an empty array, and
 * nil in a map or at the end of an array is omitted. */
typedef struct dz_native_behavior {
    size_t size; /* sizeof(dz_native_behavior) */
    /* Creates the process's state in *state; free it in `terminate` or `free_state`. `args` is an array. If
     * this callback fails, the start fails with init_failed. */
    int (*init)(dz_context *context, dz_reader *args, void **state);
    /* Builds the reply and returns 0, or returns DZ_NO_REPLY, DZ_UNHANDLED or an error. */
    int (*call)(dz_context *context, void *state, dz_reader *message, dz_from from, dz_builder *reply);
    int (*cast)(dz_context *context, void *state, dz_reader *message);
    /* Receives sends, timers, and { type = "down" | "exit" | "reply" | "alarm" | "name_conflict", ... }. */
    int (*info)(dz_context *context, void *state, dz_reader *message);
    /* Runs when a started process ends, unless it is killed or its worker is lost. Its changes are not
     * saved. */
    void (*terminate)(dz_context *context, void *state, dz_reader *reason);
    /* Runs last, however the process ends, if `init` has succeeded and the worker is not lost. */
    void (*free_state)(void *state);
    /* Builds the value to save: exactly one value, not nil, of at most 1 MiB. It is called after `init` and
     * after each message, and the store is written only if the value has changed. Build a map: a key that the
     * record does not know yet then keeps the value that `init` gave it. A new process whose values are all
     * false, 0, "", empty or its id has no record until one of them changes. */
    int (*save)(dz_context *context, const void *state, dz_builder *value);
    /* Overwrites the state from `init` with a value that `save` built. It is called before the first message,
     * if the child has a record. */
    int (*restore)(dz_context *context, void *state, dz_reader *value);
    /* The version of the saved value, at most UINT32_MAX; 0 means 1. A process does not run with a record of
     * a newer version (saved_by_newer). */
    uint64_t version;
    /* Converts the value of an older version to the current one, which then goes to `restore`. It may be
     * called more than once. If it is NULL, old values are restored as they are. */
    int (*upgrade)(dz_context *context, dz_reader *saved, uint64_t saved_version, dz_builder *value);
} dz_native_behavior;

/* Registers a behaviour. Specs and spawns, also those of other nodes, then use its name like that of a Lua
 * behaviour. `behavior` is copied. Call it before or after dz_host_start, but before the first use. Repeating
 * a registration is not an error. Errors: exists (another C behaviour has the name), bad_argument (also for a
 * wrong `size` or `version`, and for only one of `save` and `restore`), out_of_memory. */
DZ_API int dz_host_register_behavior(dz_host *host, const char *name, const dz_native_behavior *behavior);

DZ_API dz_host *dz_context_host(dz_context *context);
DZ_API dz_process dz_context_self(dz_context *context);
/* Returns true if this callback took too long and its worker was abandoned. Another process may be doing its
 * work by now, so the callback should return without touching anything. It never blocks, and may be called
 * even after dz_host_free. */
DZ_API bool dz_context_is_lost(dz_context *context);
/* Sets the message of the error that the callback is about to return; up to 255 bytes are copied. Returns
 * `err`, so that you can write `return dz_context_fail(context, -1, "no such file")`. */
DZ_API int dz_context_fail(dz_context *context, int err, const char *message);
/* Ends this process when the callback has returned. `reason` may be NULL for "normal". The callback's reply
 * is still sent, and a durable process commits its change first. */
DZ_API void dz_context_exit(dz_context *context, const dz_builder *reason);
/* Send a message. Sending to a process that has ended is not an error. Errors: overloaded (the mailbox or the
 * link to the node is full, and nothing was sent; use dz_context_send_after to try again later),
 * noconnection, out_of_memory, bad_argument (`to` belongs to another host), the builder's error. A message
 * that is held back until a commit behaves as in Lua instead: it waits for room on a link, and a full mailbox
 * drops it. */
DZ_API int dz_context_send(dz_context *context, dz_process to, const dz_builder *message);
DZ_API int dz_context_cast(dz_context *context, dz_process to, const dz_builder *message);
/* Replies to a call, from any process of the host. If the link to the caller's node is full, the caller gets
 * overloaded. Errors: bad_argument (`from` belongs to another host), out_of_memory, the builder's error. */
DZ_API int dz_context_reply(dz_context *context, dz_from from, const dz_builder *value);
/* Sends a message to this process's `info` after delay_ms. The timer ends with the process, also when that
 * goes to sleep; use an alarm if it must not. */
DZ_API int dz_context_send_after(dz_context *context, uint64_t delay_ms, const dz_builder *message);
/* Like dz_context_send_after. If `timer` is not NULL, *timer is set to a nonzero id for
 * dz_context_cancel_timer. */
DZ_API int dz_context_start_timer(dz_context *context, uint64_t delay_ms, const dz_builder *message,
                                  uint64_t *timer);
/* Returns true if the timer was cancelled, and false if its message was sent and may still be in the
 * mailbox. */
DZ_API bool dz_context_cancel_timer(dz_context *context, uint64_t timer);
/* Calls another process without waiting. `info` later receives exactly one of
 *
 *     { type = "reply", number = N, value = ... }
 *     { type = "reply", number = N, error = { code = ..., message = ... } }
 *
 * The code is timeout, noproc, noconnection, overloaded, call_failed or unhandled_call. If `number` is not
 * NULL, *number is set to N. A unit does not sleep while it awaits a reply. Errors: as dz_host_call. */
DZ_API int dz_context_call(dz_context *context, dz_process to, const dz_builder *message, uint64_t timeout_ms,
                           uint64_t *number);
/* Like dz_host_send_address and dz_host_cast_address. Use these in callbacks, because a durable process holds
 * back only the messages of dz_context functions. */
DZ_API int dz_context_send_address(dz_context *context, const char *address, const dz_builder *message);
DZ_API int dz_context_cast_address(dz_context *context, const char *address, const dz_builder *message);
/* Like dz_host_call_address and dz_host_ensure_supervisor. The reply goes to `info`, as for
 * dz_context_call. */
DZ_API int dz_context_call_address(dz_context *context, const char *address, const dz_builder *message,
                                   uint64_t timeout_ms, const dz_call_options *options, uint64_t *number);
DZ_API int dz_context_ensure_supervisor(dz_context *context, const dz_builder *spec, uint64_t *number);
/* Set an alarm for a delay or for a time in ms since 1970, as dozor.set_alarm does. It replaces any alarm
 * with the same name. The alarm is saved with this turn, survives crashes, moves and sleep, and arrives in
 * `info` as { type = "alarm", name = ... }. It stays set until `info` has handled it without failing. Errors:
 * bad_argument (the process is not an owner or has no `info`, the name does not have 1 to 255 bytes, or the
 * time is 2^50 or more), out_of_memory. */
DZ_API int dz_context_set_alarm(dz_context *context, const char *name, uint64_t delay_ms);
DZ_API int dz_context_set_alarm_at(dz_context *context, const char *name, uint64_t unix_ms);
/* Cancels an alarm. It is not an error if the alarm is not set. Errors: as dz_context_set_alarm. */
DZ_API int dz_context_cancel_alarm(dz_context *context, const char *name);
/* Returns a number that is greater for each later process of the same child. Pass it to other systems, so
 * that they can reject the writes of an earlier process. Returns 0 in a process that is not an owner or has
 * no supervisor. A durable process that is not a unit claims its record after `init`, so it gets its token
 * from `restore` or its first message on. */
DZ_API uint64_t dz_context_fencing_token(dz_context *context);
/* Monitors a process: `info` receives { type = "down", ref = ..., pid = ..., reason = ... } once. Errors:
 * noproc (`other` is no process), bad_argument (it belongs to another host), out_of_memory. */
DZ_API int dz_context_monitor(dz_context *context, dz_process other);
/* Links this process to another: if one ends abnormally, so does the other. A process that traps exits
 * receives { type = "exit", pid = ..., reason = ... } in `info` instead. Errors: as dz_context_monitor. */
DZ_API int dz_context_link(dz_context *context, dz_process other);
DZ_API void dz_context_trap_exit(dz_context *context, bool trap);
/* Writes a line to the host's log. `level` is "debug", "info", "warn" or "error". */
DZ_API void dz_context_log(dz_context *context, const char *level, const char *text);

/* ---------------------------------------------------------------------------------- functions for Lua --- */

/* A C function that Lua code loads with `require`. `args` is the array of its arguments. If it returns 0, the
 * Lua call returns the value built in `result`, if any. Any other result raises an error at the caller's
 * line, and a string built in `result` is then the message. The function runs on the worker of the calling
 * process, possibly on several workers at once. It delays the other processes of that worker, so it should
 * not block. */
typedef int (*dz_function)(void *ctx, dz_reader *args, dz_builder *result);

/* Registers a function. After dz_host_register_function(host, "sensors.read", read, ctx), Lua code can write:
 *
 *     local read = require "sensors.read"
 *     print(read("door", 3))
 *
 * Call it at any time before the first `require` of the name. It takes precedence over files of that name.
 * `ctx` is passed to the function. Repeating a registration is not an error. Errors: exists (the name is
 * registered for something else, is a LuaJIT library such as "bit", is "dozor", or begins with "dozor."),
 * bad_argument, out_of_memory. */
DZ_API int dz_host_register_function(dz_host *host, const char *name, dz_function function, void *ctx);

struct lua_State;
/* Like dz_host_register_function, for a module written with Lua's C API. `open` is its luaopen_* function,
 * and is called once on each worker that requires the module. Compile the module with dozor's copy of the
 * LuaJIT headers: include <dozor/lua.h> and <dozor/lauxlib.h>, or add -I$(pkg-config --variable=luaincludedir
 * dozor) for a source that includes <lua.h>. These headers bind it to the LuaJIT inside dozor, even in a
 * program that has another Lua. */
DZ_API int dz_host_register_module(dz_host *host, const char *name, int (*open)(struct lua_State *L));

/* ------------------------------------------------------------------------------------------- plug-ins --- */

/* The entry point that a plug-in (a shared library) defines to register its behaviours, selectors and
 * functions. It returns 0, or an error that makes the load fail. It is called each time the plug-in is loaded
 * by `dozor run --plugin`, dozor.load_native or dz_host_load_plugin. The loading program provides the
 * functions of this header, so a plug-in does not link with the library:
 *
 *     cc -shared -fPIC plugin.c $(pkg-config --cflags dozor) -o plugin.so */
DZ_API int dozor_plugin(dz_host *host);

/* The version of the binary interface that this header describes. Code compiled with the header contains this
 * number. A plug-in with a different number is rejected with version_mismatch instead of crashing the
 * program. */
#define DZ_ABI 1
#if defined(__GNUC__)
extern DZ_API const unsigned dozor_plugin_abi __attribute__((weak));
const unsigned dozor_plugin_abi = DZ_ABI;
#endif

typedef int (*dz_plugin)(dz_host *host);
#define DZ_PLUGIN_ENTRY "dozor_plugin"

/* Loads a plug-in and calls its dozor_plugin. The library stays loaded until the program ends. If `why` is
 * not NULL, *why is set to NULL on success, and on failure to a message that the caller frees with free().
 * Errors: io (the library cannot be loaded), bad_argument (no path, or no entry point), version_mismatch (it
 * was built for another DZ_ABI), or the error that dozor_plugin returned. */
DZ_API int dz_host_load_plugin(dz_host *host, const char *path, char **why);

#ifdef __cplusplus
}
#endif

#endif
