/* shared.h - what all Lua states of a host share, and what they ask of it.
 * Owns:    what its members say.
 * Threads: filled by the host before the first state is made, constant afterwards, but for what says otherwise.
 * Fails:   as each member says. */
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
    _Atomic bool failing;     /* the last line was lost, which was logged */
    _Atomic int to;           /* kind of descriptor that stdout is (enum of output.c) */
};

/* Files that outlive the hosts of a simulator: the records and leases of the node's store, and what the run
 * was told to remember. When a host crashes and its machine does not, its will is appended to the store's
 * deaths (lua/dozor/store/simulated.lua). */
enum vm_file { VM_FILE_STORE, VM_FILE_LEASES, VM_FILE_DEATHS, VM_FILE_WILL, VM_FILE_NOTES, VM_FILE_STUBS };

/* The simulator's functions behind `dozor.sim`. Called from turns. */
struct vm_simulation {
    void *ctx;
    uint64_t seed;
    /* "storm", "calm" (all has healed), "settled" (long enough ago); a static text. NULL in a run without faults. */
    const char *(*phase)(void *ctx);
    /* Registers a check and returns its number. The text is copied. */
    uint32_t (*check)(void *ctx, const char *name, size_t len);
    /* The check held in this round. */
    void (*held)(void *ctx, uint32_t number);
    /* The check failed, and so has the run. */
    void (*failed)(void *ctx, uint32_t number, const char *why, size_t len);
    /* A line for the trace. */
    void (*note)(void *ctx, const char *text, size_t len);
    /* The bytes of a file from `from` on: constant until the next write. */
    const uint8_t *(*read)(void *ctx, enum vm_file file, size_t from, size_t *len);
    /* Puts bytes at `at` and cuts off what was behind that. False: it did not work, or nobody can know. */
    bool (*write)(void *ctx, enum vm_file file, size_t at, const void *data, size_t len, bool flush);
    /* Only in `dozor test`, else NULL: starts or crashes another node after this turn; */
    void (*power)(void *ctx, uint32_t host, bool on);
    /* and what was logged since it was emptied. */
    struct buf *(*logged)(void *ctx);
};

/* A module that the program has registered for `require`. */
struct vm_module {
    int (*open)(lua_State *L); /* makes the module, as luaopen_* does; or NULL: */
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

/* A C behaviour, as far as Lua needs to know it. */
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
    /* The argument. Afterwards it holds an array of results or nothing, and after an error a message or nothing. */
    struct buf *value;
};

/* The data that all Lua states of a host share. Filled by the host before the first vm_new, constant
 * afterwards. */
struct vm_shared {
    struct rt *rt;
    struct sched *sched; /* for own_worker; NULL: refused */
    struct metrics *metrics;
    struct behaviors *behaviors;  /* locked inside */
    struct selectors *selectors;  /* locked inside; NULL: names of selector functions are not kept */
    _Atomic uint32_t generations; /* of Lua states: function references name theirs */
    const char *script_dir;       /* package.path begins with it; NULL: none */
    const char *store;            /* the host's option; NULL: not given */
    bool store_flush;
    const char *store_prefix; /* the same */
    const uint8_t *ensure;    /* a cluster config's `ensure`, as a term that outlives the host; NULL: none */
    size_t ensure_len;
    const char *agent; /* the program that has the command `agent`; NULL: `dozor` on the PATH */
    const struct vm_simulation *simulation; /* not NULL: JIT off, time from env, no luv, runaway by count */
    uint64_t memory_mb;                     /* soft limit of one state; 0: none */
    struct map inherited_timers;            /* those of lost workers; the system thread's. Zeroed: none */
    void *ctx;                              /* for the functions below */
    /* Is a C behaviour of this name registered? NULL: there are none. Any thread. */
    bool (*c_behavior_exists)(void *ctx, const char *name, size_t len);
    /* dozor.load_native: 0 or an error code with *why (static or until the next call). NULL: refused. */
    int (*load_native)(void *ctx, const char *path, const char **why);
    /* Begins the orderly stop of the host; false when it had begun. `why` (may be NULL) is logged as the reason for it. NULL:
     * there is none. Any thread. */
    bool (*shutdown)(void *ctx, struct thread *t, int exit_code, const char *why);
    struct printer printer;
    /* False: the program has no such module. NULL: it has none. Any thread. */
    bool (*find_module)(void *ctx, const char *name, size_t len, struct vm_module *out);
    /* `value` holds the array of the arguments, afterwards the result, or with an error a text; empty: none. */
    int (*call_function)(void *ctx, void *function, struct buf *value);
    /* False if there is no C behaviour of this name. NULL: there are none. Any thread. */
    bool (*describe_native)(void *ctx, const char *name, size_t len, struct vm_native *out);
    /* Runs one step for the current process. Returns the callback's result, which is negative after an error. */
    int (*run_native)(void *ctx, struct thread *t, struct proc *p, const struct vm_native_call *call);
    /* The process that sends to addresses for C code, or none. NULL: there is none. Any thread. */
    struct pid (*gateway)(void *ctx);
};

#endif
