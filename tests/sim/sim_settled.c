#include "sim_settled.h"

#include <stdio.h>
#include <string.h>
#include "cluster/state.h"
#include "sim_life.h"
#include "sim_spec.h"
#include "supervisor/supervisor.h"

#define SUPS_MAX 512u

static uint32_t client_count(const struct sim_life *l)
{
    uint32_t n = 0;
    list_each(&l->clients, it) n++;
    return n;
}

/* --- checking one child against its supervisor's state --- */

struct wanted {
    struct sim *sim;
    struct sim_life *life;
    struct supervisor *supervisor;
    uint32_t records;
    uint32_t active;
    uint32_t supervisors;
    uint32_t by_node[SIM_HOSTS_MAX];
};

static struct sim_life *life_at(struct wanted *w, uint32_t node)
{
    const struct nodes *nodes = &w->life->rt.nodes;
    const char *id =
        nodes_is_self(nodes, node) ? w->life->id : nodes_get(nodes, nodes_resolve(nodes, node))->id;
    for (unsigned i = 0; i < w->sim->options.hosts; i++)
        if (w->sim->lives[i] && strcmp(w->sim->lives[i]->id, id) == 0)
            return w->sim->lives[i];
    return NULL;
}

static void check_worker(struct wanted *w, const struct sup_child *info, const char *path,
                         struct sim_life *at)
{
    struct sim_path *p = smap_get(&w->sim->check.paths, path, strlen(path));
    struct sim_kid_record *kid =
        p && p->count == 1 ? list_entry(p->live.next, struct sim_kid_record, at_path) : NULL;
    if (!kid) {
        sim_fail(w->sim, "%s is said to run, %u copies do", path, p ? p->count : 0);
        return;
    }
    struct pid pid = sim_life_translate(w->life, child_pid(info), at);
    if (kid->life != at || kid->pid.slot != pid.slot || kid->pid.gen != pid.gen)
        sim_fail(w->sim, "%s runs on h%d, not as its supervisor says on h%d", path, kid->host, at->index);
    if (info->restart_count + 1 > p->starts)
        sim_fail(w->sim, "%s is said to have been replaced %u times, and began %u times", path,
                 info->restart_count, p->starts);
}

/* A child may stay stopped if it exited normally, or if a manual restart failed. */
static bool may_be_stopped(struct wanted *w, const struct sup_child *info, const char *path)
{
    const struct sim_path *p = sim_check_path(&w->sim->check, path, strlen(path));
    return info->spec->restart == TRANSIENT || p->by_hand;
}

static void check_child(struct wanted *w, const struct sup_child *info)
{
    char path[400];
    struct buf *mine = &w->supervisor->path;
    snprintf(path, sizeof path, "%.*s/%s", (int)mine->len, (const char *)mine->data, info->id);
    w->records++;
    w->active += child_has_process(info);
    w->supervisors += info->is_supervisor;
    if (info->status == CHILD_STOPPED && may_be_stopped(w, info, path))
        return;
    if (info->status != CHILD_RUNNING || !child_has_process(info)) {
        sim_fail(w->sim, "%s is %s, long after the trouble", path, child_status_name(info->status));
        return;
    }
    struct sim_life *at = life_at(w, child_pid(info).node);
    if (!at) {
        sim_fail(w->sim, "%s is said to run where no host is", path);
        return;
    }
    w->by_node[at->index]++;
    if (!info->is_supervisor)
        check_worker(w, info, path, at);
    else if (!sim_life_supervisor(at, sim_life_translate(w->life, child_pid(info), at)))
        sim_fail(w->sim, "%s is said to be a supervisor on h%d, and is none", path, at->index);
}

/* --- statistics --- */

static void check_figures(struct wanted *w)
{
    const struct sup *sup = w->supervisor->sup;
    uint32_t it = 0, sum = 0;
    const struct sup_node *n;
    uint32_t specs = sup->spec->strategy == SIMPLE_ONE_FOR_ONE ? 1 : w->records;
    if (sup->child_count != w->records || sup->active != w->active || sup->supervisors != w->supervisors ||
        children_specs(sup) != specs)
        sim_fail(w->sim, "%s: %u children, %u of them with a process, do not add up with %u and %u", sup->id,
                 w->records, w->active, sup->child_count, sup->active);
    if (sup->node_failure_restarts > sup->total_restarts)
        sim_fail(w->sim, "%s: more moves than restarts", sup->id);
    while ((n = children_next_node(sup, &it)) != NULL) {
        struct sim_life *at = life_at(w, n->node);
        sum += n->count;
        if (!at || w->by_node[at->index] != n->count)
            sim_fail(w->sim, "%s: %u children are said to be on one node, %u are", sup->id, n->count,
                     at ? w->by_node[at->index] : 0);
    }
    if (sum != w->active)
        sim_fail(w->sim, "%s: %u children on all nodes, %u with a process", sup->id, sum, w->active);
}

static void check_supervisor(struct sim_life *l, struct supervisor *s)
{
    struct wanted w = {.sim = l->sim, .life = l, .supervisor = s};
    const struct sup_child *info;
    if (s->phase != SUPERVISOR_RUNNING || !(s->sup->phase == PHASE_READY)) {
        sim_fail(l->sim, "%.*s on h%d neither runs nor has ended", (int)s->path.len,
                 (const char *)s->path.data, l->index);
        return;
    }
    for (const struct sup_child *c = children_first(s->sup); c; c = children_next(s->sup, c)) {
        info = c;
        check_child(&w, info);
    }
    if (!l->sim->failed)
        check_figures(&w);
}

/* --- every running process must belong to a supervisor --- */

static void check_unwanted(struct sim *sim)
{
    for (size_t i = 0; i < sim->check.live_count; i++) {
        struct sim_kid_record *kid = sim->check.live[i];
        struct sim_life *at;
        struct supervisor *s = sim_check_supervisor(&sim->check, kid, &at);
        if (s && !children_by_pid(s->sup, sim_life_translate(kid->life, kid->pid, at)))
            sim_fail(sim, "%s on h%d (uid %llu) is none of its supervisor's children", kid->path->text,
                     kid->host, (unsigned long long)kid->uid);
    }
}

static void check_count(struct sim_life *l, size_t supervisors)
{
    uint32_t kids = 0, clients = client_count(l);
    for (size_t i = 0; i < l->sim->check.live_count; i++)
        kids += l->sim->check.live[i]->life == l;
    uint32_t counted = atomic_load(&l->rt.table.count);
    if (counted != kids + clients + supervisors)
        sim_fail(l->sim, "h%d counts %u processes: %u children, %u clients, %zu supervisors", l->index,
                 counted, kids, clients, supervisors);
}

void sim_settled_check(struct sim *sim)
{
    struct pid pids[SUPS_MAX];
    for (unsigned i = 0; i < sim->options.hosts && !sim->failed; i++) {
        struct sim_life *l = sim->lives[i];
        size_t n = sim_life_supervisors(l, false, pids, SUPS_MAX);
        for (size_t k = 0; k < n && !sim->failed; k++)
            check_supervisor(l, sim_life_supervisor(l, pids[k]));
        if (!sim->failed)
            check_count(l, n);
    }
    if (!sim->failed)
        check_unwanted(sim);
    if (!sim->failed && sim->check.asked != sim->check.answered)
        sim_fail(sim, "%llu questions, %llu answers", (unsigned long long)sim->check.asked,
                 (unsigned long long)sim->check.answered);
}

/* --- leaks --- */

static void check_name_free(struct sim_life *l, const char *name)
{
    if (!pid_is_none(globals_whereis(&l->cluster->globals, name, strlen(name))))
        sim_fail(l->sim, "h%d still has somebody for the name %s", l->index, name);
}

void sim_settled_check_empty(struct sim_life *l)
{
    char name[32];
    uint32_t clients = client_count(l), timers = 0;
    size_t supervisors = sim_life_supervisors(l, false, NULL, 0);
    if (supervisors)
        sim_fail(l->sim, "h%d still has %zu supervisors", l->index, supervisors);
    if (atomic_load(&l->rt.table.count) != clients)
        sim_fail(l->sim, "h%d still has %u processes, %u of them clients", l->index,
                 atomic_load(&l->rt.table.count), clients);
    for (uint32_t i = 1; i < SIM_THREADS; i++)
        timers += sim_life_thread(l, i)->timers.count;
    if (timers > clients)
        sim_fail(l->sim, "h%d still has %u timers of its %u clients", l->index, timers, clients);
    for (unsigned i = 0; i < SIM_ROOT_NAMES; i++) {
        snprintf(name, sizeof name, "root%u", i);
        check_name_free(l, name);
    }
    for (uint64_t i = 1; i <= l->sim->names; i++) {
        snprintf(name, sizeof name, "global%llu", (unsigned long long)i);
        check_name_free(l, name);
    }
}
