/* globals.h - cluster-wide names: a table replicated on every node, and the registration of names.
 * Owns:    the registrations (registrations.h), and the registration requests in progress.
 * Threads: any thread may call globals_whereis, globals_end and globals_forget; all other functions run on
 *          the system thread.
 * Fails:   a registration request always gets a reply, which is ERR_NOMEM if memory runs out.
 *
 *     register -> ASK to every connected node -> ANSWERs -> entry here, SET to them -> SEEN from all -> reply
 *
 * After the reply every connected node knows the name. Both waits together take GLOBALS_REGISTER_MS at most. Of two
 * nodes that ask at once, the one with the lower id wins. A new registration has a higher number than all known ones.
 *
 * Every node keeps every registration until the owner's node frees it (FREE) or is lost. When a node's own
 * registration loses a conflict, that node frees it. */
#ifndef CLUSTER_GLOBALS_H
#define CLUSTER_GLOBALS_H

#include <pthread.h>
#include "cluster/registrations.h"
#include "cluster/frames.h"

#define GLOBALS_REGISTER_MS 1000u

struct globals {
    struct rt *rt;
    struct thread *system;
    struct routes *routes;
    struct placement *placement; /* learns the placements in registrations */
    /* Protects `registrations`. SET and FREE are sent under this lock, so they are in the order of the
     * changes. */
    pthread_mutex_t lock;
    struct registrations registrations;
    _Atomic uint32_t count; /* number of names in the table */
    uint64_t number;        /* the highest known registration number */
    uint64_t next_ask;
    struct list asks;
};

void globals_init(struct globals *g, struct rt *rt, struct thread *system, struct routes *routes,
                  struct placement *placement);
/* Registration requests in progress get no reply. */
void globals_fini(struct globals *g);

struct pid globals_whereis(struct globals *g, const char *name, size_t len);
/* Call when a local process exits: frees its names on this node, and notifies the other nodes. */
void globals_end(struct globals *g, struct pid pid);
/* Call when a signal reports the exit of a process on another node. Frees the names of that process before
 * the signal is delivered. */
void globals_forget(struct globals *g, struct pid pid);

/* Replies to the call (from, ref); see cluster_global_register. */
void globals_register(struct globals *g, const char *name, size_t len, struct pid pid, struct pid from,
                      uint64_t ref);
bool globals_unregister(struct globals *g, const char *name, size_t len);
void globals_build(struct globals *g, struct build *b);

/* Processes a GLOBAL_ frame without its first byte; the term has already been validated. ERR_FORMAT.
 * ERR_NOMEM: a registration could not be stored on this node. */
int globals_receive(struct globals *g, enum frame_kind kind, uint64_t peer, const uint8_t *data, size_t len);

/* Locks the table: it does not change, and no change is sent, until globals_release. */
void globals_hold(struct globals *g);
void globals_release(struct globals *g);
/* Appends up to `max` registrations of this host's processes, each one term for globals_merge: [name, pid, number, path,
 * epoch]. Returns how many. *it is 0 in the first call. Precondition: globals_hold. */
uint32_t globals_export(struct globals *g, uint32_t *it, uint32_t max, struct build *b);
/* Reads one such term of another node. ERR_FORMAT, ERR_NOMEM. */
int globals_merge(struct globals *g, struct read *r);

/* Call when a node is lost: frees the names of its processes, and stops waiting for its replies. */
void globals_node_lost(struct globals *g, uint32_t index, uint64_t peer);
/* Call when this node leaves the cluster: registration requests that are waiting for replies fail. */
void globals_leave(struct globals *g);
void globals_tick(struct globals *g, uint64_t now_ms);
/* When globals_tick is due; TIME_FOREVER if nothing is pending. */
uint64_t globals_next(const struct globals *g);

#endif
