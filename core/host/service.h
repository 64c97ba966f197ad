/* service.h - the host's service process (rt->system): handles the requests that concern the host as a whole.
 * Threads: a C process on the system thread.
 * Fails:   a failed request receives an error table as its reply. */
#ifndef HOST_SERVICE_H
#define HOST_SERVICE_H

#include "proc/rt.h"

struct driver;
struct host_cluster;
struct host_shutdown;
struct listeners;
struct line_queue;
struct requests;
struct sched;

/* The host components that the requests operate on. */
struct service_parts {
    struct sched *sched;
    struct driver *driver;
    struct requests *requests;
    struct host_cluster *cluster;
    struct host_shutdown *shutdown;
    struct listeners *listeners;
    struct line_queue *log; /* NULL: log lines go to the embedding program's callback */
    uint64_t started_ns;    /* when the host started */
    uint64_t expect_nodes;  /* the host's option; 0 if it is not set */
};

/* Creates the service process and sets rt->system. Must be called on the system thread. */
int service_start(const struct service_parts *parts, struct thread *t);
/* Terminates the service process. Must be called on the system thread when that thread stops. */
void service_end(struct thread *t);

#endif
