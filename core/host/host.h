/* host.h - one host: its components, how they are connected, and the order in which they start and stop.
 * Owns:    all components. A program may have several hosts, which share nothing.
 * Threads: as documented on each member; the other members do not change between start and stop.
 * Fails:   host_init and host_start can fail; stopping never fails.
 *
 * Startup order: log, processes, scheduler, supervisors, cluster, threads; then, on the system thread, the
 * request handler (requests.h), the event hub and the service process; then the script. Shutdown order: the
 * steps in shutdown.h, then the workers exit, and the system thread exits last. */
#ifndef HOST_HOST_H
#define HOST_HOST_H

#include <pthread.h>
#include <stdatomic.h>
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

/* A host with a dashboard reads and removes these variables. */
#define HOST_KEY_VARIABLE      "DOZOR_DASHBOARD_KEY"
#define HOST_READ_KEY_VARIABLE "DOZOR_DASHBOARD_READ_KEY"

enum host_phase { HOST_NEW, HOST_STARTING, HOST_RUNNING, HOST_FINISHED, HOST_JOINING, HOST_JOINED };

struct host;

/* A simulator supplies a host's time, randomness and network, and steps the host's threads with sched_step
 * after the start. Under a simulator, call host_wait only after `on_finished` has run. */
struct host_drive {
    struct env env;
    struct log log;
    const struct network *network;
    void *network_ctx;
    const struct vm_simulation *simulation;
};

/* Functions that run processes written in C. */
struct host_extension {
    /* Starts the process if its behaviour is written in C. Takes ownership of the message if it returns
     * true. */
    bool (*spawn)(struct host *host, struct thread *t, struct slot *slot, const struct spawn *s,
                  struct msg *msg);
    /* Called when this thread's worker is lost, before its processes are terminated on the system thread. */
    void (*worker_lost)(struct thread *t);
    /* Called on the worker's own thread when that thread exits. */
    void (*worker_ends)(struct thread *t);
};

struct host_setup {
    struct host_settings settings;
    int log_fd;
    /* If not NULL, log lines are passed to this function instead of being written to log_fd. */
    void (*log_line)(void *ctx, const char *level, const char *line);
    void *log_ctx;
    const struct host_drive *drive; /* copied; NULL: the host has threads of its own */
    const struct host_extension *extension;
};

/* A service that the host keeps running. The other services are started by the next call that needs them. */
struct resident {
    struct host *host;
    int (*start)(struct host *host, int *worker, struct pid *pid);
    int worker; /* see host_spawn_apart */
};

struct host {
    struct env env;
    struct host_settings settings;
    struct log_fd log_to;
    struct log log;
    void (*log_line)(void *ctx, const char *level, const char *line); /* the program's callback, or NULL */
    void *log_ctx;
    const struct host_extension *extension;
    struct rt rt;
    struct sched sched;
    bool has_abandoned_thread; /* set by host_wait; that thread may use the host, so it must not be freed */
    struct driver driver;
    struct behaviors behaviors;
    /* Before the host starts, its creator may set the callbacks c_behavior_exists, load_plugin, find_module
     * and call_function. Each callback receives the host as its ctx. */
    struct vm_shared vm_shared;
    struct requests requests;
    struct host_cluster cluster;
    struct metrics metrics;
    struct rosters rosters;
    struct listeners listeners;
    struct host_shutdown shutdown;
    struct resident exporter, pages;
    bool driven; /* a simulator drives this host */
    uint64_t started_ns;
    _Atomic uint64_t overflow_ns; /* when mailbox_overflow was last reported */
    uv_async_t interrupt;         /* on the system thread's loop; signalled by host_interrupt */
    _Atomic uint32_t interrupts;
    _Atomic bool interruptible; /* `interrupt` may be signalled */
    /* Marks the threads that are inside the host; see host_set_inside. On a scheduler thread, the key's value
     * is the thread's struct carrier. On any other thread that is inside, the value is the host. A host that
     * a simulator drives does not create this key. */
    pthread_key_t inside;
    /* Called once, on a host thread, when everything except the threads has stopped. Set this callback before
     * starting the host. */
    void (*on_finished)(void *ctx);
    void *on_finished_ctx;

    pthread_mutex_t lock;   /* guards the fields below */
    pthread_cond_t changed; /* signalled when `phase` changes */
    enum host_phase phase;
    int exit_code;
    bool has_script;
    struct msg *script; /* the script's SPAWN message, stored until the host is running */
    char *script_dir;
    char *dashboard_key;      /* from the environment; NULL: none */
    char *dashboard_read_key; /* likewise */
    uint32_t script_worker;
    struct pid main;        /* the script's process */
    struct blob *main_exit; /* the script's exit reason, once it has ended */
};

/* `host` must point to zeroed memory. */
int host_init(struct host *host, const struct host_setup *setup);
/* Frees a host that has never run, or for which host_wait has returned. */
void host_fini(struct host *host);
/* Fails with ERR_STARTED, ERR_NOMEM or ERR_IO. */
int host_start(struct host *host);
void host_stop(struct host *host, int exit_code);
/* Waits until the threads have exited and returns the exit code. Must not be called on a host thread. */
int host_wait(struct host *host);
/* The first call stops the host gracefully; a second call exits the program. Safe in a signal handler. */
void host_interrupt(struct host *host);
/* While the host is starting, this waits for the outcome. A thread inside the host gets false instead. */
bool host_is_running(struct host *host);
/* True if the calling thread is inside the host, where waiting for the host would deadlock. */
bool host_is_inside(const struct host *host);
/* Sets whether the calling thread is inside the host, and returns the previous setting. Every thread must be
 * inside while it runs a program's callback. A simulator's thread is never inside. */
bool host_set_inside(struct host *host, bool is_inside);
/* Returns the process whose code the calling thread is running, or NULL. */
struct proc *host_running_process(struct host *host);
/* Waits briefly until the log has been written. */
void host_flush_log(struct host *host);
/* Initialises `t` as a context for sending messages from any thread. */
void host_thread(struct host *host, struct thread *t);
/* Logs why the program is exiting, regardless of the log level. May be called from any thread. */
void host_log_failure(struct host *host, const char *what, const char *traceback);

/* Runs the script in the SPAWN message `spawn` as the process `main`. `dir` is the directory that is searched
 * first for the script's modules, or NULL. `dir` does not apply to workers that are already running. Takes
 * ownership of `spawn` and `dir`. Fails with ERR_STARTED (the host already has a script), ERR_CLOSED or
 * ERR_NOMEM. */
int host_run_script(struct host *host, struct msg *spawn, char *dir);
/* Starts a hidden internal process (such as "@control") on a dedicated worker. The process therefore stays
 * responsive while the other workers are busy. *worker must be 0 on the first call. That call stores the new
 * worker's index in *worker, and later calls reuse the same worker. `out` receives the pid, and may be
 * NULL. */
int host_spawn_apart(struct host *host, int *worker, const char *name, enum rank rank, const struct buf *args,
                     struct pid *out);
/* Sets the directory that is searched first for modules, for a host without a script. Must be called before
 * the host starts. */
int host_set_script_dir(struct host *host, const char *dir);

#endif
