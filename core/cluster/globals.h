/* globals.h - cluster-wide names: a table that every node has, and the registration of names.
 * Owns:    the registrations (registrations.h), the registrations under way.
 * Threads: globals_whereis, globals_end and globals_forget any; everything else the system thread.
 * Fails:   a registration is always answered, without memory by ERR_NOMEM.
 *
 *     register -> ASK to every connected node -> ANSWERs -> entry here, SET to them -> SEEN from all -> reply
 *
 * After the reply every connected node knows the name. Both waits together take GLOBALS_REGISTER_MS at most. Of two
 * nodes that ask at once, the one with the lower id wins. A new registration has a higher number than all known ones.
 *
 * Every node keeps every registration until the owner's node frees it (FREE) or is lost. A node frees its own registrations that
 * lose. */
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
    pthread_mutex_t
        lock; /* of `registrations`. SET and FREE are sent under it, so that they have the order of the changes */
    struct registrations registrations;
    _Atomic uint32_t count; /* of the names in the table */
    uint64_t number;        /* the highest known one */
    uint64_t next_ask;
    struct list asks;
};

void globals_init(struct globals *g, struct rt *rt, struct thread *system, struct routes *routes,
                  struct placement *placement);
/* Registrations under way stay unanswered. */
void globals_fini(struct globals *g);

struct pid globals_whereis(struct globals *g, const char *name, size_t len);
/* A process of this host ends: its names are free here, and the other nodes are told. */
void globals_end(struct globals *g, struct pid pid);
/* A signal says that a process of another node has ended. Its names are free before the signal is delivered. */
void globals_forget(struct globals *g, struct pid pid);

/* Answers the call (from, ref); see cluster_global_register. */
void globals_register(struct globals *g, const char *name, size_t len, struct pid pid, struct pid from,
                      uint64_t ref);
bool globals_unregister(struct globals *g, const char *name, size_t len);
void globals_build(struct globals *g, struct build *b);

/* A GLOBAL_ frame without its first byte; the term was checked. ERR_FORMAT. ERR_NOMEM: this node misses a registration. */
int globals_receive(struct globals *g, enum frame_kind kind, uint64_t peer, const uint8_t *data, size_t len);

/* Locks the table: it does not change, and no change is sent, until globals_release. */
void globals_hold(struct globals *g);
void globals_release(struct globals *g);
/* Appends up to `max` registrations of this host's processes, each one term for globals_merge: [name, pid, number, path,
 * epoch]. Returns how many. *it is 0 in the first call. Precondition: globals_hold. */
uint32_t globals_export(struct globals *g, uint32_t *it, uint32_t max, struct build *b);
/* Reads one such term of another node. ERR_FORMAT, ERR_NOMEM. */
int globals_merge(struct globals *g, struct read *r);

/* The node is lost: the names of its processes are free, and nobody waits for its answers. */
void globals_node_lost(struct globals *g, uint32_t index, uint64_t peer);
/* This node leaves the cluster: registrations that wait for answers fail. */
void globals_leave(struct globals *g);
void globals_tick(struct globals *g, uint64_t now_ms);
/* When globals_tick is due; TIME_FOREVER. */
uint64_t globals_next(const struct globals *g);

#endif
