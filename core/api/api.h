/* api.h - what dozor.h's dz_host is: a host, and what programs add to it in C.
 * Owns:    what is registered, until the host is freed.
 * Threads: any. */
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
    uint32_t mark;           /* in every dz_process of this host: another one does not take it for its own */
    pthread_mutex_t lock;    /* all below */
    struct smap behaviors;   /* name -> struct c_behavior; none is removed */
    struct smap modules;     /* name -> struct c_module; none is removed */
    struct smap supervisors; /* name -> struct supervisor_name; none is removed */
    struct map supervisor_numbers; /* the same entries by their number */
    pthread_mutex_t gateway_lock;  /* guards the next two; taken before `lock` */
    struct pid gateway;
    int gateway_worker;        /* 0: not started yet */
    struct list subscriptions; /* struct dz_subscription */
    pthread_mutex_t
        selecting; /* held while a selector is registered, before `lock`: a worker starts then, which takes that */
    uint32_t selector_worker;       /* selecting: C selectors have one of their own; 0: not made yet */
    pthread_mutex_t controlling;    /* held while `control` starts or ends, before `lock` */
    struct control_thread *control; /* NULL: the program has opened no control socket */
    size_t selector_count;
    struct c_selector {
        dz_selector fn;
        void *ctx;
    } selectors[SELECTORS_MAX];
};

/* The dz_host around a host, which the core gives its callbacks. */
static inline struct dz_host *api_host(void *core)
{
    return (struct dz_host *)core;
}

static inline bool api_is_name(const char *name)
{
    return name && *name && strlen(name) <= NAME_BYTES_MAX;
}

/* Puts `entry` under its name into one of the host's maps. Its first `size` bytes say what it is: the same once more is no
 * error, anything else under that name is ERR_EXIST. Takes the entry. */
int api_register(struct dz_host *host, struct smap *map, const char *name, void *entry, size_t size);

#endif
