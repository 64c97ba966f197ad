/* host.h - one host: its parts, how they reach each other, and the order in which they start and stop.
 * Owns:    all parts; a program may hold several hosts, which share nothing.
 * Threads: as each member says; the others do not change between start and stop.
 * Fails:   init and start; stopping never fails.
 *
 * The order of the start: log, processes, scheduler, supervisors, cluster, threads; on the system thread the requests of
 * non-processes, the event hub and the service process; then the script. The stop: shutdown.h, then the workers end, and
 * the system thread last. */
#ifndef HOST_HOST_H
#define HOST_HOST_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include "base/env.h"
#include "base/log.h"
#include "host/cluster.h"
#include "host/config.h"
#include "host/network.h"
#include "host/requests.h"
#include "host/shutdown.h"
#include "proc/rt.h"
#include "sched/sched.h"
#include "serve/listener.h"
#include "supervisor/driver.h"
#include "vm/vm.h"

#define HOST_KEY_VARIABLE "DOZOR_DASHBOARD_KEY" /* read by host_init */

enum host_phase { HOST_NEW, HOST_STARTING, HOST_RUNNING, HOST_FINISHED, HOST_JOINING, HOST_JOINED };

struct host;

/* A simulator gives a host time, chance and network, and steps its threads with sched_step after the start. host_wait is
 * then for after `on_finished`. */
struct host_drive {
    struct env env;
    struct log log;
    const struct network *network;
    void *network_ctx;
    const struct vm_simulation *simulation;
};

/* Functions that run processes written in C. */
struct host_extension {
    /* Starts the process if its behaviour is written in C. Takes the message when true. */
    bool (*spawn)(struct host *host, struct thread *t, struct slot *slot, const struct spawn *s,
                  struct msg *msg);
    /* The worker of this thread is lost; its processes are about to be ended on the system thread. */
    void (*worker_lost)(struct thread *t);
    /* On the worker's own thread, which ends. */
    void (*worker_ends)(struct thread *t);
};

struct host_setup {
    struct host_settings settings;
    int log_fd;
    /* Takes the log lines instead of log_fd, if not NULL. */
    void (*log_line)(void *ctx, const char *level, const char *line);
    void *log_ctx;
    const struct host_drive *drive; /* copied; NULL: the host has threads of its own */
    const struct host_extension *extension;
};

struct host {
    struct env env;
    struct host_settings settings;
    struct log_fd log_to;
    struct log log;
    void (*log_line)(void *ctx, const char *level, const char *line); /* the program's, or NULL */
    void *log_ctx;
    const struct host_extension *extension;
    struct rt rt;
    struct sched sched;
    struct driver driver;
    struct behaviors behaviors;
    /* Before the start, the owner may set c_behavior_exists, load_native, find_module and call_function;
     * their ctx is the host. */
    struct vm_shared vm_shared;
    struct requests requests;
    struct host_cluster cluster;
    struct metrics metrics;
    struct listeners listeners;
    struct host_shutdown shutdown;
    bool driven; /* by a simulator */
    uint64_t started_ns;
    _Atomic uint64_t overflow_ns; /* when mailbox_overflow was last told */
    uv_async_t interrupt;         /* on the system loop: host_interrupt wakes it */
    _Atomic uint32_t interrupts;
    _Atomic bool interruptible;          /* `interrupt` may be signalled */
    _Atomic int thread_ids[THREADS_MAX]; /* of the kernel; each thread writes its own */
    /* Called once on a host thread when all has stopped but the threads. Set before the start. */
    void (*on_finished)(void *ctx);
    void *on_finished_ctx;

    pthread_mutex_t lock;   /* all below */
    pthread_cond_t changed; /* phase */
    enum host_phase phase;
    int exit_code;
    bool has_script;
    struct msg *script; /* the script's SPAWN, until the host runs */
    char *script_dir;
    char *dashboard_key; /* from the environment; NULL: none */
    uint32_t script_worker;
    struct pid main;        /* the script's process */
    struct blob *main_exit; /* the script's exit reason, once it has ended */
};

/* The host is zeroed memory. */
int host_init(struct host *host, const struct host_setup *setup);
/* Frees a host that has never run, or for which host_wait has returned. */
void host_fini(struct host *host);
/* ERR_STARTED, ERR_NOMEM, ERR_IO. */
int host_start(struct host *host);
void host_stop(struct host *host, int exit_code);
/* Waits until the threads have ended and returns the exit code. Not on the host's own threads. */
int host_wait(struct host *host);
/* Stops it in order; the second time ends the program. May be called by a signal handler. */
void host_interrupt(struct host *host);
/* Waits while the host starts, so it must not be called on the host's threads then. */
bool host_is_running(struct host *host);
/* Does this run on one of its threads? Waiting for the host there would never end. */
bool host_is_inside(const struct host *host);
/* A context for sending from any thread. */
void host_thread(struct host *host, struct thread *t);
/* Logs the reason why the program ends, at any log level. Any thread. */
void host_log_failure(struct host *host, const char *what, const char *traceback);

/* Runs the script whose SPAWN this is as the process `main`. `dir`: where its modules are looked for first, or NULL; workers
 * that run already do not learn it. ERR_STARTED (it has a script), ERR_CLOSED, ERR_NOMEM. Takes both. */
int host_run_script(struct host *host, struct msg *spawn, char *dir);
/* Starts a hidden process of our own ("@control") on a worker that does nothing else, so that it answers while the others are
 * busy. *worker: 0 before the first one; then where the next ones go, too. `out` gets the pid, and may be NULL. */
int host_spawn_apart(struct host *host, int *worker, const char *name, const struct buf *args,
                     struct pid *out);
/* Sets the folder in which modules are looked for first, for a host without a script. Before the start. */
int host_set_script_dir(struct host *host, const char *dir);

#endif
