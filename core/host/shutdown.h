/* shutdown.h - the graceful shutdown of a host, in the steps of enum shutdown_step. Also decides when a host
 * whose script has returned ends by itself.
 * Owns:    the lists of hooks and of what is being stopped.
 * Threads: begin, begun, add_hook and look any; the steps run on the system thread.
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
/* A host that runs on so long after its script has returned logs what keeps it. */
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
    void *ctx;           /* of the two functions */
    /* All has stopped but the threads. */
    void (*finished)(void *ctx, int exit_code);
    /* The script ended with an error: for the log, whatever its level. */
    void (*script_failed)(void *ctx, const char *what, const char *traceback);
    bool keep; /* set before the start: stay when the last root supervisor has given up */

    pthread_mutex_t lock;
    bool begun;                  /* lock */
    int exit_code;               /* lock */
    struct shutdown_hook *hooks; /* lock */
    size_t hook_count;           /* lock */
    bool has_script;             /* lock */
    bool script_done;            /* lock, to write */
    enum shutdown_step step;     /* lock, to write */
    /* The rest belongs to the system thread. */
    bool by_signal; /* the steps are logged at the level info instead of debug */
    uint64_t begun_ns;
    struct shutdown_token tokens[SHUTDOWN_DONE];
    uint64_t step_limit; /* the request that ends the current step's time */
    size_t rounds;       /* how often the current step has waited */
    size_t waiting;      /* replies still to come */
    struct pid *pids;    /* processes that the current step stops */
    size_t pid_count;
    size_t next;         /* index into `hooks` or `pids` */
    struct pid hook;     /* the user's hook that is running */
    uint64_t hook_limit; /* the request that ends its time */
};

/* The members before `lock` are set. */
void host_shutdown_init(struct host_shutdown *s);
void host_shutdown_fini(struct host_shutdown *s);
/* The first exit code counts; later calls do nothing and return false. */
bool host_shutdown_begin(struct host_shutdown *s, struct thread *t, int exit_code);
bool host_shutdown_begun(struct host_shutdown *s);
/* In that step, which is SHUTDOWN_HOOKS, _UNITS or _LAST, the process gets { type = "shutdown" } and is waited
 * for until it has ended. ERR_NOMEM, ERR_TOOLARGE; ERR_SHUTDOWN for an internal hook whose step has begun. */
int host_shutdown_add_hook(struct host_shutdown *s, struct pid pid, enum shutdown_step step);
/* A script will run. It counts as running from now until it is done, so that the host is not ready before it. */
void host_shutdown_expect_script(struct host_shutdown *s);
bool host_shutdown_script_runs(struct host_shutdown *s);
/* The script's process has ended. In a callback of requests.h. */
void host_shutdown_script_done(struct host_shutdown *s, struct thread *t, const uint8_t *reason, size_t len);
/* Stops the host if its script has returned and nothing is left that could work, or (exit code 1, unless `keep` is set)
 * the last root supervisor has given up. `shutdown` is a struct host_shutdown. */
void host_shutdown_look(void *shutdown, struct thread *t);

#endif
