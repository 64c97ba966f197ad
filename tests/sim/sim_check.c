#include "sim_check.h"

#include <stdio.h>
#include <string.h>
#include "base/alloc.h"
#include "base/assert.h"
#include "cluster/placement.h"
#include "cluster/state.h"
#include "sim_client.h"
#include "sim_intensity.h"
#include "sim_life.h"
#include "sim_settled.h"
#include "supervisor/supervisor.h"

#define CHECK_EVERY_NS   (100u * SIM_MS)
#define ORPHANS_EVERY_NS (1000u * SIM_MS)
/* Detecting a lost node takes 3 s of silence, or 10 s if other nodes can reach it. Then terminate takes at most 5 s. */
#define ORPHAN_MS 25000u

void sim_check_init(struct sim_check *c, struct sim *sim)
{
    memset(c, 0, sizeof *c);
    c->sim = sim;
    smap_init(&c->paths);
    map_init(&c->disorder);
    list_init(&c->kids);
}

void sim_check_fini(struct sim_check *c)
{
    struct list *node;
    uint32_t it = 0;
    const char *key;
    void *value;
    while ((node = list_pop_front(&c->kids)) != NULL)
        mem_free(list_entry(node, struct sim_kid_record, all));
    while (smap_next(&c->paths, &it, &key, &value))
        mem_free(value);
    smap_fini(&c->paths);
    map_fini(&c->disorder);
    mem_free(c->live);
}

static bool is_quiet(const struct sim_check *c, uint64_t ms)
{
    return c->sim->now_ns - c->troubled_ns >= ms * SIM_MS;
}

/* --- process starts and exits --- */

struct sim_path *sim_check_path(struct sim_check *c, const char *text, size_t len)
{
    struct sim_path *p = smap_get(&c->paths, text, len);
    if (p)
        return p;
    p = zalloc_must(1, sizeof *p);
    list_init(&p->live);
    ASSERT(len < sizeof p->text);
    memcpy(p->text, text, len);
    int err = smap_put(&c->paths, text, len, p);
    ASSERT(!err);
    return p;
}

static void note(struct sim_check *c, const struct sim_kid_record *kid, const char *what)
{
    char epoch[200] = "";
    if (!sim_trace_records_notes(&c->sim->trace))
        return;
    for (size_t i = 0; i + 8 <= kid->epoch_len; i += 8)
        snprintf(epoch + strlen(epoch), sizeof epoch - strlen(epoch), "%s%u", i ? "." : "",
                 (unsigned)(uint8_t)kid->epoch[i + 6] << 8 | (uint8_t)kid->epoch[i + 7]);
    sim_note(c->sim, "h%d %s %s %s epoch %s uid %llu", kid->host, what, kid->behavior, kid->path->text, epoch,
             (unsigned long long)kid->uid);
}

/* A host never runs two copies of a child. Long after the last fault, copies on different hosts must have different epochs. */
static void check_host_id(struct sim_check *c, struct sim_kid_record *kid)
{
    list_each(&kid->path->live, it)
    {
        struct sim_kid_record *other = list_entry(it, struct sim_kid_record, at_path);
        if (other->life == kid->life)
            sim_fail(c->sim, "two copies of %s on h%d (uids %llu, %llu)", kid->path->text, kid->host,
                     (unsigned long long)other->uid, (unsigned long long)kid->uid);
        if (is_quiet(c, SIM_GRACE_MS) &&
            epoch_compare(other->epoch, other->epoch_len, kid->epoch, kid->epoch_len) == 0)
            sim_fail(c->sim, "two copies of %s with one epoch, on h%d and h%d", kid->path->text, other->host,
                     kid->host);
    }
}

/* Two roots with the same name must have different epochs, even if their hosts have never been in contact. */
static void check_root(struct sim_check *c, const struct sim_kid_record *kid)
{
    struct sim_life *at;
    if (kid->epoch_len != 2 * sizeof kid->path->root_number || !sim_check_supervisor(c, kid, &at))
        return;
    struct sim_path *root = sim_check_path(c, kid->path->text, strcspn(kid->path->text, "/"));
    if (at->index != root->root_host && memcmp(root->root_number, kid->epoch, sizeof root->root_number) == 0)
        sim_fail(c->sim, "the roots %s of h%d and h%d have one epoch", root->text, root->root_host,
                 at->index);
    memcpy(root->root_number, kid->epoch, sizeof root->root_number);
    root->root_host = at->index;
}

struct sim_kid_record *sim_check_born(struct sim_check *c, struct sim_life *life, struct pid pid,
                                      const struct spawn *spawn)
{
    struct sim_kid_record *kid = zalloc_must(1, sizeof *kid);
    kid->path = sim_check_path(c, spawn->path.s ? spawn->path.s : "?", spawn->path.s ? spawn->path.len : 1);
    kid->life = life;
    kid->host = life->index;
    kid->life_number = life->number;
    kid->uid = ++c->uid;
    kid->pid = pid;
    kid->parent = spawn->parent;
    kid->born_ns = c->sim->now_ns;
    kid->epoch_len = spawn->epoch.len < sizeof kid->epoch ? spawn->epoch.len : 0;
    if (kid->epoch_len)
        memcpy(kid->epoch, spawn->epoch.s, kid->epoch_len);
    snprintf(kid->behavior, sizeof kid->behavior, "%.*s", (int)spawn->name.len, spawn->name.s);
    c->starts++;
    if (!life->ending)
        check_host_id(c, kid);
    check_root(c, kid);
    struct sim_kid_record *before = kid->path->last;
    if (before && before->life_number == kid->life_number && pid_eq(before->parent, kid->parent))
        sim_intensity_restarted(&c->sim->intensity, before);
    if (c->live_count == c->live_cap) {
        c->live_cap = c->live_cap ? c->live_cap * 2 : 256;
        c->live = mem_realloc(c->live, c->live_cap * sizeof(struct sim_kid_record *));
        ASSERT(c->live);
    }
    kid->live_index = c->live_count;
    c->live[c->live_count++] = kid;
    list_push_back(&c->kids, &kid->all);
    list_push_back(&kid->path->live, &kid->at_path);
    kid->path->count++;
    note(c, kid, "born");
    if (life->ending)
        sim_check_gone(c, kid);
    return kid;
}

/* A supervisor that shuts down stops its children one at a time, in reverse order. A pending terminate_child may stop a child at
 * any position, so one exception is allowed. */
static void check_stop_order(struct sim_check *c, const struct sim_kid_record *kid)
{
    struct sim_life *at;
    const struct sup_child *info;
    struct supervisor *s =
        kid->stopped && kid->life && !kid->life->ending ? sim_check_supervisor(c, kid, &at) : NULL;
    const struct sup_child *child = s && s->phase == SUPERVISOR_RUNNING && !(s->sup->phase == PHASE_READY)
                                        ? children_by_pid(s->sup, sim_life_translate(kid->life, kid->pid, at))
                                        : NULL;
    if (!child || s->sup->spec->strategy == SIMPLE_ONE_FOR_ONE)
        return;
    while ((child = children_next(s->sup, child)) != NULL) {
        info = child;
        if (!child_has_process(info))
            continue;
        uint64_t key = (uint64_t)at->number << 32 | supervisor_pid(s).slot;
        if (map_get(&c->disorder, key))
            sim_fail(c->sim, "%s stops before %s, which comes after it", kid->path->text, info->id);
        map_put_must(&c->disorder, key, c);
        return;
    }
}

void sim_check_gone(struct sim_check *c, struct sim_kid_record *kid)
{
    note(c, kid, "gone");
    check_stop_order(c, kid);
    kid->life = NULL;
    kid->gone_ns = c->sim->now_ns;
    c->live[kid->live_index] = c->live[--c->live_count];
    c->live[kid->live_index]->live_index = kid->live_index;
    list_remove(&kid->at_path);
    kid->path->count--;
    kid->path->last = kid;
}

void sim_check_life_lost(struct sim_check *c, struct sim_life *life)
{
    for (size_t i = c->live_count; i-- > 0;)
        if (c->live[i]->life == life)
            sim_check_gone(c, c->live[i]);
}

/* --- invariants that always hold --- */

struct supervisor *sim_check_supervisor(struct sim_check *c, const struct sim_kid_record *kid,
                                        struct sim_life **at)
{
    struct nodes *nodes = &kid->life->rt.nodes;
    struct sim_life *l = kid->life;
    struct pid pid = kid->parent;
    if (!nodes_is_self(nodes, pid.node)) {
        const struct node_entry *e = nodes_get(nodes, nodes_resolve(nodes, pid.node));
        l = NULL;
        for (unsigned i = 0; i < c->sim->options.hosts && !l; i++)
            if (c->sim->lives[i] && strcmp(c->sim->lives[i]->id, e->id) == 0)
                l = c->sim->lives[i];
        if (!l)
            return NULL;
        pid = sim_life_translate(kid->life, pid, l);
    }
    *at = l;
    return nodes_is_self(&l->rt.nodes, pid.node) ? sim_life_supervisor(l, pid) : NULL;
}

static bool has_supervisor(struct sim_check *c, const struct sim_kid_record *kid)
{
    struct sim_life *at;
    return sim_check_supervisor(c, kid, &at) != NULL;
}

static void check_copies(struct sim_check *c)
{
    for (size_t i = 0; i < c->live_count; i++)
        if (c->live[i]->path->count > 1)
            sim_fail(c->sim, "%u copies of %s (%s on h%d), %u s after the last trouble",
                     c->live[i]->path->count, c->live[i]->path->text, c->live[i]->behavior, c->live[i]->host,
                     (unsigned)((c->sim->now_ns - c->troubled_ns) / 1000000000u));
}

/* A stopping child may outlive a killed supervisor for its own shutdown timeout; these timeouts are at most one second. */
static void check_orphans(struct sim_check *c)
{
    for (size_t i = 0; i < c->live_count; i++)
        if (!has_supervisor(c, c->live[i]))
            sim_fail(c->sim, "%s %s on h%d has no supervisor, %u s after the last trouble",
                     c->live[i]->behavior, c->live[i]->path->text, c->live[i]->host,
                     (unsigned)((c->sim->now_ns - c->troubled_ns) / 1000000000u));
}

/* Even during faults, a child must not outlive its supervisor for long. Its node is either notified of the loss, or detects it. */
static void check_orphan(struct sim_check *c, struct sim_kid_record *kid, uint64_t passed_ns)
{
    if (kid->life->own.frozen_until_ns > c->sim->now_ns)
        return;
    kid->orphan_ns = has_supervisor(c, kid) ? 0 : kid->orphan_ns + passed_ns;
    if (kid->orphan_ns > ORPHAN_MS * SIM_MS)
        sim_fail(c->sim, "%s %s on h%d has had no supervisor for %u s", kid->behavior, kid->path->text,
                 kid->host, (unsigned)(kid->orphan_ns / 1000000000u));
}

static void look_for_orphans(struct sim_check *c)
{
    uint64_t passed_ns = c->sim->now_ns - c->orphans_ns;
    if (passed_ns < ORPHANS_EVERY_NS)
        return;
    c->orphans_ns = c->sim->now_ns;
    for (size_t i = 0; i < c->live_count && !c->sim->failed; i++)
        check_orphan(c, c->live[i], passed_ns);
}

/* A remote start must fail as soon as its target node is lost. */
static void check_asked(struct sim_check *c)
{
    for (unsigned i = 0; i < c->sim->options.hosts; i++) {
        struct sim_life *l = c->sim->lives[i];
        uint32_t stranded = l && l->cluster ? remote_starts_stranded(&l->cluster->remote_starts) : 0;
        if (stranded)
            sim_fail(c->sim, "h%u waits for %u starts on lost nodes", i, stranded);
    }
}

static void check_names(struct sim_check *c);

void sim_check_now(struct sim_check *c)
{
    if (c->sim->now_ns < c->next_ns)
        return;
    c->next_ns = c->sim->now_ns + CHECK_EVERY_NS;
    look_for_orphans(c);
    check_asked(c);
    if (!is_quiet(c, SIM_GRACE_MS) || c->sim->phase != SIM_CALM)
        return;
    check_copies(c);
    check_names(c);
}

/* --- invariants of a settled cluster --- */

static void check_members(struct sim_check *c)
{
    struct candidate found[SIM_HOSTS_MAX];
    for (unsigned i = 0; i < c->sim->options.hosts; i++) {
        struct sim_life *l = c->sim->lives[i];
        size_t n = view_candidates(&l->cluster->view, found, SIM_HOSTS_MAX);
        size_t connected = 0;
        for (size_t k = 0; k < n && k < SIM_HOSTS_MAX; k++)
            connected += found[k].connected;
        if (n != c->sim->options.hosts || connected != n)
            sim_fail(c->sim, "h%u sees %zu hosts, %zu of them connected", i, n, connected);
    }
}

/* Lists the host's cluster-wide names and their processes in `out`, for comparison with other hosts. Returns the length. */
static size_t names_of(struct sim_life *l, char *out, size_t cap)
{
    static const char *const names[] = {"root0", "root1", "root2", "root3"};
    size_t n = 0;
    for (unsigned i = 0; i < sizeof names / sizeof names[0]; i++) {
        struct pid pid = globals_whereis(&l->cluster->globals, names[i], strlen(names[i]));
        ASSERT(cap - n > PID_TEXT_MAX);
        if (!pid_is_none(pid))
            n += pid_format(&l->rt.nodes, pid, out + n);
        out[n++] = ' ';
    }
    return n;
}

static void check_names(struct sim_check *c)
{
    char first[4 * (PID_TEXT_MAX + 1)], other[4 * (PID_TEXT_MAX + 1)];
    size_t len = names_of(c->sim->lives[0], first, sizeof first);
    for (unsigned i = 1; i < c->sim->options.hosts; i++) {
        size_t n = names_of(c->sim->lives[i], other, sizeof other);
        if (n != len || memcmp(first, other, n) != 0)
            sim_fail(c->sim, "names differ: h0 has %.*s, h%u has %.*s", (int)len, first, i, (int)n, other);
    }
}

void sim_check_settled(struct sim_check *c)
{
    check_members(c);
    check_names(c);
    check_copies(c);
    check_orphans(c);
    sim_settled_check(c->sim);
    for (unsigned i = 0; i < c->sim->options.hosts; i++)
        sim_client_check_settled(c->sim->lives[i]);
}

void sim_check_nothing_left(struct sim_check *c)
{
    for (size_t i = 0; i < c->live_count; i++)
        sim_fail(c->sim, "%s on h%d still lives when every supervisor was stopped", c->live[i]->path->text,
                 c->live[i]->host);
    for (unsigned i = 0; i < c->sim->options.hosts && !c->sim->failed; i++)
        sim_settled_check_empty(c->sim->lives[i]);
}
