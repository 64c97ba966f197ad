/* shutdown.h - the graceful shutdown of a host, in the steps of enum shutdown_step. Also decides when a host
 * whose script has returned stops by itself.
 * Owns:    the list of hooks and the list of processes being stopped.
 * Threads: host_shutdown_prepare, _begin, _abort, _begun, _add_hook and _look on any thread; the steps run on
 *          the system thread.
 * Fails:   never. A step that exceeds its share of `timeout_ms` is logged and abandoned. */
#ifndef HOST_SHUTDOWN_H
#define HOST_SHUTDOWN_H

#include <pthread.h>
#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>
#include "proc/rt.h"

#define EXIT_HOST_FAILED 70 /* an internal error, as in sysexits(3) */

#define SHUTDOWN_HOOK_MS    5000u
#define SHUTDOWN_PROCESS_MS 5000u
#define SHUTDOWN_KILL_MS    1000u
#define SHUTDOWN_HOOKS_MAX  1024u
/* The time for host_shutdown_prepare, relative to the shutdown's. lua/dozor/cli/up.lua waits a little longer. */
#define SHUTDOWN_PREPARE_PERCENT 20u
/* If the host is still running this long after the script has returned, the reason is logged. */
#define SHUTDOWN_WONDER_MS 1000u
/* After a signal, a step is logged at info level once it has taken this long. */
#define SHUTDOWN_SLOW_STEP_MS 1000u

struct driver;
struct host_cluster;
struct listeners;
struct requests;

enum shutdown_step {
    SHUTDOWN_HOOKS,       /* the user's hooks, one after another */
    SHUTDOWN_SERVERS,     /* all servers finish the requests that they have accepted */
    SHUTDOWN_UNITS,       /* internal hooks registered for the "units" stage, run concurrently */
    SHUTDOWN_DEPARTURE,   /* other nodes' supervisors begin to stop their children here */
    SHUTDOWN_SUPERVISORS, /* each root supervisor is handed over and stopped, in reverse start order */
    SHUTDOWN_REMOTE,      /* waits until the children of other nodes' supervisors have stopped too */
    SHUTDOWN_LAST,        /* internal hooks registered for the "last" stage, run concurrently */
    SHUTDOWN_CLUSTER,     /* the node leaves its cluster */
    SHUTDOWN_PROCESSES,   /* all other processes are stopped concurrently */
    SHUTDOWN_KILL,        /* kills processes that did not stop or were spawned in the meantime */
    SHUTDOWN_DONE,
};

struct shutdown_hook {
    struct pid pid;
    enum shutdown_step step;
};

/* The context passed to the callbacks of one shutdown step. Callbacks that run after the step has been
 * abandoned are ignored. */
struct shutdown_token {
    struct host_shutdown *shutdown;
    enum shutdown_step step;
};

struct host_shutdown {
    struct requests *requests;
    struct driver *driver;
    struct host_cluster *cluster;
    struct listeners *listeners;
    uint64_t timeout_ms; /* the total time limit for all steps */
    void *ctx;           /* passed to the callbacks below */
    /* Gets the process that hands children over before they are stopped. Logs its failure. */
    int (*find_handover)(void *ctx, struct pid *out);
    /* Called when everything except the threads has stopped. */
    void (*finished)(void *ctx, int exit_code);
    /* Called when the script has failed, to log the error regardless of the log level. */
    void (*script_failed)(void *ctx, const char *what, const char *traceback);
    /* If true, the host keeps running after its last root supervisor exceeds its restart limit. Set this
     * field before starting the host. */
    bool keep;
    /* Set by any thread if the shutdown will begin after a delay. Only makes /readyz fail. */
    atomic_bool is_announced;
    void (*prepared)(void *ctx); /* see host_shutdown_prepare */
    void *prepared_ctx;

    pthread_mutex_t lock;
    bool begun;                  /* guarded by `lock` */
    int exit_code;               /* guarded by `lock` */
    struct shutdown_hook *hooks; /* guarded by `lock` */
    size_t hook_count;           /* guarded by `lock` */
    bool has_script;             /* guarded by `lock` */
    bool script_done;            /* writes are guarded by `lock` */
    enum shutdown_step step;     /* writes are guarded by `lock` */
    /* Only the system thread uses the remaining fields. */
    bool by_signal;  /* if true, the beginning, the end and slow steps are logged at info level */
    bool is_aborted; /* see host_shutdown_abort */
    uint64_t begun_ns;
    struct shutdown_token tokens[SHUTDOWN_DONE];
    uint64_t step_limit; /* the timer request for the current step's deadline */
    uint64_t slow_timer; /* the timer request that logs the current step as slow */
    size_t rounds;       /* how many times the current step has waited */
    size_t waiting;      /* the number of outstanding replies */
    struct pid *pids;    /* processes that the current step is stopping */
    size_t pid_count;
    size_t next;         /* index into `hooks` or `pids` */
    bool is_handed_over; /* the handover of the next root supervisor has been requested */
    struct pid hook;     /* the user's hook that is running */
    uint64_t hook_limit; /* the timer request for that hook's deadline */
};

/* The caller must first set the members that precede `lock`. */
void host_shutdown_init(struct host_shutdown *s);
void host_shutdown_fini(struct host_shutdown *s);
/* Prepares for a shutdown that will follow those of other nodes, whose processes this node's children may need.
 * The children with live state save it, now and after each further call. Their timers go on, because the other
 * nodes' children may be waiting for them.
 * Calls `prepared` on the system thread when they have saved, or their time is up. Call it at most once. */
void host_shutdown_prepare(struct host_shutdown *s, struct thread *t, void (*prepared)(void *ctx), void *ctx);
/* Begins the shutdown, or returns false if it has already begun. The host exits with the first code that is
 * not 0, so an error during a shutdown replaces 0. */
bool host_shutdown_begin(struct host_shutdown *s, struct thread *t, int exit_code);
/* Stops the host at once, even if a shutdown has begun: runs no hooks, hands nothing over, and kills the
 * processes. The exit code becomes EXIT_HOST_FAILED, unless it already reports a failure. Returns false if the
 * shutdown is already over. */
bool host_shutdown_abort(struct host_shutdown *s, struct thread *t);
bool host_shutdown_begun(struct host_shutdown *s);
/* Registers a hook process for `step`, which is SHUTDOWN_HOOKS, _UNITS or _LAST. In that step the process
 * receives { type = "shutdown" }, and the shutdown waits for the process to exit. Fails with ERR_NOMEM or
 * ERR_TOOLARGE, or with ERR_SHUTDOWN for an internal hook whose step has already begun. */
int host_shutdown_add_hook(struct host_shutdown *s, struct pid pid, enum shutdown_step step);
/* Announces that a script will run. The script counts as running from this call until
 * host_shutdown_script_done, so that the host is not reported as ready too early. */
void host_shutdown_expect_script(struct host_shutdown *s);
bool host_shutdown_script_runs(struct host_shutdown *s);
/* Reports that the script's process has exited. Must be called from a requests.h callback. */
void host_shutdown_script_done(struct host_shutdown *s, struct thread *t, const uint8_t *reason, size_t len);
/* Stops the host if its script has returned and nothing is left that could do work. Also stops the host, with
 * exit code 1, if the last root supervisor has exceeded its restart limit, unless `keep` is set or the
 * node starts its roots again. `shutdown` points to a struct host_shutdown. */
void host_shutdown_check(void *shutdown, struct thread *t);

#endif
