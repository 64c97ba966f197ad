/* shutdown.h - the graceful shutdown of a host, in the steps of enum shutdown_step. Also decides when a host
 * whose script has returned stops by itself.
 * Owns:    the list of hooks and the list of processes being stopped.
 * Threads: host_shutdown_begin, _begun, _add_hook and _look on any thread; the steps run on the system
 *          thread.
 * Fails:   never. A step that exceeds its share of `timeout_ms` is logged and abandoned. */
#ifndef HOST_SHUTDOWN_H
#define HOST_SHUTDOWN_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include "proc/rt.h"

#define SHUTDOWN_HOOK_MS    5000u
#define SHUTDOWN_PROCESS_MS 5000u
#define SHUTDOWN_KILL_MS    1000u
#define SHUTDOWN_HOOKS_MAX  1024u
/* A host that is still running this long after its script has returned logs what is keeping it alive. */
#define SHUTDOWN_WONDER_MS 1000u

struct driver;
struct host_cluster;
struct listeners;
struct requests;

enum shutdown_step {
    SHUTDOWN_HOOKS,       /* the user's hooks, one after another */
    SHUTDOWN_SERVERS,     /* all servers answer the requests that they have accepted */
    SHUTDOWN_UNITS,       /* internal hooks of the stage "units", all at once */
    SHUTDOWN_SUPERVISORS, /* root supervisors, from the last to the first */
    SHUTDOWN_LAST,        /* internal hooks of the stage "last", all at once */
    SHUTDOWN_CLUSTER,     /* the node leaves its cluster */
    SHUTDOWN_PROCESSES,   /* all other processes, at once */
    SHUTDOWN_KILL,        /* processes that did not stop, or were spawned meanwhile */
    SHUTDOWN_DONE,
};

struct shutdown_hook {
    struct pid pid;
    enum shutdown_step step;
};

/* The context of one step's callbacks. Those that arrive after the step was abandoned are ignored. */
struct shutdown_token {
    struct host_shutdown *shutdown;
    enum shutdown_step step;
};

struct host_shutdown {
    struct requests *requests;
    struct driver *driver;
    struct host_cluster *cluster;
    struct listeners *listeners;
    uint64_t timeout_ms; /* for all steps together */
    void *ctx;           /* passed to the two callbacks below */
    /* Called when everything except the threads has stopped. */
    void (*finished)(void *ctx, int exit_code);
    /* Called when the script has failed, to log the error regardless of the log level. */
    void (*script_failed)(void *ctx, const char *what, const char *traceback);
    bool keep; /* set before the start: keep running after the last root supervisor gives up */

    pthread_mutex_t lock;
    bool begun;                  /* lock */
    int exit_code;               /* lock */
    struct shutdown_hook *hooks; /* lock */
    size_t hook_count;           /* lock */
    bool has_script;             /* lock */
    bool script_done;            /* lock, for writes only */
    enum shutdown_step step;     /* lock, for writes only */
    /* The rest belongs to the system thread. */
    bool by_signal; /* the steps are logged at the level info instead of debug */
    uint64_t begun_ns;
    struct shutdown_token tokens[SHUTDOWN_DONE];
    uint64_t step_limit; /* the timer request for the current step's deadline */
    size_t rounds;       /* how often the current step has waited */
    size_t waiting;      /* replies still to come */
    struct pid *pids;    /* processes that the current step stops */
    size_t pid_count;
    size_t next;         /* index into `hooks` or `pids` */
    struct pid hook;     /* the user's hook that is running */
    uint64_t hook_limit; /* the timer request for that hook's deadline */
};

/* The caller must first set the members that precede `lock`. */
void host_shutdown_init(struct host_shutdown *s);
void host_shutdown_fini(struct host_shutdown *s);
/* Begins the shutdown. The first call sets the exit code; later calls do nothing and return false. */
bool host_shutdown_begin(struct host_shutdown *s, struct thread *t, int exit_code);
bool host_shutdown_begun(struct host_shutdown *s);
/* Registers a hook process for `step`, which is SHUTDOWN_HOOKS, _UNITS or _LAST. In that step the process
 * receives { type = "shutdown" }, and the shutdown waits for it to exit. Fails with ERR_NOMEM or
 * ERR_TOOLARGE, or with ERR_SHUTDOWN for an internal hook whose step has already begun. */
int host_shutdown_add_hook(struct host_shutdown *s, struct pid pid, enum shutdown_step step);
/* Announces that a script will run. The script counts as running from this call until it is done, so that the
 * host is not considered ready before then. */
void host_shutdown_expect_script(struct host_shutdown *s);
bool host_shutdown_script_runs(struct host_shutdown *s);
/* Reports that the script's process has exited. Call it from a callback of requests.h. */
void host_shutdown_script_done(struct host_shutdown *s, struct thread *t, const uint8_t *reason, size_t len);
/* Stops the host if its script has returned and nothing that could do work remains. Also stops the host, with
 * exit code 1, if the last root supervisor has given up and `keep` is not set. `shutdown` is a struct
 * host_shutdown. */
void host_shutdown_look(void *shutdown, struct thread *t);

#endif
