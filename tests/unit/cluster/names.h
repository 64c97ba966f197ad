/* names.h - processes that register cluster-wide names.
 * Owns:    nothing.
 * Threads: one. */
#ifndef TESTS_CLUSTER_NAMES_H
#define TESTS_CLUSTER_NAMES_H

#include "world.h"

/* Makes actor a request the name from its own host's cluster layer, as the host's service would, and wait for
 * the reply. */
static inline void ask_name(struct world *w, int i, struct actor *a, const char *name)
{
    struct host *h = &w->hosts[i];
    struct thread *t = &h->runtime.threads[1];
    uint64_t ref = rt_next_ref(&h->runtime.rt);
    a->proc.flags |= PROC_GLOBAL;
    stepped_enter(a);
    a->wait = (struct wait){.kind = WAIT_REPLY, .ref = ref};
    process_wait(t, &a->proc, &a->wait, TIME_FOREVER);
    process_end_turn(t, &a->proc);
    cluster_global_register(h->cluster, name, strlen(name), a->proc.pid, a->proc.pid, ref, false);
}

static inline void take_name(struct world *w, int i, struct actor *a, const char *name)
{
    ask_name(w, i, a, name);
    world_settle(w);
}

static inline bool has_name(struct world *w, int i, const char *name, int owner_host,
                            const struct actor *owner)
{
    struct pid pid = globals_whereis(&w->hosts[i].cluster->globals, name, strlen(name));
    if (!owner)
        return pid_is_none(pid);
    struct pid expected = world_pid(w, owner_host, owner->proc.pid, i);
    return pid.slot == expected.slot && pid.gen == expected.gen;
}

#endif
