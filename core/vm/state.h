/* state.h - the data of one Lua state, shared by most files of core/vm. Each function on them is declared by the
 * header of the file that defines it. From the outside in: vm and open make a state, lib_* are called by Lua; turn,
 * callback, ending and start run processes; unsent and wait park them; encode and decode carry their values.
 * Threads: the owning worker only.
 *
 * A Lua process is a bare struct proc: kind_data is its coroutine while it has one (struct co),
 * kind_state its behaviour (struct handlers, NULL for a plain process), kind_index its state's number in
 * vm.states (0: none).
 */
#ifndef VM_STATE_H
#define VM_STATE_H

#include "base/list.h"
#include "base/map.h"
#include "proc/crash_rate.h"
#include "proc/process.h"
#include "proc/send.h"
#include "proc/spawn.h"
#include "vm/named.h"
#include "vm/pack.h"
#include "vm/pages.h"
#include "vm/shared.h"
#include "vm/stack.h"

#define MEMORY_EATERS      16u
#define VM_POOL            64u      /* idle coroutines kept */
#define VM_NESTED          8u       /* limit on nested turns (calls to idle processes of this worker) */
#define VM_SENDS           1000u    /* messages one turn may send before it yields */
#define VM_LONG_MAILBOX    1000u    /* a sender yields if the receiver's mailbox is longer */
#define VM_UNSENT_RETRY_NS 2000000u /* pause before a message is sent again over a full link */
#define VM_OWN_TYPES       48u
#define VM_TEXTS           256u /* cached pid and ref texts */
#define VM_DESTS           4096u
#define VM_DEST_WAYS       4u /* entries that may hold one string */
#define VM_REFERENCES      512
#define VM_TEXT_MAX        104u
#define VM_SCRATCH_MAX     (1u << 20) /* a larger encode buffer is freed after use */
#define VM_ARGS_MAX        4000       /* arguments of a process: Lua's stack has no room for more */
#define VM_UNUSED          64u        /* bound behaviour tables kept without a process */

/* The code that a coroutine is running. */
enum phase {
    PHASE_NONE,    /* no code; the coroutine is looking for the next message */
    PHASE_BEGIN,   /* a new process whose first turn has not begun */
    PHASE_PREPARE, /* behaviour, names and links; an error here answers the spawn */
    PHASE_INIT,
    PHASE_PLAIN, /* the function of a plain process */
    PHASE_START, /* a child's start function; its result answers the spawn */
    PHASE_CALL,
    PHASE_CAST,
    PHASE_INFO,
    PHASE_END, /* terminate is due */
    PHASE_TERMINATE,
};

/* The steps of a first turn. PASSED_ON, SUPERVISOR: another process, or a supervisor, answers the spawn
 * (start_other). */
enum stage {
    STAGE_RELEASE,
    STAGE_RESOLVE,
    STAGE_APPLY,
    STAGE_GLOBAL,
    STAGE_RUN,
    STAGE_PASSED_ON,
    STAGE_SUPERVISOR
};

/* The result that a parked primitive returns when its wait ends. If the result is not readily available,
 * the primitive returns nothing and Lua fetches the result. */
enum wants {
    WANTS_NOTHING,
    WANTS_REPLY,
    WANTS_MESSAGE,
    WANTS_VALUES, /* the values passed to coroutine.resume, which are on the coroutine's stack */
};

/* The processes that a child's start function has spawned, until it returns. */
struct made {
    uint64_t ref; /* of the latest spawn, whose reply contains the next pid */
    uint32_t count;
    uint32_t cap;
    struct pid pids[];
};

/* A SEND, CAST, CALL or REPLY for a node whose link is full. Its sender is parked until the message is
 * sent. */
struct unsent {
    struct msg *msg;
    uint64_t until_ns;   /* of a CALL: its timeout */
    struct unsent *next; /* in co.withheld */
    bool of_another;     /* a REPLY to a call that another process received */
    struct named to;     /* if node_len is 0, msg->to is the destination */
    char text[];         /* storage for the strings of `to` */
};

/* A coroutine, in the pool or with a process. */
struct co {
    lua_State *L;
    uint32_t anchor;     /* number in vm.threads, which keeps L alive; 0: none */
    uint8_t phase;       /* enum phase */
    uint8_t stage;       /* enum stage */
    bool self_ending;    /* the wait ends without core.result() */
    uint8_t wants;       /* enum wants */
    bool refused;        /* cannot yield across a C frame: result() raises cannot_wait */
    bool given;          /* the reply is on top of the coroutine's stack */
    bool ended;          /* never resumed again: its process is ending */
    bool read_again;     /* PREPARE: the behaviour's file was checked for changes */
    bool withholds;      /* messages of this turn wait in `withheld` until its change is saved */
    bool must_let_go;    /* `withheld` must be sent before the code waits */
    bool known;          /* coroutine.running() has given it to the process's code, which may resume it */
    int asked;           /* stack index of a request that is not encoded yet; 0: none */
    uint32_t turns_left; /* in the process's time slice */
    uint32_t sent;       /* messages sent in this turn */
    struct proc *proc;   /* the process it runs; NULL in the pool */
    struct co *next;     /* in the pool */
    struct list all;
    struct pid from; /* the caller of the CALL being handled; `ref` is the call's ref */
    uint64_t ref;
    struct msg *msg;         /* the CAST, SEND or notice being handled */
    struct msg *held;        /* a message being decoded */
    struct msg *seen;        /* selective receive: the last message compared */
    struct unsent *unsent;   /* or NULL */
    struct unsent *withheld; /* messages of a turn that is not saved yet, oldest first */
    struct unsent *withheld_last;
    struct list timers; /* set by send_after in such a turn; they start when it is saved */
    struct made *made;  /* START: the processes it has spawned, or NULL */
    uint64_t token;     /* of WAIT_EVENT */
    uint64_t called_ns; /* when its last call by address began */
    struct wait wait;
};

/* The crash reports of one behaviour. */
struct crashes {
    struct crash_rate rate;
    struct timer timer; /* fires when the number of suppressed reports is to be logged */
};

/* A behaviour as compiled by this Lua state. A named behaviour lives as long as the state; a behaviour
 * given as a table lives at least as long as it has processes. */
struct handlers {
    char *name;
    uint32_t number;    /* of the reference to the table; 0: the behaviour has a name */
    uint32_t processes; /* processes that run it */
    struct list idle;   /* in vm.unused or vm.forgotten */
    int init;           /* registry references; LUA_NOREF when absent */
    int handle_call;
    int handle_cast;
    int handle_info;
    int terminate;
    int handle_owner; /* handles the messages that have an enum owner_code */
    bool local;       /* belongs to this state and cannot be spawned elsewhere */
    bool wants_from;  /* handle_call has a third parameter */
    bool counts_args; /* init can tell nil from no argument */
    bool forgotten;   /* replaced by a newer behaviour of its name; freed after its last process */
    bool warned;      /* has warned about a state that was not a table */
    bool told_casts;  /* has warned about casts without handle_cast */
    bool told_sends;  /* has warned about `send` messages without handle_info */
    struct crashes crashes;
};

struct text {
    const char *address; /* of the Lua string last seen with this text */
    uint32_t len;
    bool is_ref;
    struct ref ref; /* ref.owner is the pid when !is_ref */
    char text[VM_TEXT_MAX];
};

/* A recent destination pid, keyed by the address of its string. */
struct dest {
    const void *string;
    struct pid pid;
};

struct vm;

/* The memory allocated by the recent turns of a process. */
struct eater {
    struct pid pid;
    size_t bytes;
};

struct memory {
    size_t used;
    size_t soft, hard;          /* SIZE_MAX: none */
    size_t alarm;               /* the value of `used` that triggers the next action */
    void (*arm)(struct vm *vm); /* sets the hook */
    bool asked;                 /* the hook was set and has not run yet */
    size_t turn_start;          /* `used` when the present turn began */
    struct eater eaters[MEMORY_EATERS];
};

struct interrupt {
    int thread_id; /* kernel thread id; 0: cannot be interrupted */
    int signal;
    bool hooked;         /* our hook is set */
    bool hooking;        /* our hook is running */
    lua_Hook users_hook; /* the user's hook, which ours replaces for a while, or NULL */
    int users_mask, users_count;
    uint64_t counted_turn;        /* under a simulator: the turn in which instructions were last counted */
    const struct proc *c_process; /* the process whose C code is running, or NULL */
};

#define KNOWN_TEXT_BITS 8u
#define KNOWN_TEXTS     (1u << KNOWN_TEXT_BITS)
#define KNOWN_TEXT_MAX  31u /* bytes */
#define KNOWN_PATIENCE  8u  /* one in this many cache misses adds its string */

/* A cache of short strings that messages often carry. Looking them up by their bytes is faster than Lua's own table of strings. */
struct known_texts {
    const GCstr *at[KNOWN_TEXTS];
    uint32_t missed;
};

struct vm {
    lua_State *L; /* main */
    struct thread *thread;
    struct vm_shared *shared;
    struct proc *current; /* the process whose code runs */
    struct co *running;   /* its coroutine; NULL in callbacks */
    struct proc *pending; /* a process in state RUNNING that vm_kind.run continues with */
    struct co *asker;     /* the coroutine in whose turn the current turn is nested, or NULL */
    uint32_t nested;      /* depth of nested turns */
    struct co *pool;
    uint32_t pooled;
    struct list cos;
    struct buf scratch;   /* encode buffer */
    struct smap handlers; /* name -> struct handlers */
    struct map tables;    /* number of a function reference -> struct handlers */
    struct list unused;   /* tables without a process, longest unused first */
    uint32_t unused_count;
    struct list forgotten;  /* replaced behaviours that still have processes */
    struct map timers;      /* number -> struct timer of lib_timer.c */
    struct map at_end;      /* slot -> hooks to run when that process exits (ending.c) */
    struct handlers plain;  /* of plain processes; only for the rate of their crash reports */
    struct pages states;    /* the state values of processes */
    struct pages threads;   /* the coroutines */
    const GCtab *registry;  /* the registry, see stack.h */
    const void *infinity;   /* the address of the string "infinity", which is pinned */
    const void *globals;    /* the table _G */
    const GCtab *list_meta; /* the metatable of lists that came from JSON */
    int functions;          /* registry references: number -> function or table given out (weak), */
    int numbers;            /* the reverse (weak), */
    int spawning;           /* slot -> function or table that a pending spawn will run, */
    int pinned;             /* list of the strings in dests and known_texts, */
    int named;              /* list of the values that the last encoded message refers to, */
    int body, start;        /* the body of all coroutines, the first turn of a process, */
    int steps, internals;   /* the Lua steps of the first turn, dozor's internal processes ("@name"), */
    int reason;             /* the function that converts an error to an exit reason, */
    int error_meta;         /* the metatable of error tables */
    int routes;             /* see lib_address.h; 0: none */
    struct pid router;
    uint32_t function_count;
    uint32_t named_count;
    uint32_t sweep_at; /* see function.c */
    struct map holds;  /* slot of a process -> the values that its spec refers to */
    uint32_t generation;
    uint32_t last_setting; /* the latest setting (behavior.h) that this state has applied */
    uint64_t next_token;
    struct vm_io *io; /* lib_io.c; NULL until a process waits for the network */
    struct interrupt interrupt;
    struct slab_pool blank; /* memory for `procs` and `pack` */
    struct slab procs;      /* the processes */
    struct pack pack;
    struct memory memory;
    struct known_texts known_texts;
    bool closing;
    bool idle_finished;               /* the last step finished a collection */
    uint64_t collections;             /* collections completed while a replacement was waiting (release.c) */
    size_t idle_memory;               /* memory in use after the last idle collection */
    const GCudata *own_userdata;      /* the newest userdata that dozor itself has made (release.c) */
    uint64_t own_types[VM_OWN_TYPES]; /* metatables of userdata that needs no release */
    uint32_t own_type_count;
    bool finalised_cdata; /* a script has given cdata a finaliser */
    struct dest dests[VM_DESTS];
    uint32_t next_dest; /* the entry that is replaced next in a full set */
    struct text texts[VM_TEXTS];
    struct text formats[VM_TEXTS]; /* by pid */
};

extern const struct proc_kind vm_kind;

/* Returns the vm of any coroutine; the vm is the allocator's context. Raises while the state is closing,
 * because Lua finalisers still run then, after most of the vm has been freed. */
static inline struct vm *vm_state(lua_State *L)
{
    struct vm *vm = G(L)->allocd;
    if (__builtin_expect(vm->closing, 0))
        luaL_error(L, "the Lua state is closing");
    return vm;
}

static inline struct vm_shared *vm_shared_of(lua_State *L)
{
    return vm_state(L)->shared;
}

static inline struct thread *vm_thread(lua_State *L)
{
    return vm_state(L)->thread;
}

static inline struct rt *vm_rt(lua_State *L)
{
    return vm_state(L)->shared->rt;
}

/* Returns the running process, or NULL outside of turns (where vm_self of error.h raises instead). */
static inline struct proc *vm_current(lua_State *L)
{
    return vm_state(L)->current;
}

/* Returns the process if it is a live Lua process of this worker, otherwise NULL. */
static inline struct proc *vm_process(const struct vm *vm, struct pid pid)
{
    const struct slot *slot = table_find(&vm->shared->rt->table, pid);
    /* relaxed: a process of this thread never moves to another thread. */
    bool here = slot && atomic_load_explicit(&slot->thread, memory_order_relaxed) == vm->thread->index;
    return here && slot->proc && slot->proc->kind == &vm_kind ? slot->proc : NULL;
}

static inline bool vm_is_list(const struct vm *vm, const GCtab *t)
{
    return tabref(t->metatable) == vm->list_meta;
}

#endif
