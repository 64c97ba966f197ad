/* api.h - the definition of dz_host (dozor.h): a host, plus the extensions that programs register in C.
 * Owns:    the registered entries, until the host is freed.
 * Threads: any. Never log or call a program's function while holding a lock: the program's callbacks, which
 *          include the log's, may call the host. */
#ifndef API_API_H
#define API_API_H

#include <pthread.h>
#include <string.h>
#include "base/list.h"
#include "base/map.h"
#include "dozor.h"
#include "host/host.h"

#define SELECTORS_MAX 64u

struct dz_host {
    struct host core;
    uint32_t mark; /* stored in each dz_process, so that other hosts reject the handle */
    atomic_bool has_plugins;
    atomic_bool has_control;                     /* dz_host_open_control has succeeded, or is running */
    struct control_thread *_Atomic control;      /* NULL: no thread serves a control socket */
    struct dz_subscription *ended_subscriptions; /* used only by the thread that frees the host */

    pthread_mutex_t lock;                 /* guards the fields below */
    struct stop_function *stop_functions; /* of dz_host_on_stopped, the latest first */
    bool has_run_stop_functions;
    struct smap behaviors;         /* name -> struct c_behavior; entries are never removed */
    struct smap modules;           /* name -> struct c_module; entries are never removed */
    struct smap metrics;           /* name -> struct dz_metric; entries are never removed */
    struct smap supervisors;       /* name -> struct supervisor_name; entries are never removed */
    struct map supervisor_numbers; /* the entries of `supervisors`, indexed by number */
    pthread_mutex_t gateway_lock;  /* guards the next two fields; taken before `lock` */
    struct pid gateway;
    int gateway_worker;        /* 0: not started yet */
    struct list subscriptions; /* struct dz_subscription */
    /* Held while a selector is being registered. This mutex is taken before `lock`, because registration may
     * start a worker, which takes `lock`. */
    pthread_mutex_t selecting;
    uint32_t selector_worker; /* the C selectors' worker, or 0; guarded by `selecting` */
    size_t selector_count;
    struct c_selector {
        dz_selector fn; /* exactly one of the two functions is set */
        dz_weighted_selector weighted_fn;
        void *ctx;
    } selectors[SELECTORS_MAX];
};

/* Returns the dz_host that contains `core`, the struct host that the core passes to its callbacks. */
static inline struct dz_host *api_host(void *core)
{
    return (struct dz_host *)core;
}

static inline bool api_is_name(const char *name)
{
    return name && *name && strlen(name) <= NAME_BYTES_MAX;
}

/* Copies a program's struct that begins with `size` over the defaults in `out`. `given` may be NULL, or come
 * from an older or a newer dozor.h. Returns false if `size` is invalid, or a field beyond `out_size` is set.
 *
 * Append only 8-byte fields to these structs. A smaller field could lie in the padding of an older struct, or
 * add padding of its own, and programs need not zero their padding. */
bool api_copy_struct(void *out, size_t out_size, const void *given);
/* The message for a struct that api_copy_struct has refused. */
#define API_SIZE_RULE(type)                                                                                  \
    "`size` must be sizeof(" #type "), and fields that dozor " DZ_VERSION " lacks must be zero"

/* Adds `entry` to one of the host's maps under `name`, and takes ownership of the entry. Entries are compared
 * by their first `size` bytes. Registering an equal entry again succeeds, but registering a different entry
 * under the same name returns ERR_EXIST. */
int api_register(struct dz_host *host, struct smap *map, const char *name, void *entry, size_t size);
/* Starts a thread that blocks all signals, so that they are delivered to the program's own threads. `run`
 * begins with SIGNAL_STACK, which unblocks those of faults. */
int api_start_thread(pthread_t *thread, void *(*run)(void *arg), void *arg);

#endif
