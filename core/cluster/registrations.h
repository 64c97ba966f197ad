/* registrations.h - the registrations of processes on cluster-wide names, and which one wins.
 * Owns:    the registrations in the table.
 * Threads: any, under the lock of globals.h.
 *
 * The winner depends only on the set of registrations, not on their order, so nodes that know the same
 * registrations agree. Between registrations with the same path, the newer epoch wins. Otherwise the higher
 * number wins, and then the lower node id. */
#ifndef CLUSTER_REGISTRATIONS_H
#define CLUSTER_REGISTRATIONS_H

#include <string.h>
#include "base/alloc.h"
#include "cluster/placement.h"
#include "proc/pid_map.h"
#include "proc/rt.h"

/* A name that a process has or requests. The strings are borrowed. */
struct registration {
    const char *name;
    size_t name_len;
    struct pid pid;
    uint64_t number;
    struct place_key place; /* the process's place in a supervision tree; path NULL: none */
};

struct registration_entry {
    struct pid_node by_pid;           /* registrations.by_pid */
    struct registration_entry *rival; /* the next entry for the same name; the winner comes first */
    struct registration registration;
    char texts[];
};

struct registrations {
    struct rt *rt;
    struct smap names; /* name -> its winner */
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

/* Inserts a copy of the registration, replacing an earlier one for the same process and name. ERR_NOMEM: the
 * table is unchanged. */
int registrations_put(struct registrations *t, const struct registration *c);
/* Removes the entry from the table; the caller frees it with mem_free. */
void registrations_detach(struct registrations *t, struct registration_entry *e);
static inline void registrations_remove(struct registrations *t, struct registration_entry *e)
{
    registrations_detach(t, e);
    mem_free(e);
}

/* NULL: there is none. */
struct registration_entry *registrations_winner(const struct registrations *t, const char *name, size_t len);
struct registration_entry *registrations_find(const struct registrations *t, const char *name, size_t len,
                                              struct pid pid);
struct registration_entry *registrations_of_pid(const struct registrations *t, struct pid pid);
/* Finds a losing registration that belongs to a live process of this host. */
struct registration_entry *registrations_own_loser(const struct registrations *t, const char *name,
                                                   size_t len);

/* A process on another node counts as alive until this node learns of its exit. */
bool registrations_is_alive(const struct registrations *t, struct pid pid);
/* Returns a negative value if `a` wins. The lower node id wins, then the lower slot. */
int registrations_compare_owners(const struct registrations *t, struct pid a, struct pid b);

#endif
