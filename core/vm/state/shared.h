/* shared.h - the data shared by all Lua states of a host, and the host functions that those states call.
 * Owns:    documented for each member.
 * Threads: filled by the host before the first state is created; constant afterwards unless noted
 *          otherwise.
 * Fails:   documented for each member. */
#ifndef VM_STATE_SHARED_H
#define VM_STATE_SHARED_H

#include <lua.h>
#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>
#include "base/buf.h"
#include "base/map.h"
#include "proc/groups/roster.h"
#include "proc/rt.h"
#include "proc/spawn.h"
#include "vm/state/behavior.h"

struct coverage;
struct line_queue;
struct metrics;
struct proc;
struct sched;
struct selectors;

/* The running profile (profile.h). A zeroed struct is ready for use. */
struct profiler {
    _Atomic uint64_t receiver; /* the table_key of the process that gets the samples, which may have exited */
    _Atomic uint32_t periods;  /* the CPU time of all workers since that process has asked for them */
};

/* Simulated files that survive the restart of a simulated host. They contain the records and leases of the
 * node's store, and the values that the script has asked the simulator to remember. When a host crashes but
 * its machine stays up, VM_FILE_WILL is appended to VM_FILE_DEATHS (lua/dozor/store/simulated.lua). */
enum vm_file { VM_FILE_STORE, VM_FILE_LEASES, VM_FILE_DEATHS, VM_FILE_WILL, VM_FILE_NOTES, VM_FILE_STUBS };

/* The simulator functions that implement `dozor.sim`. They are called while a process is running. */
struct vm_simulation {
    void *ctx;
    uint64_t seed;
    const char *faults; /* the names of the faults that the run injects, each followed by a space */
    /* Returns the phase of the run as a static string: "storm" (faults are being injected), "calm" (all
     * faults have been repaired) or "settled" (the cluster has had time to recover). Returns NULL in a run
     * without faults. */
    const char *(*phase)(void *ctx);
    /* With `dozor sim --upgrade`, returns true once the first node has been asked to stop for its upgrade.
     * Otherwise NULL. */
    bool (*is_deploying)(void *ctx);
    /* Registers a check and returns its number. The text is copied. */
    uint32_t (*check)(void *ctx, const char *name, size_t len);
    /* Reports that the check passed this time. */
    void (*held)(void *ctx, uint32_t number);
    /* Reports that the check failed, which fails the run. */
    void (*failed)(void *ctx, uint32_t number, const char *why, size_t len);
    /* Adds a line to the trace. */
    void (*note)(void *ctx, const char *text, size_t len);
    /* Returns the contents of a file from offset `from`. The returned bytes stay unchanged until the next
     * write. */
    const uint8_t *(*read)(void *ctx, enum vm_file file, size_t from, size_t *len);
    /* Writes at offset `at` and discards the previous contents from there on. Returns false if the write
     * failed or its outcome is unknown. */
    bool (*write)(void *ctx, enum vm_file file, size_t at, const void *data, size_t len, bool flush);
    /* Returns how often this host's store connections have hung, and sets *all to true while new connections
     * hang too. lua/dozor/store/simulated.lua chooses which of several connections are hit. */
    uint32_t (*hangs)(void *ctx, bool *all);
    /* Returns the true Unix time, from which the wall clock of each host differs by an offset. */
    uint64_t (*true_wall_ms)(void *ctx);
    /* Sets that offset for this host, until it restarts. */
    void (*skew_wall_clock)(void *ctx, int64_t offset_ms);
    /* Starts or crashes another node once the calling process yields. `attributes` is an encoded map for a
     * node that starts, or empty; it is copied. NULL except in `dozor test`. */
    void (*power)(void *ctx, uint32_t host, bool on, struct str attributes);
    /* Whether no other node is running or about to start. NULL except in `dozor test`. */
    bool (*is_alone)(void *ctx);
    /* Sets the wall clocks of all nodes to this Unix time, or with 0 takes back all such changes. NULL except
     * in `dozor test`. */
    void (*set_wall_ms)(void *ctx, uint64_t ms);
    /* Returns the log output since the buffer was last emptied. NULL except in `dozor test`. */
    struct buf *(*logged)(void *ctx);
};

/* A module that the program has registered for `require`. */
struct vm_module {
    int (*open)(lua_State *L); /* creates the module, like luaopen_*; NULL if `function` is used instead */
    void *function; /* if set, the module is this one function, called through vm_shared.call_function */
};

/* The operations that the failover code performs on a behaviour written in C. */
enum vm_native_step {
    NATIVE_INIT,
    NATIVE_CALL,
    NATIVE_CAST,
    NATIVE_INFO,
    NATIVE_TERMINATE,
    NATIVE_SAVE,
    NATIVE_RESTORE,
    NATIVE_UPGRADE,
    NATIVE_END_TURN,   /* not a callback: begins the exit that a callback has requested */
    NATIVE_IS_WAITING, /* not a callback: returns 1 while the process waits for a reply or a descriptor */
    NATIVE_HAS_TIMER,  /* not a callback: returns 1 while the process has a timer that has yet to fire */
    NATIVE_STEPS,
};

/* The results of a callback, besides 0 and the errors. */
enum vm_native_result { NATIVE_NO_REPLY = 1, NATIVE_UNHANDLED };

/* The properties of a C behaviour that Lua needs. */
struct vm_native {
    uint32_t version;
    bool has[NATIVE_STEPS]; /* which optional callbacks the behaviour implements */
    const uint8_t *indexes; /* encoded as in a Lua behaviour; valid for the lifetime of the host */
    size_t indexes_len;     /* 0: none */
    const uint8_t *history; /* likewise */
    size_t history_len;
    uint64_t backoff_first_ms, backoff_max_ms; /* 0: the default */
};

struct vm_native_call {
    enum vm_native_step step;
    const char *name; /* for NATIVE_INIT: the behaviour's name */
    struct ref from;  /* for NATIVE_CALL: the caller */
    uint32_t version; /* for NATIVE_UPGRADE: the version of the stored record */
    /* For NATIVE_CAST: the id, the attempt and the time of a durable message, or NULL and zeros. */
    const char *delivery_id;
    uint64_t attempt;
    uint64_t enqueued_at_ms;
    uint64_t token; /* the fencing token; 0: unchanged */
    /* On entry, contains the argument. On return, contains an array of results, or an error message. The
     * buffer may be empty in both cases. */
    struct buf *value;
};

/* The data that all Lua states of a host share. The host fills in this data before the first vm_new and never
 * changes it afterwards. */
struct vm_shared {
    struct rt *rt;
    struct sched *sched; /* used for own_worker; if NULL, own_worker is rejected */
    struct metrics *metrics;
    struct rosters *rosters;
    struct behaviors *behaviors; /* has its own lock */
    struct selectors *selectors; /* has its own lock; NULL: names of selector functions are not stored */
    /* Counter that gives each Lua state a number. The number is part of that state's function references. */
    _Atomic uint32_t generations;
    atomic_bool has_c_behaviors; /* the program or a plug-in has registered a behaviour in C */
    atomic_bool is_unset_user_claimed, has_unset_user; /* see lib/environment.c */
    char unset_user[64];                               /* a variable's name, written once */
    const char *script_dir;                            /* the first directory in package.path; NULL: none */
    const char *store;                                 /* the value of the host option; NULL: not set */
    bool store_flush;
    uint32_t store_connections; /* 0 counts as 1 */
    uint64_t shutdown_timeout_ms;
    const char *store_prefix; /* the value of the host option; NULL: not set */
    /* `nodes` and `start` of the boot message (cli/boot.h), as terms that outlive the host. `s` is NULL
     * without a cluster config. */
    struct str configured_nodes;
    struct str configured_start;
    uint64_t expect_nodes; /* the host's option; 0 if it is not set */
    const char *agent;     /* the program that provides the `agent` command; NULL: `dozor` on the PATH */
    /* If not NULL: the JIT is off, the time is read from struct env, luv has no event loop, and runaway code
     * is detected by counting instructions. */
    const struct vm_simulation *simulation;
    struct crash_tally *crashes; /* has its own lock; NULL except under `dozor test` and `dozor sim` */
    struct coverage *coverage;   /* has its own lock; NULL except under `dozor test --coverage` */
    bool hostless;      /* the state only evaluates a file (eval.h): no process and no event loop ever runs */
    uint64_t memory_mb; /* soft memory limit of each Lua state; 0: it follows the node's memory */
    /* The memory of the machine or container in bytes, divided by the number of workers, or 0 if that memory
     * is unknown. This value is not a limit. */
    uint64_t memory_share;
    /* Timers of lost workers; used only by the system thread; empty when zeroed. */
    struct map inherited_timers;
    void *ctx; /* passed to the functions below */
    /* True if a C behaviour of this name is registered. NULL if the host has no C behaviours. Any thread. */
    bool (*c_behavior_exists)(void *ctx, const char *name, size_t len);
    /* Implements dozor.load_plugin. Returns 0 on success. On failure, returns an error code and sets *why to
     * a string that is valid at least until the next call. If this pointer is NULL, dozor.load_plugin
     * fails. */
    int (*load_plugin)(void *ctx, const char *path, const char **why);
    /* Begins a graceful shutdown of the host; returns false if one has already begun. `why` (may be NULL)
     * describes a failed start-up, and is logged. Such a call is ignored during a shutdown, which itself
     * makes starts fail. NULL if the host has no shutdown function. Any thread. */
    bool (*shutdown)(void *ctx, struct thread *t, int exit_code, const char *why);
    struct line_queue *output;  /* for stdout; has its own lock */
    atomic_bool is_output_lost; /* the last line for stdout was dropped, which has been logged */
    struct profiler profiler;
    /* Returns false if the program has not registered a module of this name. NULL if the program has no
     * modules. Any thread. */
    bool (*find_module)(void *ctx, const char *name, size_t len, struct vm_module *out);
    /* On entry, `value` contains the array of arguments. On return it contains the result, or an error
     * message, or nothing. */
    int (*call_function)(void *ctx, void *function, struct buf *value);
    /* Returns false if there is no C behaviour of this name. NULL if the host has no C behaviours. Any
     * thread. */
    bool (*describe_native)(void *ctx, const char *name, size_t len, struct vm_native *out);
    /* Runs one operation (enum vm_native_step) for the current process. Returns the callback's result, which
     * is negative after an error. */
    int (*run_native)(void *ctx, struct thread *t, struct proc *p, const struct vm_native_call *call);
    /* Returns the process that sends messages to addresses on behalf of C code, or PID_NONE. NULL if the host
     * has no such process. Any thread. */
    struct pid (*gateway)(void *ctx);
};

#endif
