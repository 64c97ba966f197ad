/* dozor.h - the C API of dozor, a Lua-scriptable supervision host.
 *
 * The header is valid C11 and C++, and needs only the standard headers. Link with
 * `pkg-config --cflags --libs dozor`.
 *
 * A *host* is a set of threads that run *processes*: Lua behaviours, C behaviours and supervisors. A *worker*
 * is a thread that runs behaviours. A *turn* is the handling of one message by one process. A program may
 * have several hosts, which share no state. A minimal program:
 *
 *     dz_host_options options;
 *     dz_host_options_init(&options);
 *     dz_host *host;
 *     if (dz_host_new(&host, &options) == 0 && dz_host_run_script(host, "main.lua", 0, NULL) == 0)
 *         code = dz_host_run(host);
 *     dz_host_free(host);
 *
 * Results   A function that returns int returns 0 (or a documented count) on success, and a negative dz_error
 *           on failure. On failure, output parameters are set to NULL or to the null process id (all zeros).
 * Arguments Passing NULL for a required object or string fails with bad_argument. A function that cannot
 *           return an error returns false, 0 or the null process id instead. Passing a NULL builder or
 *           dz_answer fails with out_of_memory. The constructors of these types return NULL only when memory
 *           runs out.
 * Threads   Any thread may call the dz_host_* functions, unless a comment says otherwise. Only one thread at
 *           a time may use a dz_reader or dz_builder. A dz_context is valid only in the callback that
 *           received it, and only on that callback's thread.
 * Callbacks run on the host's threads. The dz_done and dz_down callbacks of a host run one at a time. The
 *           dz_event callbacks of a subscription also run one at a time. Other callbacks may run in parallel.
 *           A callback must not block. A function that is documented as waiting fails with cannot_wait if
 *           called from a callback. All other functions may be called from a callback. If an event handler
 *           does block, a warning is logged, and only that handler's events are delayed.
 * Values    are read with a dz_reader and written with a dz_builder. The types are the same as in Lua
 *           messages: nil, booleans, numbers, byte strings, process ids, and arrays and maps of these.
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

#define DZ_VERSION "0.2.0"
#define DZ_FOREVER UINT64_MAX

/* Returns the version of the library in use, such as "0.2.0", as a static string. Thread-safe. */
DZ_API const char *dz_version(void);

/* Error codes, as returned by functions and passed to dz_done. Each name is the upper-case form of the `code`
 * field of the corresponding Lua error. The numeric values are stable across releases. */
typedef enum dz_error {
    DZ_ERROR_NONE = 0,
    DZ_ERROR_BAD_ARGUMENT = -2,                /* an argument is invalid */
    DZ_ERROR_BAD_MESSAGE = -3,                 /* the value cannot be sent */
    DZ_ERROR_NOPROC = -4,                      /* no such process */
    DZ_ERROR_NOCONNECTION = -5,                /* the node is not connected */
    DZ_ERROR_TIMEOUT = -6,                     /* timed out */
    DZ_ERROR_OVERLOADED = -7,                  /* the mailbox or the send buffer is full */
    DZ_ERROR_CALL_FAILED = -8,                 /* the process ended before it replied */
    DZ_ERROR_UNHANDLED_CALL = -9,              /* the behaviour did not handle the call */
    DZ_ERROR_CANNOT_WAIT = -10,                /* waiting is not allowed in this context */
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
    DZ_ERROR_CHILD_START_FAILED = -26,         /* the child failed to start */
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

/* dz_error_name returns the name of a result code, such as "noproc". The name is "ok" for 0, and "unknown"
 * for an unrecognised code. dz_error_text returns the code's description. Both return static strings.
 * Thread-safe. */
DZ_API const char *dz_error_name(int err);
DZ_API const char *dz_error_text(int err);

/* ---------------------------------------------------------------------------------------------- hosts --- */

typedef struct dz_host dz_host;

/* The options of a host. Call dz_host_options_init, then change the fields you need. dz_host_new copies the
 * struct and its strings. The options have the same names, defaults and limits as in `dozor run` and in the
 * `host` table of a cluster config. */
typedef struct dz_host_options {
    size_t size;      /* sizeof(dz_host_options), set by dz_host_options_init */
    unsigned workers; /* threads that run processes, at most 254. Default 0: one per core */
    /* The time limit for one turn (handling one message). A process that exceeds the limit is terminated with
     * the reason "runaway". The maximum is one day, and 0 means no limit. Default 10000. */
    uint64_t max_turn_ms;
    /* The soft limit on each worker's Lua memory, at most 1048576. The default, 0, means no limit. */
    uint64_t worker_memory_mb;
    unsigned spin_us;       /* how long an idle thread spins before sleeping, at most 1 s. Default 20 */
    const char *log_level;  /* "debug", "info", "warn", "error" or "off". Default (also for NULL) "info" */
    const char *log_format; /* "text" or "json". Default (also for NULL) "text" */
    int log_fd;             /* the log's descriptor; must stay open until the host is freed. Default 2 */
    const char *const *behaviors; /* directories that are searched for behaviours first, or NULL */
    size_t behavior_count;
    /* If not NULL, log lines are passed to this function instead of being written to log_fd. `line` is a
     * zero-terminated string without a line break, formatted according to log_format. The string is valid
     * until the function returns. The function is called on whichever thread is logging, so several calls may
     * run at once. Calls can occur until dz_host_free returns. The function must not block. */
    void (*log)(void *log_ctx, const char *level, const char *line);
    void *log_ctx;
    /* Where durable behaviours save their state: a directory, "postgresql://..." or "memory". Default (also
     * for NULL): the directory dozor-state next to the script. The directory is created on first use. */
    const char *store;
    /* If nonzero, each commit waits until its data is synced to disk. With the default, 0, the data is synced
     * within a second. */
    int store_flush;
    /* The path of the `dozor` executable, which a host with a store starts as a helper process (the agent).
     * By default (also for NULL), the executable is looked up in PATH. */
    const char *agent;
    /* Addresses to listen on, such as "127.0.0.1:9464". `metrics` serves /metrics, /healthz and /readyz, and
     * `dashboard` serves the dashboard. Port 0 picks a free port, which is logged. Both servers are disabled
     * by default (also for NULL).
     * If the dashboard is enabled, dz_host_new reads the dashboard's key from the environment variable
     * DOZOR_DASHBOARD_KEY and then removes that variable. No other thread may use the environment during that
     * call. */
    const char *metrics;
    const char *dashboard;
    /* The time limit for a graceful shutdown, from 1 ms to one day. A shutdown step that exceeds its share of
     * the time is logged and abandoned. Default 25000. */
    uint64_t shutdown_timeout_ms;
    /* The store's tables are <prefix>_record, <prefix>_lease and so on, so that applications can share a
     * database. The prefix is up to 40 characters (a-z, 0-9 and _), and must start with a letter. Default
     * (also for NULL) "dozor". */
    const char *store_prefix;
} dz_host_options;

/* Sets the fields in the first `size` bytes to their defaults, and writes nothing beyond those bytes. This
 * function is for bindings from other languages; C and C++ programs call dz_host_options_init. */
DZ_API void dz_host_options_init_sized(dz_host_options *options, size_t size);

/* Sets every field to its default. New fields are always added at the end of the struct, so a program keeps
 * working with a newer library. Fields that did not exist when the program was compiled take their default
 * values. */
static inline void dz_host_options_init(dz_host_options *options)
{
    dz_host_options_init_sized(options, sizeof *options);
}

/* Validates options as dz_host_new does. Returns 0, bad_argument (`size` is not set, or comes from a dozor.h
 * that is newer than the library) or invalid_config. On failure, `why` receives a message that names the
 * field and its valid values, truncated to `size` bytes. On success, `why` is set to "". `why` may be NULL if
 * `size` is 0. */
DZ_API int dz_host_options_check(const dz_host_options *options, char *why, size_t size);

/* Creates a host without starting any thread. `options` may be NULL for the defaults. The caller frees *out
 * with dz_host_free. Errors: bad_argument, invalid_config (call dz_host_options_check for details),
 * out_of_memory. */
DZ_API int dz_host_new(dz_host **out, const dz_host_options *options);

/* Starts the host's threads, and returns when they are running. A host can be started only once. Errors:
 * already_started, out_of_memory, io. */
DZ_API int dz_host_start(dz_host *host);

/* Runs a Lua file as the process `main`, and passes the strings in `argv` to the script as `...` and `arg`.
 * Does not wait for the script to finish. This function may be called before or after the host has started.
 * If the host has not started yet, the script is the first code to run, and `require` searches the script's
 * directory first. Behaviours are looked up in the directories given in the host options, and then in the
 * `behaviors` directory next to the script.
 *
 * If the script raises an error, the host stops with exit code 1. The message and traceback are logged
 * regardless of the log level. After the script has returned, the host keeps running as long as it is in a
 * cluster or has any supervisors or processes. Otherwise, the host stops. dozor's internal processes are
 * not counted.
 *
 * Errors: already_started (the host already has a script), closed (the host has stopped), bad_argument,
 * out_of_memory. */
DZ_API int dz_host_run_script(dz_host *host, const char *path, int argc, const char *const *argv);

/* Like dz_host_run_script, but runs `len` bytes of Lua code, which are copied. `name` appears in messages and
 * tracebacks, and is arg[0]. This function can also fail with too_large (more than 16 MiB). */
DZ_API int dz_host_run_code(dz_host *host, const char *name, const char *code, size_t len, int argc,
                            const char *const *argv);

/* Begins a graceful shutdown. The host first runs its shutdown hooks and moves the children of shared
 * supervisors to other nodes. The remaining supervisors are then stopped in reverse start order. Finally, the
 * host leaves the cluster and stops its threads. Returns immediately; use dz_host_wait to wait for the
 * shutdown to finish. If this function is called more than once, the exit code from the first call is used.
 * Does nothing before the host has started. */
DZ_API void dz_host_stop(dz_host *host, int exit_code);

/* Waits until the host has stopped and its threads have exited. Returns the exit code. A host is stopped by
 * dz_host_stop, dozor.shutdown or the end of its script. Several threads may wait at once. Returns 0
 * immediately if the host was never started. Returns cannot_wait if called from one of the host's own
 * threads. */
DZ_API int dz_host_wait(dz_host *host);

/* Calls dz_host_start unless the host is already running, and then calls dz_host_wait. Returns the exit code,
 * or 70 if the host failed to start. */
DZ_API int dz_host_run(dz_host *host);

/* Frees the host and its open subscriptions. If the host is still running, this function first stops the host
 * and waits for the shutdown to finish. `host` may be NULL. No other function may be called on this host
 * during or after this call. If called from one of the host's own threads, this function logs an error and
 * does nothing else. */
DZ_API void dz_host_free(dz_host *host);

/* Opens the control socket, so that `dozor status` and the other commands can reach this host. Only root and
 * the user running the program may connect. A connected client can run arbitrary Lua code in the program. If
 * the host has already joined a cluster, the socket is named after the node id. Otherwise, the socket is
 * named after the OS process id. The socket is served by a dedicated thread, and is removed by dz_host_wait
 * or dz_host_free. Errors: closed (the host is not running), already_started, exists (another running host
 * has that name), io (the socket cannot be created; the cause is logged at level debug), out_of_memory. */
DZ_API int dz_host_open_control(dz_host *host);

/* Returns the node id, "name@host:port". Outside a cluster, the id is "local@127.0.0.1:0". The string is
 * valid until the host is freed. */
DZ_API const char *dz_host_node(const dz_host *host);

/* Returns the number of live processes, not counting dozor's internal processes. */
DZ_API size_t dz_host_process_count(const dz_host *host);

/* Like `dz_host_stop(host, 0)`, but async-signal-safe: call it from your own signal handler. A second call
 * terminates the whole program immediately with exit code 130. If the host has not started yet, it stops
 * immediately after starting. */
DZ_API void dz_host_interrupt(dz_host *host);

/* --------------------------------------------------------------------------------------------- values --- */

/* A process id. Use dz_process_equal to compare process ids. An id is valid only in the host that returned
 * it. Other hosts reject the id with bad_argument. To pass an id between hosts, send it in a message or
 * convert it to a string. A value of all zeros is the null process id, which refers to no process. */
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

/* Formats a process id as "<name@host:port/...>", zero-terminated and truncated to `size` bytes. A 400-byte
 * buffer is always large enough. Returns the untruncated length, or 0 if the process id is null or belongs to
 * another host. */
DZ_API size_t dz_host_process_text(dz_host *host, dz_process process, char *out, size_t size);

/* Parses a process id from a string of `len` bytes. Errors: bad_format, noconnection (this host has never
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

/* A cursor over values. A reader owns no memory and may be copied by assignment. A reader and the strings it
 * returns point into the original data. A reader passed to a callback is therefore valid until the callback
 * returns. A reader obtained from a builder is valid until the builder changes.
 *
 * Each read function returns true and advances the reader if the next value has the requested type. Otherwise
 * the function returns false and does not advance. On failure, a number or boolean output is left unchanged,
 * so you can preset it to a default. Output parameters may be NULL if only the type matters. */
typedef struct dz_reader {
    const uint8_t *at;
    const uint8_t *end;
    const dz_host *host; /* resolves process ids; NULL if the reader came from a builder */
} dz_reader;

/* Returns the type of the next value, or DZ_TYPE_NONE at the end. */
DZ_API dz_type dz_reader_type(const dz_reader *reader);
DZ_API bool dz_reader_nil(dz_reader *reader);
DZ_API bool dz_reader_bool(dz_reader *reader, bool *out);
/* Reads an integer that fits in int64_t, including LuaJIT's boxed 64-bit integers. */
DZ_API bool dz_reader_int(dz_reader *reader, int64_t *out);
DZ_API bool dz_reader_number(dz_reader *reader, double *out);
/* Reads a string. The result is not zero-terminated. This function also accepts a process id or ref and
 * returns its string form. The reason is that ids are strings in Lua, and user input may look like an id. To
 * distinguish an id from an ordinary string, call dz_reader_type first. */
DZ_API bool dz_reader_string(dz_reader *reader, const char **out, size_t *len);
/* Reads the string form of a process id or ref. */
DZ_API bool dz_reader_id_text(dz_reader *reader, const char **out, size_t *len);
/* Reads a process id. The reader must have come from a host, and that host must have been connected to the
 * process's host. Otherwise use dz_reader_id_text. */
DZ_API bool dz_reader_process(dz_reader *reader, dz_process *out);
/* Reads the header of an array. The next `count` values are the array's elements. An empty Lua table is an
 * array with 0 elements. */
DZ_API bool dz_reader_array(dz_reader *reader, uint32_t *count);
/* Reads the header of a map. The header is followed by `count` key-value pairs, in no particular order. */
DZ_API bool dz_reader_map(dz_reader *reader, uint32_t *count);
/* Skips the next value, including any nested values. Returns false at the end of the data. */
DZ_API bool dz_reader_skip(dz_reader *reader);
/* Returns true if the next value is a map with this string key, and points *value at the key's value.
 * `reader` does not advance. */
DZ_API bool dz_reader_find(const dz_reader *reader, const char *key, dz_reader *value);
/* Returns true if the next value equals this string. `reader` does not advance. */
DZ_API bool dz_reader_is(const dz_reader *reader, const char *text);
/* Formats the next value in Lua syntax, for logs, truncated to `size` bytes. Returns the length written. */
DZ_API size_t dz_reader_print(const dz_reader *reader, char *out, size_t size);

/* A builder constructs one value incrementally. To write an array, write its count and then that many values.
 * To write a map, write its count and then that many key-value pairs. A builder retains its first error, so
 * you need only check once, with dz_builder_error. Any function that takes the builder also returns that
 * error. */
typedef struct dz_builder dz_builder;

/* Returns a new builder, or NULL when out of memory. Free the builder with dz_builder_delete. The other
 * functions treat NULL as a builder with the error out_of_memory, so you do not need to check the result. The
 * exception is an optional builder parameter, where NULL means that the argument is omitted. */
DZ_API dz_builder *dz_builder_new(void);
DZ_API void dz_builder_delete(dz_builder *builder); /* accepts NULL */
/* Empties the builder and resets its error. The memory is kept for reuse. */
DZ_API void dz_builder_clear(dz_builder *builder);
/* Returns 0 or the first error: out_of_memory, too_large (16 MiB), too_deep (64 levels), bad_format (the
 * builder does not contain exactly one value, or a map key is nil or NaN), bad_argument (a process id belongs
 * to another host). */
DZ_API int dz_builder_error(const dz_builder *builder);
DZ_API void dz_builder_nil(dz_builder *builder);
DZ_API void dz_builder_bool(dz_builder *builder, bool value);
DZ_API void dz_builder_int(dz_builder *builder, int64_t value);
DZ_API void dz_builder_number(dz_builder *builder, double value);
/* Writes a zero-terminated string, or nil if `text` is NULL. */
DZ_API void dz_builder_string(dz_builder *builder, const char *text);
DZ_API void dz_builder_bytes(dz_builder *builder, const void *data, size_t len);
/* Writes a process id, or nil if the id is null. */
DZ_API void dz_builder_process(dz_builder *builder, const dz_host *host, dz_process process);
DZ_API void dz_builder_array(dz_builder *builder, uint32_t count);
DZ_API void dz_builder_map(dz_builder *builder, uint32_t count);
/* Copies the reader's next value, including any nested values. */
DZ_API void dz_builder_copy(dz_builder *builder, const dz_reader *value);
/* Evaluates Lua code and writes its value. The code is an expression, such as
 * "{ children = { { id = 'c', behavior = 'counter' } } }", or a chunk that returns a value. The code runs in
 * a separate Lua state without a host, and the resulting value must not contain functions. Errors (also
 * stored in the builder): script_error, bad_message, out_of_memory. If `why` is not NULL, *why is set to an
 * error message on failure and to NULL on success. Free the message with free(). */
DZ_API int dz_builder_lua(dz_builder *builder, const char *code, char **why);
/* Returns a reader of the builder's contents, valid until the builder changes. */
DZ_API dz_reader dz_builder_read(const dz_builder *builder);

/* ------------------------------------------------------------------------------------------- requests --- */

/* Receives the reply to a request. If the function that sent the request returned 0, this callback is called
 * exactly once. If the host stops before the reply arrives, the callback receives the error `closed`. If
 * `err` is 0, `value` is the reply. Otherwise `value` is the error as Lua would see it: a map with `code` and
 * `message`.
 *
 * Every function that takes a dz_done returns immediately. `done` may be NULL, which discards the reply. Each
 * of these functions can return bad_argument, out_of_memory, closed (the host is not running) or the
 * builder's error. In the comments below, "Errors" lists additional return values. The phrase "the request
 * fails with" lists the values of `err` that the callback can receive. */
typedef void (*dz_done)(void *ctx, int err, const dz_reader *value);

/* Lets one of your threads wait for a reply. Pass dz_answer_done as the callback and the dz_answer as its
 * ctx:
 *
 *     dz_answer *answer = dz_answer_new();
 *     dz_host_call(host, dz_host_whereis(host, "counter"), message, 5000, dz_answer_done, answer);
 *     int err = dz_answer_wait(answer, &value);
 *     dz_answer_delete(answer);
 *
 * If the request cannot be sent, dz_answer_wait returns that error. You therefore need to check only the
 * result of dz_answer_wait. */
typedef struct dz_answer dz_answer;
/* Returns NULL when out of memory. Requests and waits with a NULL answer fail with out_of_memory. */
DZ_API dz_answer *dz_answer_new(void);
DZ_API void dz_answer_done(void *answer, int err, const dz_reader *value);
/* Waits for the reply and returns its `err`. If `value` is not NULL, *value is set to a reader of the reply.
 * The reader is valid until the next request or dz_answer_delete. If no request was made, this function waits
 * forever. Returns cannot_wait if called from a thread of the host that received the request. */
DZ_API int dz_answer_wait(dz_answer *answer, dz_reader *value);
/* Like dz_answer_wait, but returns timeout after timeout_ms. The request is not cancelled. You may wait
 * again, delete the dz_answer, or reuse it for another request. After a delete or a reuse, a late reply is
 * discarded. */
DZ_API int dz_answer_wait_for(dz_answer *answer, uint64_t timeout_ms, dz_reader *value);
/* Frees a dz_answer, which may be NULL. Do not free a dz_answer while a thread is waiting on it. */
DZ_API void dz_answer_delete(dz_answer *answer);

/* The options of dz_host_spawn. Zero the struct, then set the fields you need. */
typedef struct dz_spawn_options {
    const char *name;   /* a local name to register, or NULL */
    const char *global; /* a cluster-wide name to register, or NULL */
    const char *node;   /* a node id, or NULL for this node */
    /* The time limit for init. A process that exceeds the limit is stopped. 0 selects the default: 5000 on
     * this node, or 10000 on another node. */
    uint64_t timeout_ms;
    uint32_t max_messages; /* the mailbox limit in messages; 0: the default */
    uint64_t max_bytes;    /* the mailbox limit in bytes; 0: the default */
    bool own_worker;       /* run on a dedicated worker, for code that blocks */
} dz_spawn_options;

/* Starts a process that runs the named Lua or C behaviour. If `behavior` is the name of a supervisor spec,
 * starts a supervisor instead. `args` is an array that is passed to init, or NULL. `options` may be NULL. The
 * reply is the process id, sent when init has returned. The request fails with behavior_not_found,
 * init_failed, name_taken, timeout or noconnection. Errors: invalid_node_id. */
DZ_API int dz_host_spawn(dz_host *host, const char *behavior, const dz_builder *args,
                         const dz_spawn_options *options, dz_done done, void *ctx);

/* These functions send a message without waiting. dz_host_send delivers the message to handle_info, and
 * dz_host_cast delivers it to handle_cast. Sending to a process that has ended is not an error. Errors:
 * overloaded (the mailbox or the send buffer for the receiver's node is full, and nothing was sent),
 * noconnection, bad_argument (`to` belongs to another host), closed, the builder's error. */
DZ_API int dz_host_send(dz_host *host, dz_process to, const dz_builder *message);
DZ_API int dz_host_cast(dz_host *host, dz_process to, const dz_builder *message);

/* Calls a process. The request fails with timeout, noproc, noconnection, overloaded, call_failed or
 * unhandled_call. A reply that arrives after the timeout is discarded. Errors: noproc (`to` is the null
 * process id, for example because dz_host_whereis did not find the name), overloaded, bad_argument (`to`
 * belongs to another host). */
DZ_API int dz_host_call(dz_host *host, dz_process to, const dz_builder *message, uint64_t timeout_ms,
                        dz_done done, void *ctx);

/* Stops a process gracefully. The process handles the messages that were sent before this request, and then
 * runs its terminate callback. A supervisor first stops its children in reverse order. `reason` may be NULL
 * for "normal". The reply is nil, sent when the process has ended. After half of timeout_ms, a handler that
 * is still waiting is aborted. After timeout_ms the process is killed, and the request fails with timeout.
 *
 * Given a handle from dz_host_supervisor, this function behaves like supervisor.stop in Lua. A shared
 * supervisor stops on all nodes, and nothing is killed after the timeout. Errors: same as dz_host_call. */
DZ_API int dz_host_end(dz_host *host, dz_process process, const dz_builder *reason, uint64_t timeout_ms,
                       dz_done done, void *ctx);

/* Looks up a process by name, first among the local names and then among the cluster-wide names. Returns the
 * null process id if the name is not registered. Does not wait. */
DZ_API dz_process dz_host_whereis(dz_host *host, const char *name);

/* Called once when a monitored process ends, unless the monitor was removed first. `reason` is the exit
 * reason: "noproc" if the process had already ended, and "noconnection" if its node was lost. */
typedef void (*dz_down)(void *ctx, dz_process process, const dz_reader *reason);

/* Monitors a process. If `monitor` is not NULL, *monitor is set to a nonzero id for dz_host_demonitor.
 * Errors: same as dz_host_call. */
DZ_API int dz_host_monitor(dz_host *host, dz_process process, dz_down down, void *ctx, uint64_t *monitor);
/* Removes a monitor. Returns true if `down` has not run and never will. Returns false if `down` has run or is
 * running, or if the id is unknown. */
DZ_API bool dz_host_demonitor(dz_host *host, uint64_t monitor);

/* ------------------------------------------------------------------------------------------ addresses --- */

/* An address identifies a direct child of a named supervisor. The address is valid whichever node the child
 * is on, and even while the child is not running. An address is the same string that dozor.address returns in
 * Lua, so it can be sent in messages and saved. A message to an address starts or wakes the child if
 * necessary. While the child is moving to another node, the message is queued on the sender's node.
 *
 * Sends and casts from one thread or process arrive at an address in order. A call does not overtake an
 * earlier send or cast. As in Lua, a call that is still awaiting its reply may be overtaken by later
 * messages. No ordering is guaranteed between messages to an address and messages to a process id. */
#define DZ_ADDRESS_MAX 1536 /* enough for any address, including the terminating zero */

/* Writes the address of a supervisor's child as a zero-terminated string. `supervisor` and `id` must each be
 * 1 to 255 bytes long. Errors: bad_argument, too_large (the address does not fit in `size` bytes).
 * Thread-safe. */
DZ_API int dz_address(char *out, size_t size, const char *supervisor, const char *id);

/* Like dz_host_send and dz_host_cast, but send to an address. A message that cannot be delivered is dropped,
 * and a warning is logged. A message that is in transit when a node fails may be lost. Errors: bad_argument
 * (not an address), overloaded (too many messages are waiting to be routed), closed, the builder's error. */
DZ_API int dz_host_send_address(dz_host *host, const char *address, const dz_builder *message);
DZ_API int dz_host_cast_address(dz_host *host, const char *address, const dz_builder *message);

/* Options for a call to an address, equivalent to the options of dozor.call. The struct is copied. Example:
 *
 *     dz_call_options options = {.size = sizeof options, .id = "order-17"}; */
typedef struct dz_call_options {
    size_t size; /* sizeof(dz_call_options) */
    /* A request id of 1 to 255 bytes, or NULL. Setting an id implies `retry`. If the child receives the same
     * id again within 24 hours, it returns the saved reply instead of handling the call again. A child that
     * is not durable rejects ids with bad_argument. */
    const char *id;
    /* Marks the call as safe to repeat. If the child's node is lost before the reply arrives, the call is
     * sent again, within the same timeout, unless another node that it was sent to is still down. A call
     * whose handler failed is never sent again. */
    bool retry;
} dz_call_options;

/* Calls an address, as dozor.call does. `options` may be NULL. The timeout includes the time that the child
 * needs to start or move. Choose a timeout that is longer than a failover. The default in Lua is 15000. The
 * call is never sent after its timeout has expired. The request fails with timeout, child_not_found,
 * child_start_failed, noproc (the child is stopped), call_failed, unhandled_call, overloaded or bad_argument.
 * Errors: same as dz_host_cast_address. */
DZ_API int dz_host_call_address(dz_host *host, const char *address, const dz_builder *message,
                                uint64_t timeout_ms, const dz_call_options *options, dz_done done, void *ctx);

/* Sends a *durable message*, as dozor.enqueue does. A committed message changes its receiver's saved state
 * exactly once. The receiver is a durable child that a shared supervisor runs independently of its siblings.
 * The reply is nil, and is sent when the message is committed. Messages sent with this function have no order.
 * In a durable behaviour, use dz_context_enqueue instead.
 *
 * `id` is NULL, or 1 to 255 bytes. A message with the same id for the same receiver within 24 hours is not
 * enqueued again. The request fails with timeout (the message may still be delivered, so repeat it with the
 * same id), bad_argument (this node knows that the child cannot receive durable messages) or call_failed (the
 * database has rejected the message; or the id was used for a different message, and the error's `code` is
 * "id_conflict"). Errors: bad_argument (an invalid address or id), too_large (more than 1 MiB), overloaded,
 * closed, the builder's error. */
DZ_API int dz_host_enqueue(dz_host *host, const char *address, const dz_builder *message, uint64_t timeout_ms,
                           const char *id, dz_done done, void *ctx);

/* ---------------------------------------------------------------------------------------- supervisors --- */

/* Starts a supervisor. `spec` is the map that dozor.supervisor.start takes (children, strategy, ...). The
 * reply is the supervisor's process id. The reply is sent once the supervisor's children are running. The
 * request fails with invalid_spec, child_start_failed or another error of supervisor.start. Stop the
 * supervisor with dz_host_end. */
DZ_API int dz_host_start_supervisor(dz_host *host, const dz_builder *spec, dz_done done, void *ctx);

/* Runs a shared supervisor, as dozor.supervisor.ensure does. All nodes that make this request with the same
 * name share one supervisor. `spec` is a map with a `name`, or the name of a spec file. A second call with
 * the same name has no effect. The reply is the supervisor's name. The reply is sent when every child in the
 * spec either is running on some node or has failed once. After 10 s, the reply is sent regardless. The
 * request fails with invalid_spec or name_taken. */
DZ_API int dz_host_ensure_supervisor(dz_host *host, const dz_builder *spec, dz_done done, void *ctx);

/* Returns a handle that refers to a supervisor by name, for use with the functions below and with
 * dz_host_end. A handle works for any named supervisor. A shared supervisor is not a single process, and can
 * be referred to only by a handle. The name is looked up on each request. The handle is not a process id, so
 * other functions reject it with bad_argument. Each distinct name stays in memory until the host is freed.
 * Returns the null process id if the name is invalid or memory runs out. Does not wait. */
DZ_API dz_process dz_host_supervisor(dz_host *host, const char *name);

/* The following functions send a request to a supervisor on any node. The supervisor is identified by its
 * process id or by a handle from dz_host_supervisor. The requests fail with supervisor_not_found if there is
 * no such supervisor. The requests have no timeout of their own; the wait is bounded by the children's start
 * and shutdown timeouts.
 *
 * Adds a child after the existing children, and starts it. `child` is a child spec (a map). Under
 * simple_one_for_one, `child` is instead an array of arguments to append to the template's arguments. The
 * reply is two values: the process id, and then the child's id. The request fails with duplicate_child,
 * child_start_failed or another error of supervisor.start_child. */
DZ_API int dz_host_start_child(dz_host *host, dz_process supervisor, const dz_builder *child, dz_done done,
                               void *ctx);
/* Stops a child, on whichever node it is running, and removes it from the supervisor. The child's saved state
 * is not deleted. The reply is nil. The request fails with child_not_found. */
DZ_API int dz_host_terminate_child(dz_host *host, dz_process supervisor, const char *id, dz_done done,
                                   void *ctx);
/* Selects a node for a child, stops the child if it is running, and starts the child on the selected node.
 * This restart does not count towards the restart intensity. The reply is the new process id. The request
 * fails with child_not_found or child_start_failed. */
DZ_API int dz_host_restart_child(dz_host *host, dz_process supervisor, const char *id, dz_done done,
                                 void *ctx);
/* The reply is an array with a record for each child: a map with id, pid, node_id, status, restart_count,
 * started_at, spec and epoch. The records are in start order. A shared supervisor sorts the records by id,
 * and does not list sleeping children. */
DZ_API int dz_host_children(dz_host *host, dz_process supervisor, dz_done done, void *ctx);
/* The reply is the record of one child, or nil if there is no such child. */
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

/* Called once for each event, in order of sequence number (`seq`). The event is a map with `type`,
 * `timestamp`, `seq` and the fields specific to its type. The reader is valid until the handler returns.
 * A handler must return eventually. The watchdog does not interrupt handlers, and dz_host_free waits for a
 * running handler. */
typedef void (*dz_event)(void *ctx, const dz_reader *event);

typedef struct dz_subscription dz_subscription;

/* Calls `handler` for the events of this node, or of all nodes if `cluster` is true. `types` lists up to 64
 * event types to receive; a `count` of 0 means all. The subscription is freed by dz_host_unsubscribe, or when
 * the host is freed. Errors: bad_argument (also for an unknown type), out_of_memory, closed. */
DZ_API int dz_host_subscribe(dz_host *host, const char *const *types, size_t count, bool cluster,
                             dz_event handler, void *ctx, dz_subscription **out);
/* Ends and frees a subscription, which may be NULL. The handler is not called after this function returns. If
 * the handler is running on another thread, this function waits for the handler to return. A handler may
 * cancel its own subscription. If this function is called after dz_host_wait, the remaining events are
 * delivered to the handler first. */
DZ_API void dz_host_unsubscribe(dz_host *host, dz_subscription *subscription);

/* Chooses the node for a child. `nodes` is an array of maps with id, name, host, port, status, process_count,
 * uptime_ms, last_heartbeat_at, incarnation and attributes; the local node is first. Write the chosen node's
 * id, zero-terminated, to the `size` bytes at `out`, and return 0. Any other return value is reported as
 * no_available_node.
 *
 * All C selectors of a host share one thread. A selector that takes more than a second is treated as having
 * failed. The other selectors cannot run until the slow selector returns. If a selector runs longer than
 * max_turn_ms, its thread is abandoned and replaced, as with a C behaviour. */
typedef int (*dz_selector)(void *ctx, const dz_reader *nodes, const char *child_id, char *out, size_t size);

/* Registers a selector for specs with node_selector = { selector = NAME }. Register the selector at any time
 * before its first use. `ctx` is passed to the selector. Repeating an identical registration is not an error.
 * Errors: exists (another selector has the name), too_large (the host already has 64 selectors),
 * bad_argument, out_of_memory. */
DZ_API int dz_host_register_selector(dz_host *host, const char *name, dz_selector selector, void *ctx);

/* --------------------------------------------------------------------------------------- C behaviours --- */

/* The process on whose behalf a callback is running. A context is valid only inside that callback. */
typedef struct dz_context dz_context;

/* Identifies the caller, for a reply that is sent later. A dz_from may be stored and copied. The value can be
 * used for one reply, from any callback of any process of this host. */
typedef struct dz_from {
    uint32_t opaque[4];
    uint64_t number;
} dz_from;

/* Special return values of the `call` callback. The callback may also return 0 (the reply has been built) or
 * an error. */
#define DZ_NO_REPLY  1 /* the reply will be sent later, with dz_context_reply */
#define DZ_UNHANDLED 2 /* the caller gets unhandled_call, and the process keeps running */

/* A behaviour written in C. All callbacks except `init` may be NULL. Callbacks run on the process's worker
 * thread, one at a time for each process. Callbacks of different processes may run in parallel.
 *
 * Failure. A callback that returns anything other than 0, DZ_NO_REPLY or DZ_UNHANDLED has failed. The process
 * then ends with the reason { code = "error", message = ... }, which a supervisor treats as a crash. The
 * message is the string passed to dz_context_fail, or by default the description of the returned error code.
 *
 * Blocking. Callbacks must not block. Run blocking work on a thread of your own, and have that thread notify
 * the process with dz_host_cast. A worker is abandoned if a callback runs longer than max_turn_ms, or if a
 * callback does not return after its process was killed. All processes on that worker end with worker_stuck.
 * Supervised processes then restart on a new worker. The callback itself cannot be stopped. The abandoned
 * callback keeps running until it returns or calls a dz_context function. Such a call blocks forever. The
 * callback can run in parallel with the restarted process. A long-running callback should check
 * dz_context_is_lost regularly. The abandoned thread's stack and memory are leaked, and its locks are never
 * released. Neither `terminate` nor `free_state` runs for the C processes of that worker.
 *
 * Durability. A behaviour with `save` and `restore` is durable, like a Lua behaviour with `durable = true`. A
 * durable behaviour needs a named supervisor. Messages sent from the `call`, `cast` and `info` callbacks are
 * held back until the new state is committed. This applies to replies, sends, casts and calls. If the
 * callback fails, those messages are discarded along with the state change.
 *
 * A *unit* is a child that a shared supervisor places on a node independently of its siblings. A process that
 * is durable or is a unit is called an *owner*. An owner runs only while its node holds a valid lease in the
 * store. Owners can use alarms and a fencing token. A unit that has been idle for its supervisor's
 * idle_timeout_ms goes to sleep, which means that its process ends with the reason "idle". The next message
 * or alarm starts the unit again. The values that an owner sends and receives are converted to Lua values in
 * transit. The same conversion applies to all messages sent to addresses. As a result, an empty map arrives
 * as an empty array, and nil in a map or at the end of an array is omitted. */
typedef struct dz_native_behavior {
    size_t size; /* sizeof(dz_native_behavior) */
    /* Creates the process's state in *state. Free the state in `terminate` or `free_state`. `args` is an
     * array. If this callback fails, the process fails to start with init_failed. */
    int (*init)(dz_context *context, dz_reader *args, void **state);
    /* Builds the reply and returns 0, or returns DZ_NO_REPLY, DZ_UNHANDLED or an error. If the callback
     * returns 0 while `reply` is empty, incomplete or has another dz_builder_error, it has failed. */
    int (*call)(dz_context *context, void *state, dz_reader *message, dz_from from, dz_builder *reply);
    /* Receives casts and durable messages; see dz_context_delivery_id. */
    int (*cast)(dz_context *context, void *state, dz_reader *message);
    /* Receives ordinary messages, timer messages, and { type = "down" | "exit" | "reply" | "alarm" |
     * "name_conflict", ... }. */
    int (*info)(dz_context *context, void *state, dz_reader *message);
    /* Runs when a started process ends. Does not run if the process is killed or its worker is lost. Changes
     * that this callback makes to the state are not saved. */
    void (*terminate)(dz_context *context, void *state, dz_reader *reason);
    /* Runs last, regardless of how the process ends. Does not run if `init` failed or the worker has been
     * lost. */
    void (*free_state)(void *state);
    /* Builds the value to save: exactly one value, not nil, of at most 1 MiB. This callback is called after
     * `init` and after each message. The store is written only if the value has changed. Prefer a map: if a
     * key is missing from the stored record, the value set by `init` is then kept. For a new process, no
     * record is written as long as every value to be saved is false, 0, "", empty or the child's id. */
    int (*save)(dz_context *context, const void *state, dz_builder *value);
    /* Overwrites the state from `init` with a value that `save` built. This callback is called before the
     * first message, if the store has a record for the child. */
    int (*restore)(dz_context *context, void *state, dz_reader *value);
    /* The version of the saved value, at most UINT32_MAX; 0 means 1. If the stored record has a newer
     * version, the process fails with saved_by_newer. */
    uint64_t version;
    /* Converts a value saved by an older version to the current version. The result is passed to `restore`.
     * This callback may be called more than once. If `upgrade` is NULL, old values are restored unchanged. */
    int (*upgrade)(dz_context *context, dz_reader *saved, uint64_t saved_version, dz_builder *value);
} dz_native_behavior;

/* Registers a behaviour. Child specs and spawn requests, including those from other nodes, can then refer to
 * the behaviour by name, just like a Lua behaviour. `behavior` is copied. A behaviour may be registered
 * before or after dz_host_start, but must be registered before its first use. Repeating an identical
 * registration is not an error. Errors: exists (another C behaviour has the name), bad_argument (also if
 * `size` or `version` is invalid, or if only one of `save` and `restore` is set), out_of_memory. */
DZ_API int dz_host_register_behavior(dz_host *host, const char *name, const dz_native_behavior *behavior);

DZ_API dz_host *dz_context_host(dz_context *context);
DZ_API dz_process dz_context_self(dz_context *context);
/* Returns true if this callback took too long and its worker was abandoned. Another process may have taken
 * over the work by now, so the callback should return without any further side effects. This function never
 * blocks, and may be called even after dz_host_free. */
DZ_API bool dz_context_is_lost(dz_context *context);
/* Sets the message of the error that the callback is about to return; up to 255 bytes are copied. Returns
 * `err`, so that you can write `return dz_context_fail(context, -1, "no such file")`. */
DZ_API int dz_context_fail(dz_context *context, int err, const char *message);
/* Ends this process when the callback has returned. `reason` may be NULL or empty for "normal". The
 * callback's reply is still sent, and a durable process commits its change first. After a durable message,
 * the process may first handle other durable messages that it has already read from the store. If `reason` is
 * incomplete or has another dz_builder_error, the callback has failed, whatever it returns. */
DZ_API void dz_context_exit(dz_context *context, const dz_builder *reason);
/* These functions send a message. Sending to a process that has ended is not an error. Errors: overloaded
 * (the mailbox or the send buffer for the receiver's node is full, and nothing was sent; use
 * dz_context_send_after to try again later), noconnection, out_of_memory, bad_argument (`to` belongs to
 * another host), the builder's error. A message that is held back until a commit behaves as in Lua. Such a
 * message waits if the send buffer is full, and is dropped if the mailbox is full. */
DZ_API int dz_context_send(dz_context *context, dz_process to, const dz_builder *message);
DZ_API int dz_context_cast(dz_context *context, dz_process to, const dz_builder *message);
/* Replies to a call, from any process of the host. If the send buffer for the caller's node is full, the
 * caller gets overloaded. Errors: bad_argument (`from` belongs to another host), out_of_memory, the builder's
 * error. */
DZ_API int dz_context_reply(dz_context *context, dz_from from, const dz_builder *value);
/* Sends a message to this process's `info` after delay_ms. The timer is cancelled when the process ends or
 * goes to sleep. Use an alarm if the timer must outlive the process. */
DZ_API int dz_context_send_after(dz_context *context, uint64_t delay_ms, const dz_builder *message);
/* Like dz_context_send_after. If `timer` is not NULL, *timer is set to a nonzero id for
 * dz_context_cancel_timer. */
DZ_API int dz_context_start_timer(dz_context *context, uint64_t delay_ms, const dz_builder *message,
                                  uint64_t *timer);
/* Returns true if the timer was cancelled, and false if it has already fired. The message of a timer that has
 * fired may still be in the mailbox. */
DZ_API bool dz_context_cancel_timer(dz_context *context, uint64_t timer);
/* Calls another process without waiting. `info` later receives exactly one of
 *
 *     { type = "reply", number = N, value = ... }
 *     { type = "reply", number = N, error = { code = ..., message = ... } }
 *
 * The code is timeout, noproc, noconnection, overloaded, call_failed or unhandled_call. If `number` is not
 * NULL, *number is set to N. A child of a shared supervisor does not go to sleep while it is waiting for a
 * reply. Errors: same as dz_host_call. */
DZ_API int dz_context_call(dz_context *context, dz_process to, const dz_builder *message, uint64_t timeout_ms,
                           uint64_t *number);
/* Like dz_host_send_address and dz_host_cast_address. Use these variants in callbacks. Only the dz_context
 * functions hold messages back until a durable process commits. */
DZ_API int dz_context_send_address(dz_context *context, const char *address, const dz_builder *message);
DZ_API int dz_context_cast_address(dz_context *context, const char *address, const dz_builder *message);
/* Like dz_host_call_address and dz_host_ensure_supervisor. The reply is delivered to `info`, as with
 * dz_context_call. */
DZ_API int dz_context_call_address(dz_context *context, const char *address, const dz_builder *message,
                                   uint64_t timeout_ms, const dz_call_options *options, uint64_t *number);
DZ_API int dz_context_ensure_supervisor(dz_context *context, const dz_builder *spec, uint64_t *number);
/* Sends a durable message (see dz_host_enqueue) from the `call`, `cast` or `info` callback of a durable
 * behaviour. The message is saved together with the callback's state changes, and is discarded if the callback
 * fails. The messages from one durable child to another are handled in order. Errors: bad_argument (an invalid
 * address, another callback, or a behaviour that is not durable), too_large (a message over 1 MiB, or more than
 * 16 MiB in one callback), out_of_memory, the builder's error. The callback fails after it returns if this node
 * knows that the receiver cannot receive durable messages. */
DZ_API int dz_context_enqueue(dz_context *context, const char *address, const dz_builder *message);
/* These functions describe the durable message that `cast` is handling. They return NULL and 0 for an ordinary
 * cast, and in other callbacks. The id is unique and never changes, so it can be an idempotency key for another
 * service. The string is valid until the callback returns. The first attempt is 1. If the callback fails, the
 * message is tried again after 1 s, doubling up to 1 h. Any other result, including DZ_UNHANDLED, consumes the
 * message. `enqueued_at` is when the message was saved, in milliseconds since 1970 by the database's clock. */
DZ_API const char *dz_context_delivery_id(dz_context *context);
DZ_API uint64_t dz_context_delivery_attempt(dz_context *context);
DZ_API uint64_t dz_context_delivery_enqueued_at(dz_context *context);
/* Deletes this child's saved state, alarms and always-on mark when the callback's turn is committed, as
 * dozor.forget does. The reply and the enqueued messages still go out, and the process then ends with the reason
 * "idle". Errors: bad_argument (not in the `call`, `cast` or `info` callback of a durable behaviour),
 * out_of_memory. The callback fails after it returns if the process is not a unit. */
DZ_API int dz_context_forget(dz_context *context);
/* These functions set an alarm that fires after a delay or at a Unix time in ms, as dozor.set_alarm does. The
 * new alarm replaces any alarm with the same name. The alarm is saved together with the current callback's
 * state changes, and survives crashes, moves to another node and sleep. When the alarm fires, `info` receives
 * { type = "alarm", name = ... }. The alarm stays set until `info` has handled the alarm successfully.
 * Errors: bad_argument (the process is neither durable nor a unit of a shared supervisor, the behaviour has
 * no `info`, the name is not 1 to 255 bytes long, or the time is 2^50 or more), out_of_memory. The callback
 * fails after it returns if nothing would start the child for its alarm, if `unix_ms` can only be in
 * seconds, or if `delay_ms` can only be a Unix time; see docs/state.md. */
DZ_API int dz_context_set_alarm(dz_context *context, const char *name, uint64_t delay_ms);
DZ_API int dz_context_set_alarm_at(dz_context *context, const char *name, uint64_t unix_ms);
/* Cancels an alarm. Cancelling an alarm that is not set is not an error. Errors: same as
 * dz_context_set_alarm. */
DZ_API int dz_context_cancel_alarm(dz_context *context, const char *name);
/* Returns a fencing token: a number that increases each time the child gets a new process. External systems
 * can use the token to reject writes from a process that has been replaced. Returns 0 if the process has no
 * supervisor, or is neither durable nor a unit of a shared supervisor. A durable process that is not a unit
 * claims its stored record only after `init`. For such a process, the token first becomes available in
 * `restore` or while the first message is being handled. */
DZ_API uint64_t dz_context_fencing_token(dz_context *context);
/* Monitors a process: `info` receives { type = "down", ref = ..., pid = ..., reason = ... } once. Errors:
 * noproc (`other` is the null process id), bad_argument (`other` belongs to another host), out_of_memory. */
DZ_API int dz_context_monitor(dz_context *context, dz_process other);
/* Links this process to another process. If either process ends abnormally, the other ends too. A process
 * that traps exits receives { type = "exit", pid = ..., reason = ... } in `info` instead. Errors: same as
 * dz_context_monitor. */
DZ_API int dz_context_link(dz_context *context, dz_process other);
DZ_API void dz_context_trap_exit(dz_context *context, bool trap);
/* Writes a line to the host's log. `level` is "debug", "info", "warn" or "error". */
DZ_API void dz_context_log(dz_context *context, const char *level, const char *text);

/* ---------------------------------------------------------------------------------- functions for Lua --- */

/* A C function that Lua code loads with `require`. `args` is the array of its arguments. If the function
 * returns 0, the Lua call returns the value built in `result`, if any. Any other return value raises a Lua
 * error at the caller's line. If `result` contains a string, that string is the error message. The function
 * runs on the worker of the calling process, possibly on several workers at once. The function should not
 * block, because no other process can run on that worker during the call. */
typedef int (*dz_function)(void *ctx, dz_reader *args, dz_builder *result);

/* Registers a function. After dz_host_register_function(host, "sensors.read", read, ctx), Lua code can write:
 *
 *     local read = require "sensors.read"
 *     print(read("door", 3))
 *
 * Register the function at any time before its name is first passed to `require`. A registered function takes
 * precedence over a module file with the same name. `ctx` is passed to the function. Repeating an identical
 * registration is not an error. Errors: exists (the name is registered for something else, is a LuaJIT
 * library such as "bit", is "dozor", or begins with "dozor."), bad_argument, out_of_memory. */
DZ_API int dz_host_register_function(dz_host *host, const char *name, dz_function function, void *ctx);

struct lua_State;
/* Like dz_host_register_function, for a module written with Lua's C API. `open` is the module's luaopen_*
 * function, and is called once on each worker that requires the module. Compile the module with dozor's copy
 * of the LuaJIT headers, <dozor/lua.h> and <dozor/lauxlib.h>. If the source includes <lua.h> instead, add
 * -I$(pkg-config --variable=luaincludedir dozor). These headers bind the module to the LuaJIT inside dozor,
 * even in a program that also links another Lua implementation. */
DZ_API int dz_host_register_module(dz_host *host, const char *name, int (*open)(struct lua_State *L));

/* ------------------------------------------------------------------------------------------- plug-ins --- */

/* The entry point of a plug-in (a shared library). A plug-in defines this function to register its
 * behaviours, selectors and functions. The entry point returns 0 on success, or an error code to make loading
 * fail. The entry point is called each time the plug-in is loaded by `dozor run --plugin`, dozor.load_native
 * or dz_host_load_plugin. The loading program provides the functions of this header, so a plug-in does not
 * link with the library:
 *
 *     cc -shared -fPIC plugin.c $(pkg-config --cflags dozor) -o plugin.so */
DZ_API int dozor_plugin(dz_host *host);

/* The version of the binary interface that this header describes. This number is embedded in any code that is
 * compiled with the header. A plug-in with a different number is rejected with version_mismatch instead of
 * crashing the program. */
#define DZ_ABI 1
#if defined(__GNUC__)
extern DZ_API const unsigned dozor_plugin_abi __attribute__((weak));
const unsigned dozor_plugin_abi = DZ_ABI;
#endif

typedef int (*dz_plugin)(dz_host *host);
#define DZ_PLUGIN_ENTRY "dozor_plugin"

/* Loads a plug-in and calls its dozor_plugin. The library stays loaded until the program ends. If `why` is
 * not NULL, *why is set to an error message on failure and to NULL on success. Free the message with free().
 * Errors: io (the library cannot be loaded), bad_argument (no path, or no entry point), version_mismatch (the
 * plug-in was built for a different DZ_ABI), or the error that dozor_plugin returned. */
DZ_API int dz_host_load_plugin(dz_host *host, const char *path, char **why);

#ifdef __cplusplus
}
#endif

#endif
