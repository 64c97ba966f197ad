/* shutdown.h - the orderly stop of a host: shutdown hooks one after another, root supervisors from the last to the first,
 * the cluster, then all other processes at once. Also decides when a host whose script has returned ends by itself.
 * Owns:    the list of hooks and of what is being stopped.
 * Threads: begin, begun, add_hook and look any; the rest runs in callbacks of requests.h, one at a time.
 * Fails:   never: what does not end within its time is killed, what is left then ends with the threads. */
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
struct requests;

struct host_shutdown {
    struct requests *requests;
    struct driver *driver;
    struct host_cluster *cluster;
    void *ctx; /* of the two functions */
    /* All has stopped but the threads. */
    void (*finished)(void *ctx, int exit_code);
    /* The script ended with an error: for the log, whatever its level. */
    void (*script_failed)(void *ctx, const char *what, const char *traceback);
    bool keep; /* set before the start: stay when the last root supervisor has given up */

    pthread_mutex_t lock;
    bool begun;        /* lock */
    int exit_code;     /* lock */
    struct pid *hooks; /* lock: processes told before anything stops */
    size_t hook_count; /* lock */
    bool script_done;  /* lock, to write */
    /* The rest belongs to the callbacks. */
    struct pid *pids; /* processes that the present step stops */
    size_t pid_count;
    size_t next;
    _Atomic size_t waiting; /* answers still to come */
    bool killing;
    struct pid hook;     /* the hook under way */
    uint64_t hook_limit; /* the request that ends its time */
};

/* The members before `lock` are set. */
void host_shutdown_init(struct host_shutdown *s);
void host_shutdown_fini(struct host_shutdown *s);
/* The first exit code counts; later calls do nothing and return false. */
bool host_shutdown_begin(struct host_shutdown *s, struct thread *t, int exit_code);
bool host_shutdown_begun(struct host_shutdown *s);
/* This process gets { type = "shutdown" } and is waited for before any supervisor stops. ERR_NOMEM, ERR_TOOLARGE. */
int host_shutdown_add_hook(struct host_shutdown *s, struct pid pid);
/* The script's process has ended. In a callback of requests.h. */
void host_shutdown_script_done(struct host_shutdown *s, struct thread *t, const uint8_t *reason, size_t len);
/* Stops the host if its script has returned and nothing is left that could work, or (exit code 1, unless `keep` is set)
 * the last root supervisor has given up. `shutdown` is a struct host_shutdown. */
void host_shutdown_look(void *shutdown, struct thread *t);

#endif
