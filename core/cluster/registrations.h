/* registrations.h - the table of cluster-wide name registrations, and the rule that resolves conflicts
 * between them.
 * Owns:    the registrations in the table.
 * Threads: any thread that holds the lock in struct globals.
 *
 * When several processes register the same name, the winner does not depend on the order in which the
 * registrations arrived. Nodes that know the same registrations therefore agree on the winner. If two
 * registrations have the same supervision path, the one with the newer epoch wins. Otherwise the one with the
 * higher registration number wins, and ties go to the lower node id. */
#ifndef CLUSTER_REGISTRATIONS_H
#define CLUSTER_REGISTRATIONS_H

#include <string.h>
#include "base/alloc.h"
#include "cluster/placement.h"
#include "proc/pid_map.h"
#include "proc/rt.h"

/* A name that a process owns or has requested. The struct does not own its strings. */
struct registration {
    const char *name;
    size_t name_len;
    struct pid pid;
    uint64_t number;
    /* The process's position in a supervision tree; the path is NULL if it has none. */
    struct place_key place;
    bool is_required; /* the name is in a local child's spec, so the child stops if it loses the name */
};

struct registration_entry {
    struct pid_node by_pid;           /* linked into registrations.by_pid */
    struct registration_entry *rival; /* the next entry for the same name; the winner comes first */
    struct registration registration;
    char texts[];
};

struct registrations {
    struct rt *rt;
    struct smap names; /* maps each name to its winning entry */
    struct pid_map by_pid;
};

void registrations_init(struct registrations *t, struct rt *rt);
void registrations_fini(struct registrations *t);

/* Copies a registration and its strings; `texts` must have room for registration_room bytes. */
size_t registration_room(const struct registration *c);
void registration_copy(struct registration *to, const struct registration *from, char *texts);
static inline bool registration_same_name(const struct registration *a, const struct registration *b)
{
    return a->name_len == b->name_len && memcmp(a->name, b->name, a->name_len) == 0;
}

/* Inserts a copy of the registration, replacing an earlier one for the same process and name. On ERR_NOMEM,
 * the table is unchanged. */
int registrations_put(struct registrations *t, const struct registration *c);
/* Removes the entry from the table; the caller frees it with mem_free. */
void registrations_detach(struct registrations *t, struct registration_entry *e);
static inline void registrations_remove(struct registrations *t, struct registration_entry *e)
{
    registrations_detach(t, e);
    mem_free(e);
}

/* These lookups return NULL if there is no matching entry. */
struct registration_entry *registrations_winner(const struct registrations *t, const char *name, size_t len);
struct registration_entry *registrations_find(const struct registrations *t, const char *name, size_t len,
                                              struct pid pid);
struct registration_entry *registrations_of_pid(const struct registrations *t, struct pid pid);
/* Finds a losing registration that belongs to a running local process. */
struct registration_entry *registrations_own_loser(const struct registrations *t, const char *name,
                                                   size_t len);

/* A process on another node is considered alive until this node learns of its exit. */
bool registrations_is_alive(const struct registrations *t, struct pid pid);
/* Breaks a tie between two processes, and returns a negative value if `a` wins. The lower node id wins; on
 * the same node, the lower slot wins. */
int registrations_compare_owners(const struct registrations *t, struct pid a, struct pid b);

#endif
