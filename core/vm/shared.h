/* shared.h - the data shared by all Lua states of a host, and the host functions that they call.
 * Owns:    documented for each member.
 * Threads: filled by the host before the first state is created; constant afterwards unless noted
 *          otherwise.
 * Fails:   documented for each member. */
#ifndef VM_SHARED_H
#define VM_SHARED_H

#include <lua.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include "base/buf.h"
#include "base/map.h"
#include "proc/rt.h"
#include "vm/behavior.h"

struct metrics;
struct proc;
struct sched;
struct selectors;

/* The state of a host's stdout. Ready when zeroed. */
struct printer {
    _Atomic uint64_t line_of; /* slot << 32 | gen of the process whose line is half written; 0: none */
    _Atomic bool failing;     /* the last line could not be written; the failure has been logged */
    _Atomic int to;           /* kind of descriptor that stdout is (enum of output.c) */
};

/* Files that outlive the hosts of a simulator: the records and leases of the node's store, and the values
 * that the run was asked to remember. When a host crashes but its machine stays up, VM_FILE_WILL is
 * appended to VM_FILE_DEATHS (lua/dozor/store/simulated.lua). */
enum vm_file { VM_FILE_STORE, VM_FILE_LEASES, VM_FILE_DEATHS, VM_FILE_WILL, VM_FILE_NOTES, VM_FILE_STUBS };

/* The simulator's functions behind `dozor.sim`. Called from turns. */
struct vm_simulation {
    void *ctx;
    uint64_t seed;
    /* Returns a static string: "storm", "calm" (all faults have healed) or "settled" (they healed long
     * enough ago). NULL in a run without faults. */
    const char *(*phase)(void *ctx);
    /* Registers a check and returns its number. The text is copied. */
    uint32_t (*check)(void *ctx, const char *name, size_t len);
    /* Reports that the check passed in this round. */
    void (*held)(void *ctx, uint32_t number);
    /* Reports that the check failed, which fails the run. */
    void (*failed)(void *ctx, uint32_t number, const char *why, size_t len);
    /* Adds a line to the trace. */
    void (*note)(void *ctx, const char *text, size_t len);
    /* Returns the contents of a file from offset `from`. They stay unchanged until the next write. */
    const uint8_t *(*read)(void *ctx, enum vm_file file, size_t from, size_t *len);
    /* Writes at offset `at` and discards the previous contents from there on. Returns false if the write
     * failed or its outcome is unknown. */
    bool (*write)(void *ctx, enum vm_file file, size_t at, const void *data, size_t len, bool flush);
    /* Starts or crashes another node after this turn. NULL except in `dozor test`. */
    void (*power)(void *ctx, uint32_t host, bool on);
    /* Returns the log output since the buffer was last emptied. NULL except in `dozor test`. */
    struct buf *(*logged)(void *ctx);
};

/* A module that the program has registered for `require`. */
struct vm_module {
    int (*open)(lua_State *L); /* creates the module, like luaopen_*; NULL if `function` is used */
    void *function;            /* the module is a function that vm_shared.call_function calls */
};

/* The steps of an owner whose behaviour is written in C. lua/dozor/failover/native.lua has the same list. */
enum vm_native_step {
    NATIVE_INIT,
    NATIVE_CALL,
    NATIVE_CAST,
    NATIVE_INFO,
    NATIVE_TERMINATE,
    NATIVE_SAVE,
    NATIVE_RESTORE,
    NATIVE_UPGRADE,
    NATIVE_END_TURN,     /* no callback: begins the exit that a callback has requested */
    NATIVE_AWAITS_REPLY, /* no callback: the result is 1 while a call of the process is unanswered */
    NATIVE_STEPS,
};

/* The properties of a C behaviour that Lua needs. */
struct vm_native {
    uint32_t version;
    bool has[NATIVE_STEPS]; /* the optional callbacks */
};

struct vm_native_call {
    enum vm_native_step step;
    const char *name; /* NATIVE_INIT: the behaviour */
    struct ref from;  /* NATIVE_CALL */
    uint32_t version; /* NATIVE_UPGRADE: the version of the record */
    uint64_t token;   /* the fencing token; 0: unchanged */
    /* On entry, the argument. On return, an array of results, or a message after an error; either may be
     * empty. */
    struct buf *value;
};

/* The data that all Lua states of a host share. Filled by the host before the first vm_new, constant
 * afterwards. */
struct vm_shared {
    struct rt *rt;
    struct sched *sched; /* for own_worker; NULL: refused */
    struct metrics *metrics;
    struct behaviors *behaviors;  /* has its own lock */
    struct selectors *selectors;  /* has its own lock; NULL: names of selector functions are not stored */
    _Atomic uint32_t generations; /* numbers the Lua states; function references include the number */
    const char *script_dir;       /* package.path begins with it; NULL: none */
    const char *store;            /* the host's option; NULL: not given */
    bool store_flush;
    const char *store_prefix; /* the host's option; NULL: not given */
    const uint8_t *ensure;    /* a cluster config's `ensure`, as a term that outlives the host; NULL: none */
    size_t ensure_len;
    const char *agent; /* the program that provides the `agent` command; NULL: `dozor` on the PATH */
    /* If not NULL: the JIT is off, time comes from env, luv is unavailable, and runaway code is detected
     * by counting instructions. */
    const struct vm_simulation *simulation;
    uint64_t memory_mb;          /* soft limit of one state; 0: none */
    struct map inherited_timers; /* timers of lost workers; system thread only; zeroed: none */
    void *ctx;                   /* for the functions below */
    /* True if a C behaviour of this name is registered. NULL if the host has no C behaviours. Any thread. */
    bool (*c_behavior_exists)(void *ctx, const char *name, size_t len);
    /* dozor.load_native: 0 or an error code with *why (static or until the next call). NULL: refused. */
    int (*load_native)(void *ctx, const char *path, const char **why);
    /* Begins a graceful shutdown of the host; returns false if one has already begun. `why` (may be NULL)
     * is logged as the reason. NULL if the host has no shutdown function. Any thread. */
    bool (*shutdown)(void *ctx, struct thread *t, int exit_code, const char *why);
    struct printer printer;
    /* False if the program has registered no such module. NULL if it has no modules. Any thread. */
    bool (*find_module)(void *ctx, const char *name, size_t len, struct vm_module *out);
    /* On entry, `value` contains the array of arguments. On return it contains the result, or a message
     * after an error; it is empty if there is neither. */
    int (*call_function)(void *ctx, void *function, struct buf *value);
    /* False if there is no C behaviour of this name. NULL: there are none. Any thread. */
    bool (*describe_native)(void *ctx, const char *name, size_t len, struct vm_native *out);
    /* Runs one step for the current process. Returns the callback's result, which is negative after an error. */
    int (*run_native)(void *ctx, struct thread *t, struct proc *p, const struct vm_native_call *call);
    /* The process that sends to addresses for C code, or none. NULL: there is none. Any thread. */
    struct pid (*gateway)(void *ctx);
};

#endif
