/* dozor.h - the C API of dozor, a Lua-scriptable supervision host.
 *
 * C11 and C++; needs nothing but the standard headers. Link with `pkg-config --cflags --libs dozor`.
 *
 * A *host* is a set of threads that run *processes*: Lua behaviours, C behaviours and supervisors. A program
 * may hold several hosts; they share nothing. A minimal program:
 *
 *     dz_host_options options;
 *     dz_host_options_init(&options);
 *     dz_host *host;
 *     if (dz_host_new(&host, &options) == 0 && dz_host_run_script(host, "main.lua", 0, NULL) == 0)
 *         code = dz_host_run(host);
 *     dz_host_free(host);
 *
 * Results   Functions that return int give 0 (or a count they document) on success and a negative dz_error on
 *           failure. On failure, results given through a pointer are NULL, or no process.
 * Arguments NULL where an object or a text is needed is the error bad_argument, or false, 0, or no process where a
 *           function has no error to give. A builder or an answer that is NULL gives out_of_memory.
 * Threads   Every dz_host_* function may be called from any thread of the program, except where its comment
 *           says otherwise. dz_reader and dz_builder objects belong to one thread at a time. dz_context functions
 *           are for the callback that was given the context, on its thread, until it returns.
 * Callbacks of the host run on its own threads: dz_done and dz_down never two of one host at a time, dz_event
 *           never two of one subscription; other callbacks may run in parallel. They must not
 *           wait: no blocking input or output, and no function that "waits": those give cannot_wait there. All else
 *           may be called from them. An event handler that blocks all the same delays its own later events
 *           only; that is logged.
 * Values    are seen through a dz_reader and written with a dz_builder. They are what Lua code sees as
 *           messages: nil, booleans, numbers, strings of any bytes, process ids, arrays and maps of these.
 * Times     are milliseconds; DZ_FOREVER means no limit. */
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

/* The version of the library in use, "0.1.0". Static storage. Any thread. */
DZ_API const char *dz_version(void);

/* Error codes: results of functions, and arguments of dz_done and dz_context callbacks. Each name is the
 * `code` of a Lua error in capitals. Numbers never change their meaning. */
typedef enum dz_error {
    DZ_ERROR_NONE = 0,
    DZ_ERROR_BAD_ARGUMENT = -2,                /* bad argument */
    DZ_ERROR_BAD_MESSAGE = -3,                 /* the value cannot be sent */
    DZ_ERROR_NOPROC = -4,                      /* no such process */
    DZ_ERROR_NOCONNECTION = -5,                /* the node is not connected */
    DZ_ERROR_TIMEOUT = -6,                     /* timed out */
    DZ_ERROR_OVERLOADED = -7,                  /* the mailbox or the link is full */
    DZ_ERROR_CALL_FAILED = -8,                 /* the process ended before it replied */
    DZ_ERROR_UNHANDLED_CALL = -9,              /* the behaviour did not take the call */
    DZ_ERROR_CANNOT_WAIT = -10,                /* one cannot wait here */
    DZ_ERROR_INIT_FAILED = -11,                /* init did not return */
    DZ_ERROR_NAME_TAKEN = -12,                 /* the name is taken */
    DZ_ERROR_INVALID_NODE_ID = -13,            /* not a node id */
    DZ_ERROR_INVALID_CONFIG = -14,             /* invalid configuration */
    DZ_ERROR_ADDRESS_IN_USE = -15,             /* the address is in use */
    DZ_ERROR_ALREADY_STARTED = -16,            /* already started */
    DZ_ERROR_DUPLICATE_CHILD = -17,            /* a child of this id exists */
    DZ_ERROR_CHILD_NOT_FOUND = -18,            /* no child of this id */
    DZ_ERROR_BEHAVIOR_NOT_FOUND = -19,         /* no such behaviour */
    DZ_ERROR_NO_AVAILABLE_NODE = -20,          /* no node fits */
    DZ_ERROR_MAX_RESTARTS_EXCEEDED = -21,      /* too many restarts */
    DZ_ERROR_INVALID_SIMPLE_ONE_FOR_ONE = -22, /* not valid with simple_one_for_one */
    DZ_ERROR_MISSING_CHILD_TEMPLATE = -23,     /* simple_one_for_one needs a child_template */
    DZ_ERROR_INVALID_SPEC = -24,               /* invalid specification */
    DZ_ERROR_SUPERVISOR_NOT_FOUND = -25,       /* no such supervisor */
    DZ_ERROR_CHILD_START_FAILED = -26,         /* the child did not start */
    DZ_ERROR_TOO_LARGE = -27,                  /* larger than the limit */
    DZ_ERROR_TOO_DEEP = -28,                   /* nested deeper than the limit */
    DZ_ERROR_BAD_FORMAT = -29,                 /* malformed bytes */
    DZ_ERROR_CLOSED = -30,                     /* closed */
    DZ_ERROR_EXISTS = -31,                     /* exists already */
    DZ_ERROR_UNAUTHENTICATED = -32,            /* the peer could not prove the cluster secret */
    DZ_ERROR_VERSION_MISMATCH = -33,           /* the peer speaks another version */
    DZ_ERROR_IO = -34,                         /* input or output failed */
    DZ_ERROR_SCRIPT_ERROR = -35,               /* the script raised an error */
    DZ_ERROR_SHUTDOWN = -36,                   /* shutting down */
    DZ_ERROR_SUPERSEDED = -37,                 /* a newer placement exists */
    DZ_ERROR_NOT_IN_SIMULATION = -38,          /* not available under the simulator */
    DZ_ERROR_OUT_OF_MEMORY = -39,              /* out of memory */
} dz_error;

/* The short name of a result ("noproc"; "ok" for 0; "unknown" for numbers that are none) and a text for
 * people. Static storage. Any thread. */
DZ_API const char *dz_error_name(int err);
DZ_API const char *dz_error_text(int err);

/* ---------------------------------------------------------------------------------------------- hosts --- */

typedef struct dz_host dz_host;

/* How a host is made. Fill it with dz_host_options_init, then change what you like. Everything is copied by
 * dz_host_new. The names, defaults and limits are those of `dozor run` and of a cluster config's `host`. */
typedef struct dz_host_options {
    size_t size;      /* sizeof(dz_host_options), set by dz_host_options_init */
    unsigned workers; /* threads that run processes, at most 254; 0: one per core. Default 0 */
    /* A turn longer than this is interrupted, reason "runaway"; 0: never; at most a day. Default 10000. */
    uint64_t max_turn_ms;
    /* Soft limit of one worker's Lua memory, at most 1048576; 0: none. Default 0. */
    uint64_t worker_memory_mb;
    unsigned spin_us;       /* how long an idle thread spins before it sleeps, at most a second. Default 20 */
    const char *log_level;  /* "debug", "info", "warn", "error", "off". Default (also for NULL) "info" */
    const char *log_format; /* "text" or "json". Default (also for NULL) "text" */
    int log_fd;             /* where log lines go. Default 2 (stderr); must stay open while the host lives */
    const char *const *behaviors; /* directories searched for behaviours first; NULL: none */
    size_t behavior_count;
    /* Takes the log lines instead of log_fd; may be NULL. `line` is the text with its fields, or the JSON
     * object, as log_format says; zero-terminated, without a line break, valid until the function returns.
     * Called on the thread that logs, on several at once, and until dz_host_free returns; it must not
     * wait. */
    void (*log)(void *log_ctx, const char *level, const char *line);
    void *log_ctx;
    /* The store of behaviours with `durable`: a directory, "postgresql://..." or "memory". Default (also
     * for NULL) the directory dozor-state beside the script, made when it is needed. */
    const char *store;
    int store_flush; /* not 0: each change is on the disk before it counts as saved. Default 0: within a second */
    /* The program `dozor`, which such a host starts beside it. Default (also for NULL): on the PATH. */
    const char *agent;
    /* "127.0.0.1:9464": where /metrics, /healthz and /readyz are served, and where a browser sees the
     * cluster. Port 0 takes a free one, which the log names. Default (also for NULL): nowhere. */
    const char *metrics;
    const char *dashboard;
    /* Time limit of a graceful shutdown, from 1 ms to a day. A step that exceeds its share of it is logged and
     * abandoned. Default 25000. */
    uint64_t shutdown_timeout_ms;
    /* The store's tables are <prefix>_record, <prefix>_lease and so on, so that applications can share a
     * database. Up to 40 of a-z, 0-9 and _, starting with a letter. Default (also for NULL) "dozor". */
    const char *store_prefix;
} dz_host_options;

/* Sets the fields in the first `size` bytes to their defaults, and writes nothing after them. For bindings
 * from other languages; C and C++ call dz_host_options_init. */
DZ_API void dz_host_options_init_sized(dz_host_options *options, size_t size);

/* Sets every field to its default. New fields are only ever added at the end of the struct, so a program keeps
 * working with a newer library: the fields that its dozor.h lacks have their defaults. */
static inline void dz_host_options_init(dz_host_options *options)
{
    dz_host_options_init_sized(options, sizeof *options);
}

/* Checks options as dz_host_new does: 0, bad_argument (`size` is not set, or comes from a dozor.h that is
 * newer than the library) or invalid_config. `why` gets a message that names the field and what would be
 * valid ("" for 0), cut to `size` bytes; it may be NULL with size 0. */
DZ_API int dz_host_options_check(const dz_host_options *options, char *why, size_t size);

/* Makes a host; no thread runs yet. `options` may be NULL for the defaults. Errors: bad_argument,
 * invalid_config (an option is out of range or misspelt: dz_host_options_check says which), out_of_memory. On
 * success the caller frees *out with dz_host_free. */
DZ_API int dz_host_new(dz_host **out, const dz_host_options *options);

/* Starts the host's threads; returns once they run. May be called once. Errors: already_started,
 * out_of_memory, io. */
DZ_API int dz_host_start(dz_host *host);

/* Runs a Lua file as the process `main`, with argc strings as its `...` and `arg`; may be called before
 * the host starts (it then runs first of all) or at any time while it runs. Does not wait for the script.
 * A script that raises an error stops the host with exit code 1; message and traceback go to the log,
 * whatever its level. Once it has returned, the host stops by itself when nothing is left that could still
 * work: no cluster, no supervisor, no visible process. Behaviours are searched in the directory
 * `behaviors` beside the script, after those of the options. Given before the start, its modules are looked
 * for beside it first.
 * Errors: already_started (a script was given before), closed (the host has stopped), bad_argument,
 * out_of_memory. */
DZ_API int dz_host_run_script(dz_host *host, const char *path, int argc, const char *const *argv);

/* The same for a script in memory, `len` bytes of Lua; messages and tracebacks call it `name`, which is
 * also arg[0]. Copied. Errors: as dz_host_run_script, and too_large (16 MiB). */
DZ_API int dz_host_run_code(dz_host *host, const char *name, const char *code, size_t len, int argc,
                            const char *const *argv);

/* Asks the host to stop in order: shutdown hooks, supervisors in reverse order of start, the cluster, the
 * threads. Returns at once; dz_host_wait tells when it is done. The first exit code counts. Before the start
 * there is nothing to stop. */
DZ_API void dz_host_stop(dz_host *host, int exit_code);

/* Waits until the host has stopped, by dz_host_stop, dozor.shutdown or the end of its script, and its threads
 * have ended. Returns the exit code. Several threads may wait. Before the start there is nothing to wait for:
 * 0. On the host's own threads: cannot_wait. */
DZ_API int dz_host_wait(dz_host *host);

/* dz_host_start (unless it runs already), then dz_host_wait. Returns the exit code, or 70 when the start
 * failed. */
DZ_API int dz_host_run(dz_host *host);

/* Stops the host if it still runs, waits for that, and frees everything, open subscriptions, too. NULL is
 * fine. Waits; on the host's own threads it frees nothing and logs an error. No other call on this host
 * may be under way or follow. */
DZ_API void dz_host_free(dz_host *host);

/* Opens the control socket, through which `dozor status` and the other commands reach this host, as they reach
 * one of `dozor run`. The same user and root may connect, and can then run any Lua code in the program. The
 * socket is named after the node id if the host has joined a cluster by now, else after the OS process. It has a
 * thread of its own, and is removed by dz_host_wait or dz_host_free. Errors: closed (the host does not run),
 * already_started, exists (another running host has that name), io (the socket cannot be created; the log has
 * the cause at level debug), out_of_memory. */
DZ_API int dz_host_open_control(dz_host *host);

/* The node id, "name@host:port"; "local@127.0.0.1:0" without a cluster. Valid for the life of the host. */
DZ_API const char *dz_host_node(const dz_host *host);

/* Processes that live now, helpers not counted. */
DZ_API size_t dz_host_process_count(const dz_host *host);

/* The hook for an application's own signal handling: like `dz_host_stop(host, 0)`, but may be called from a
 * signal handler. The second call ends the whole program at once with exit code 130. Before the start: the
 * host stops as soon as it runs. */
DZ_API void dz_host_interrupt(dz_host *host);

/* --------------------------------------------------------------------------------------------- values --- */

/* A process id. Compare with dz_process_equal; valid only in the host that gave it, bad_argument in
 * another. Pass it between hosts in a message, or as text. All zero: no process. */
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

/* Writes the text form, "<name@host:port/...>", zero-terminated and cut to `size` bytes. Returns its full
 * length, 0 for no process and for one of another host. 400 bytes are always enough. */
DZ_API size_t dz_host_process_text(dz_host *host, dz_process process, char *out, size_t size);

/* The process of a text form, `len` bytes long. Errors: bad_format; noconnection: this host has never been
 * connected to the process's host. */
DZ_API int dz_host_process_parse(dz_host *host, const char *text, size_t len, dz_process *out);

typedef enum dz_type {
    DZ_TYPE_NONE = 0, /* nothing left to read, or malformed */
    DZ_TYPE_NIL,
    DZ_TYPE_BOOL,
    DZ_TYPE_NUMBER, /* integers too: dz_reader_int reads those that are whole */
    DZ_TYPE_STRING,
    DZ_TYPE_ARRAY,
    DZ_TYPE_MAP,
    DZ_TYPE_PROCESS,
    DZ_TYPE_REF,
    DZ_TYPE_OTHER,
} dz_type;

/* A cursor over values. It owns nothing and may be copied by assignment; its results point into the
 * original bytes, so it is valid as long as they are: inside the callback that was given it, or until the
 * builder changes. The typed reads give true and move on. When the next value is of another type they give
 * false and stay where they are; a number or boolean of the caller's then keeps its value, which may be a
 * default. Where only the type matters, the place for the value may be NULL. */
typedef struct dz_reader {
    const uint8_t *at;
    const uint8_t *end;
    const dz_host *host; /* resolves process ids; NULL in a reader of a builder */
} dz_reader;

/* The type of the next value; DZ_TYPE_NONE at the end. */
DZ_API dz_type dz_reader_type(const dz_reader *reader);
DZ_API bool dz_reader_nil(dz_reader *reader);
DZ_API bool dz_reader_bool(dz_reader *reader, bool *out);
/* A whole number within int64, boxed 64-bit integers too. */
DZ_API bool dz_reader_int(dz_reader *reader, int64_t *out);
DZ_API bool dz_reader_number(dz_reader *reader, double *out);
/* The bytes are not zero-terminated. The text of a process id or ref counts as well: in Lua these are
 * strings, so whatever text a user gives may be one. To tell them apart, look at the type first. */
DZ_API bool dz_reader_string(dz_reader *reader, const char **out, size_t *len);
/* The text form of a process id or ref. */
DZ_API bool dz_reader_id_text(dz_reader *reader, const char **out, size_t *len);
/* A process id; only in readers that a host gave, and of hosts that it has met (else dz_reader_id_text
 * reads it). */
DZ_API bool dz_reader_process(dz_reader *reader, dz_process *out);
/* An array: its `count` elements are read next. An empty Lua table is an array of 0. */
DZ_API bool dz_reader_array(dz_reader *reader, uint32_t *count);
/* A map: `count` pairs of key and value are read next, in no particular order. */
DZ_API bool dz_reader_map(dz_reader *reader, uint32_t *count);
/* Passes over one whole value. False at the end. */
DZ_API bool dz_reader_skip(dz_reader *reader);
/* When the next value is a map with this string key: true, and *value reads its value. `reader` does not
 * move. */
DZ_API bool dz_reader_find(const dz_reader *reader, const char *key, dz_reader *value);
/* Does the next value equal this string? `reader` does not move. */
DZ_API bool dz_reader_is(const dz_reader *reader, const char *text);
/* Readable text of the next value for logs, as Lua would write it; cut to `size` bytes. Returns the length
 * written. */
DZ_API size_t dz_reader_print(const dz_reader *reader, char *out, size_t size);

/* Writes one value, piece by piece. Failures stick: check once, with dz_builder_error, or let the function
 * that takes the builder report it. An array is announced with its count and followed by so many values; a
 * map by so many pairs of key and value. */
typedef struct dz_builder dz_builder;

/* NULL when out of memory. The other functions treat NULL as a builder with that error, so it needs no
 * check; but an optional builder ("or NULL") then counts as left out. The caller frees it with
 * dz_builder_delete. */
DZ_API dz_builder *dz_builder_new(void);
DZ_API void dz_builder_delete(dz_builder *builder); /* NULL is fine */
/* Empty again, error forgotten, memory kept. */
DZ_API void dz_builder_clear(dz_builder *builder);
/* 0, or the first error: out_of_memory, too_large (16 MiB), too_deep (64 levels); bad_format when what was
 * written is not exactly one value, or a map has nil or NaN for a key; bad_argument for a process of
 * another host. */
DZ_API int dz_builder_error(const dz_builder *builder);
DZ_API void dz_builder_nil(dz_builder *builder);
DZ_API void dz_builder_bool(dz_builder *builder, bool value);
DZ_API void dz_builder_int(dz_builder *builder, int64_t value);
DZ_API void dz_builder_number(dz_builder *builder, double value);
/* `text` up to its zero byte; NULL writes nil. */
DZ_API void dz_builder_string(dz_builder *builder, const char *text);
DZ_API void dz_builder_bytes(dz_builder *builder, const void *data, size_t len);
/* No process writes nil. */
DZ_API void dz_builder_process(dz_builder *builder, const dz_host *host, dz_process process);
DZ_API void dz_builder_array(dz_builder *builder, uint32_t count);
DZ_API void dz_builder_map(dz_builder *builder, uint32_t count);
/* The next value of the reader, whole. */
DZ_API void dz_builder_copy(dz_builder *builder, const dz_reader *value);
/* The value of Lua code: an expression such as "{ children = { { id = 'c', behavior = 'counter' } } }", or
 * a chunk that returns one. It runs in a Lua state of its own, without a host, and must return data, not
 * functions. Returns 0 or the error, which sticks: script_error, bad_message, out_of_memory. On failure
 * *why (may be NULL) is a text the caller frees with free(), else NULL. */
DZ_API int dz_builder_lua(dz_builder *builder, const char *code, char **why);
/* A reader of what was written; valid until the builder changes. */
DZ_API dz_reader dz_builder_read(const dz_builder *builder);

/* ---------------------------------------------------------------------------------------- asking -------- */

/* The answer to a question: exactly once for each call that returned 0 (also when the host stops first: error
 * "closed"). err 0: `value` is the answer. Else `value` is the error as Lua would see it, a map with `code`
 * and `message`. */
typedef void (*dz_done)(void *ctx, int err, const dz_reader *value);

/* A place to wait for one answer, for threads that may wait: pass dz_answer_done and the answer as callback
 * and ctx.
 *
 *     dz_answer *answer = dz_answer_new();
 *     dz_host_call(host, dz_host_whereis(host, "counter"), message, 5000, dz_answer_done, answer);
 *     int err = dz_answer_wait(answer, &value);
 *     dz_answer_delete(answer);
 *
 * A call that could not ask leaves its error in the answer, so its result need not be looked at. */
typedef struct dz_answer dz_answer;
/* NULL when out of memory; asking and waiting with NULL gives that error. */
DZ_API dz_answer *dz_answer_new(void);
DZ_API void dz_answer_done(void *answer, int err, const dz_reader *value);
/* Waits for the answer; returns its err. *value (may be NULL) reads it until the next question or
 * dz_answer_delete. Without an earlier question it waits for ever. On the threads of the host that was
 * asked: cannot_wait. */
DZ_API int dz_answer_wait(dz_answer *answer, dz_reader *value);
/* The same for at most timeout_ms, then timeout: the question stands, and one may wait again, ask
 * something else (a late answer is dropped), or delete the answer. */
DZ_API int dz_answer_wait_for(dz_answer *answer, uint64_t timeout_ms, dz_reader *value);
/* Frees the answer; no thread may be waiting for it. NULL is fine. */
DZ_API void dz_answer_delete(dz_answer *answer);

/* How a process is made. Zero everything, then set what you need. */
typedef struct dz_spawn_options {
    const char *name;   /* local registered name, or NULL */
    const char *global; /* cluster-wide name, or NULL */
    const char *node;   /* node id, or NULL for this one */
    /* For init; 0: 5000, on another node 10000. A process that starts later is stopped. */
    uint64_t timeout_ms;
    uint32_t max_messages; /* in the mailbox; 0: default */
    uint64_t max_bytes;    /* in the mailbox; 0: default */
    bool own_worker;       /* a worker of its own, for code that blocks */
} dz_spawn_options;

/* Starts a process of a behaviour, or a supervisor of a spec, known by name (a Lua file, or a C
 * behaviour). `args` is an array handed to init, or NULL. The answer is its process id, once init has
 * returned; or behavior_not_found, init_failed, name_taken, timeout, noconnection. `options` may be NULL.
 * Errors, as for all functions below: bad_argument, out_of_memory, the builder's error, closed (the host
 * does not run); and invalid_node_id. `done` may be NULL in all of them: the answer is then dropped. */
DZ_API int dz_host_spawn(dz_host *host, const char *behavior, const dz_builder *args,
                         const dz_spawn_options *options, dz_done done, void *ctx);

/* Sends a message, fire and forget: `send` reaches handle_info, `cast` handle_cast. To a process that is
 * gone it is no error. Errors: overloaded (its mailbox, or the link to its node, is full: nothing was
 * sent), noconnection, bad_argument (`to` is of another host). */
DZ_API int dz_host_send(dz_host *host, dz_process to, const dz_builder *message);
DZ_API int dz_host_cast(dz_host *host, dz_process to, const dz_builder *message);

/* Asks a process; the answer is its reply, or timeout, noproc, noconnection, overloaded, call_failed,
 * unhandled_call. A late reply is dropped. Errors: noproc (`to` is none: the name was not registered),
 * overloaded, bad_argument (`to` is of another host). */
DZ_API int dz_host_call(dz_host *host, dz_process to, const dz_builder *message, uint64_t timeout_ms,
                        dz_done done, void *ctx);

/* Ends a process in order: it handles the messages sent before, then its terminate runs. A supervisor stops
 * its children first, in reverse order. The answer, nil, comes when the process is gone. When half of the time
 * is over, a handler that still waits is broken off; after timeout_ms the process is killed, and the answer is
 * timeout. `reason` NULL: "normal". Errors: as dz_host_call. */
DZ_API int dz_host_end(dz_host *host, dz_process process, const dz_builder *reason, uint64_t timeout_ms,
                       dz_done done, void *ctx);

/* The process with this name: locally registered, else cluster-wide, else none. Does not wait. */
DZ_API dz_process dz_host_whereis(dz_host *host, const char *name);

/* A process ended: exactly once for each monitor, unless it was taken back first. `reason` reads its exit
 * reason; "noproc" when it was gone before, "noconnection" when its node was lost. */
typedef void (*dz_down)(void *ctx, dz_process process, const dz_reader *reason);

/* Watches a process. *monitor (may be NULL) names the watch for dz_host_demonitor; 0 is none. Errors: as
 * dz_host_call. */
DZ_API int dz_host_monitor(dz_host *host, dz_process process, dz_down down, void *ctx, uint64_t *monitor);
/* True: `down` did not run and never will. False: it has run, runs right now, or the number is unknown. */
DZ_API bool dz_host_demonitor(dz_host *host, uint64_t monitor);

/* ---------------------------------------------------------------------------------------- supervisors --- */

/* Starts a supervisor from a spec: the map that dozor.supervisor.start takes (children, strategy, ...).
 * The answer is its process id, once its children run; or invalid_spec, child_start_failed and the others of
 * supervisor.start. dz_host_end stops it. */
DZ_API int dz_host_start_supervisor(dz_host *host, const dz_builder *spec, dz_done done, void *ctx);

/* Requests to a supervisor on any node. The answer is supervisor_not_found if that process is none. A
 * supervisor handles one request at a time; only its children's timeouts limit the wait.
 *
 * Starts one more child, behind all others. `child` is a child's spec (a map), or under simple_one_for_one
 * the array of args that follow the template's. The answer reads its process id, and behind it the child's
 * id; or duplicate_child, child_start_failed and the others of supervisor.start_child. */
DZ_API int dz_host_start_child(dz_host *host, dz_process supervisor, const dz_builder *child, dz_done done,
                               void *ctx);
/* Ends a child wherever it lives and forgets it. The answer is nil, or child_not_found. */
DZ_API int dz_host_terminate_child(dz_host *host, dz_process supervisor, const char *id, dz_done done,
                                   void *ctx);
/* Stops a child if it runs and starts it again, which does not count as a restart. The answer is its new
 * process id; or child_not_found, child_start_failed. */
DZ_API int dz_host_restart_child(dz_host *host, dz_process supervisor, const char *id, dz_done done,
                                 void *ctx);
/* The answer is the list of the children's records in the order of their start: maps with id, pid,
 * node_id, status, restart_count, started_at, spec, epoch. */
DZ_API int dz_host_children(dz_host *host, dz_process supervisor, dz_done done, void *ctx);
/* The answer is one child's record, or nil. */
DZ_API int dz_host_child(dz_host *host, dz_process supervisor, const char *id, dz_done done, void *ctx);
/* The answer is a map with the supervisor's figures: id, strategy, child_count, children_by_node,
 * total_restarts, node_failure_restarts, started_at (ms since 1970), uptime_ms. */
DZ_API int dz_host_stats(dz_host *host, dz_process supervisor, dz_done done, void *ctx);

/* ------------------------------------------------------------------------------------ cluster, events --- */

/* Joins a cluster: the map that dozor.cluster.start takes (node_name, host, port, seeds, secret, ...). The
 * answer is the node id, after the first exchange with every seed that answers; or invalid_config,
 * invalid_node_id, address_in_use, already_started. */
DZ_API int dz_host_cluster_start(dz_host *host, const dz_builder *config, dz_done done, void *ctx);
/* Leaves it; the answer is nil. */
DZ_API int dz_host_cluster_stop(dz_host *host, dz_done done, void *ctx);
/* The answer is the list of node records, this node first. */
DZ_API int dz_host_cluster_nodes(dz_host *host, dz_done done, void *ctx);

/* Called once for each event, in the order of `seq`. The event is a map with `type`, `timestamp`, `seq` and
 * the fields of its type; the reader is valid until the handler returns. */
typedef void (*dz_event)(void *ctx, const dz_reader *event);

typedef struct dz_subscription dz_subscription;

/* Calls `handler` for this node's events (with `cluster` also those of the others). `types` limits them to
 * these, at most 64; count 0: all. The subscription ends with dz_host_unsubscribe or with the host, which
 * frees it. Errors: bad_argument (also for an unknown type), out_of_memory, closed. */
DZ_API int dz_host_subscribe(dz_host *host, const char *const *types, size_t count, bool cluster,
                             dz_event handler, void *ctx, dz_subscription **out);
/* No call of the handler begins after this returns. Frees the subscription; NULL is fine. Waits for a handler
 * that runs on another thread; the handler itself may call it. After dz_host_wait, the handler first gets the
 * events that are left. */
DZ_API void dz_host_unsubscribe(dz_host *host, dz_subscription *subscription);

/* A node as a selector sees it: read from the list `nodes`, the local node first, of maps with id, name,
 * host, port, status, process_count, uptime_ms, last_heartbeat_at, incarnation, attributes. Write the
 * chosen node's id, zero-terminated, to `out` (`size` bytes) and return 0; anything else is "no available
 * node". Runs on a thread that all C selectors of the host share. A selector that takes more than a second
 * counts as failed, and delays the other C selectors until it returns. After max_turn_ms its thread is
 * abandoned and replaced, as for a C behaviour. */
typedef int (*dz_selector)(void *ctx, const dz_reader *nodes, const char *child_id, char *out, size_t size);

/* Registers a selector by name, for specs with node_selector = { selector = NAME }. At any time before its
 * first use; repeating a registration is no error. `ctx` is passed to it. Errors: exists (another selector
 * has the name), too_large (64 of them), bad_argument, out_of_memory. */
DZ_API int dz_host_register_selector(dz_host *host, const char *name, dz_selector selector, void *ctx);

/* --------------------------------------------------------------------------------------- C behaviours --- */

/* The process a callback runs for; valid inside that callback only. */
typedef struct dz_context dz_context;

/* The sender of a call, for an answer that comes later. It may be kept and copied, and used once, in any
 * callback of any process of this host. */
typedef struct dz_from {
    uint32_t opaque[4];
    uint64_t number;
} dz_from;

/* Results of a `call` callback besides 0 (the reply was built) and errors. */
#define DZ_NO_REPLY  1 /* the answer comes later, with dz_context_reply */
#define DZ_UNHANDLED 2 /* the message was not taken: the caller gets unhandled_call, the process lives */

/* A behaviour in C. Callbacks run on the worker the process lives on, one at a time for one process, for
 * different processes of the behaviour at once on several workers. They must not wait. All but `init` may
 * be NULL. A callback that returns anything else than 0 (and the two above) has failed: its process ends
 * with the reason { code = "error", message = }, whose message dz_context_fail sets, else it is the text
 * of an error that a function of this header gave; its supervisor treats that as a crash. A callback that
 * takes longer than max_turn_ms, or whose process is killed and that does not return, costs its worker:
 * the processes there end (worker_stuck), supervised ones start again on a fresh worker. The callback
 * itself cannot be stopped: it goes on beside its successor until it returns or calls a dz_context
 * function, which never returns. A long callback should check dz_context_is_lost now and then. The stack
 * and memory of its thread are lost, locks it holds stay held, and neither `terminate` nor `free_state`
 * runs for the C processes of that worker. Run blocking work on a thread of your own, which notifies the
 * process (dz_host_cast) when it is done. */
typedef struct dz_native_behavior {
    size_t size; /* sizeof(dz_native_behavior) */
    /* `args` reads an array. *state is the process's own from here on; it is freed in `terminate` or
     * `free_state`. A failure refuses the start (init_failed). */
    int (*init)(dz_context *context, dz_reader *args, void **state);
    /* Build the reply and return 0, or DZ_NO_REPLY, DZ_UNHANDLED, or an error. */
    int (*call)(dz_context *context, void *state, dz_reader *message, dz_from from, dz_builder *reply);
    int (*cast)(dz_context *context, void *state, dz_reader *message);
    /* Sends, timers, and { type = "down" | "exit" | "name_conflict", ... }. */
    int (*info)(dz_context *context, void *state, dz_reader *message);
    /* Runs at every end but a kill and the loss of the worker. */
    void (*terminate)(dz_context *context, void *state, dz_reader *reason);
    /* Runs last, however the process ended (after a successful init), unless its worker was lost. */
    void (*free_state)(void *state);
} dz_native_behavior;

/* Registers a behaviour by name; specs and spawns name it like a Lua one, also from other nodes.
 * `behavior` is copied. Before dz_host_start, or at any time after, but before its first use; repeating a
 * registration is no error. Errors: exists (the name is that of another C behaviour), bad_argument (also
 * for a wrong `size`), out_of_memory. */
DZ_API int dz_host_register_behavior(dz_host *host, const char *name, const dz_native_behavior *behavior);

DZ_API dz_host *dz_context_host(dz_context *context);
DZ_API dz_process dz_context_self(dz_context *context);
/* This callback took too long and its worker was given up: another process may be doing its work by now.
 * It should touch nothing any more and return. Never waits; valid also after dz_host_free. */
DZ_API bool dz_context_is_lost(dz_context *context);
/* The text of the error that the callback is about to return. Copied, up to 255 bytes. Returns `err`, so
 * that one can `return dz_context_fail(context, -1, "no such file")`. */
DZ_API int dz_context_fail(dz_context *context, int err, const char *message);
/* This process ends, with this reason (NULL: "normal"), when the callback returns. */
DZ_API void dz_context_exit(dz_context *context, const dz_builder *reason);
/* To a process that is gone it is no error. Errors: overloaded (its mailbox, or the link to its node, is
 * full: nothing was sent. A callback does not wait for room; it may try again later, with
 * dz_context_send_after to itself), noconnection, out_of_memory, bad_argument (`to` is of another host),
 * the builder's. */
DZ_API int dz_context_send(dz_context *context, dz_process to, const dz_builder *message);
DZ_API int dz_context_cast(dz_context *context, dz_process to, const dz_builder *message);
/* Answers, from any process of the host. Errors: the builder's, bad_argument (`from` is of another host).
 * An answer for which the link to the caller's node has no room becomes the error overloaded there. */
DZ_API int dz_context_reply(dz_context *context, dz_from from, const dz_builder *value);
/* A message to this process itself, to `info`, after delay_ms. */
DZ_API int dz_context_send_after(dz_context *context, uint64_t delay_ms, const dz_builder *message);
/* The same; *timer (may be NULL) names it for dz_context_cancel_timer; 0 is none. */
DZ_API int dz_context_start_timer(dz_context *context, uint64_t delay_ms, const dz_builder *message,
                                  uint64_t *timer);
/* True: its message will not come. False: it has been sent, and may still be in the mailbox. */
DZ_API bool dz_context_cancel_timer(dz_context *context, uint64_t timer);
/* Asks another process without waiting. `info` gets the answer once, as { type = "reply", number =, value
 * = } or, where there is none, { type = "reply", number =, error = { code =, message = } }: timeout,
 * noproc, noconnection, call_failed, unhandled_call. *number (may be NULL) says which question it is.
 * Errors: as dz_host_call. */
DZ_API int dz_context_call(dz_context *context, dz_process to, const dz_builder *message, uint64_t timeout_ms,
                           uint64_t *number);
/* `info` gets { type = "down", ref =, pid =, reason = } once. Errors, as for a link: noproc (there is no
 * process in `other`), bad_argument (it is of another host), out_of_memory. */
DZ_API int dz_context_monitor(dz_context *context, dz_process other);
/* Links two processes: the abnormal end of one ends the other, unless that traps exits. Its `info` then
 * gets { type = "exit", pid =, reason = }. */
DZ_API int dz_context_link(dz_context *context, dz_process other);
DZ_API void dz_context_trap_exit(dz_context *context, bool trap);
/* A line in the host's log; level as in the options. */
DZ_API void dz_context_log(dz_context *context, const char *level, const char *text);

/* ------------------------------------------------------------------------------ functions for Lua --- */

/* A function that Lua code gets by `require` and calls like any other. `args` reads the array of its
 * arguments. The call returns the value built in `result`, if any. Any other result than 0 raises an error
 * at the caller's line; a text built in `result` is then its message. Runs on the worker of the process
 * that calls, for several processes at once on several workers. It delays the other processes of that
 * worker, so it should not wait. */
typedef int (*dz_function)(void *ctx, dz_reader *args, dz_builder *result);

/* After dz_host_register_function(host, "sensors.read", read, ctx) Lua code says
 *
 *     local read = require "sensors.read"
 *     print(read("door", 3))
 *
 * At any time before the first `require` of the name; files of that name are not looked for. Repeating a
 * registration is no error. `ctx` is passed to the function. Errors: exists (the name is registered for
 * something else, is a library of LuaJIT such as "bit", or is "dozor" or begins with "dozor."), bad_argument,
 * out_of_memory. */
DZ_API int dz_host_register_function(dz_host *host, const char *name, dz_function function, void *ctx);

struct lua_State;
/* The same for a module written with Lua's own C API: `open` is its luaopen_* function, called once on
 * each worker that requires the module. Compile it with dozor's copy of the LuaJIT headers: <dozor/lua.h> and
 * <dozor/lauxlib.h>, or -I$(pkg-config --variable=luaincludedir dozor) for a source that includes <lua.h>. They
 * bind it to the LuaJIT inside dozor, also in a program that has another Lua. */
DZ_API int dz_host_register_module(dz_host *host, const char *name, int (*open)(struct lua_State *L));

/* ------------------------------------------------------------------------------------------- plug-ins --- */

/* The entry point of a plug-in (a shared library). It is called with the host, to register behaviours and
 * selectors. 0, or an error that refuses the plug-in. Loaded by `dozor run --plugin`, dozor.load_native or
 * the function below; each time it is called again. The program that loads it has the functions of this
 * header:
 *
 *     cc -shared -fPIC plugin.c $(pkg-config --cflags dozor) -o plugin.so */
DZ_API int dozor_plugin(dz_host *host);

/* The number of the binary interface that this header describes. Code compiled with it carries the number,
 * and a plug-in with another number is refused (version_mismatch) instead of crashing the program. */
#define DZ_ABI 1
#if defined(__GNUC__)
extern DZ_API const unsigned dozor_plugin_abi __attribute__((weak));
const unsigned dozor_plugin_abi = DZ_ABI;
#endif

typedef int (*dz_plugin)(dz_host *host);
#define DZ_PLUGIN_ENTRY "dozor_plugin"

/* Loads a plug-in and calls its dozor_plugin. It stays loaded for the life of the program. On failure *why
 * (may be NULL) is a text the caller frees with free(), else NULL. Errors: io (it cannot be loaded),
 * bad_argument (no path, no entry point), version_mismatch (it was built for another DZ_ABI), the
 * plug-in's own. */
DZ_API int dz_host_load_plugin(dz_host *host, const char *path, char **why);

#ifdef __cplusplus
}
#endif

#endif
