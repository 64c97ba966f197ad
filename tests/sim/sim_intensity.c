#include "sim_intensity.h"

#include "base/alloc.h"
#include "proc/system_process.h"
#include "sim_life.h"
#include "supervisor/supervisor.h"

#define TIMES 16u
/* Allows for clock drift and long turns. */
#define SLACK_MS 400u

struct watched_supervisor {
    struct list all;
    uint32_t life_number;
    struct pid pid;
    uint32_t max_restarts;
    uint64_t within_ms;
    uint64_t times_ns[TIMES]; /* a ring of the times of the latest crashes that were followed by a restart */
    uint64_t count;
};

void sim_intensity_init(struct sim_intensity *in, struct sim *sim)
{
    in->sim = sim;
    list_init(&in->supervisors);
}

void sim_intensity_fini(struct sim_intensity *in)
{
    struct list *node;
    while ((node = list_pop_front(&in->supervisors)) != NULL)
        mem_free(list_entry(node, struct watched_supervisor, all));
}

static struct watched_supervisor *find(struct sim_intensity *in, uint32_t life_number, struct pid pid)
{
    list_each(&in->supervisors, it)
    {
        struct watched_supervisor *s = list_entry(it, struct watched_supervisor, all);
        if (s->life_number == life_number && pid_eq(s->pid, pid))
            return s;
    }
    return NULL;
}

/* Returns the supervisor's spec, or NULL. It is also NULL if the child will not be restarted, because it is temporary or
 * stopping. */
static const struct sup_spec *spec_of(struct sim_life *l, struct pid pid, struct pid child)
{
    const struct sup_child *info;
    const struct supervisor *s = sim_life_supervisor(l, pid);
    const struct sup_child *c = s && s->sup ? children_by_pid(s->sup, child) : NULL;
    if (!c)
        return NULL;
    info = c;
    return info->status == CHILD_RUNNING && info->spec->restart != TEMPORARY ? s->sup->spec : NULL;
}

void sim_intensity_crashed(struct sim_intensity *in, struct sim_kid_record *kid)
{
    const struct sup_spec *spec = kid->life ? spec_of(kid->life, kid->parent, kid->pid) : NULL;
    if (!spec || (spec->strategy != ONE_FOR_ONE && spec->strategy != SIMPLE_ONE_FOR_ONE))
        return;
    kid->crashed_ns = in->sim->now_ns;
    if (find(in, kid->life_number, kid->parent))
        return;
    struct watched_supervisor *s = zalloc_must(1, sizeof *s);
    s->life_number = kid->life_number;
    s->pid = kid->parent;
    s->max_restarts = spec->max_restarts;
    s->within_ms = spec->within_ms;
    list_push_back(&in->supervisors, &s->all);
}

/* A supervisor counts a restart at some time between the crash and the new start. All restarts therefore lie between the first
 * crash and the last start. The window is narrowed to allow for clock differences. */
void sim_intensity_restarted(struct sim_intensity *in, const struct sim_kid_record *before)
{
    struct watched_supervisor *s = before->crashed_ns ? find(in, before->life_number, before->parent) : NULL;
    if (!s || s->max_restarts >= TIMES)
        return;
    /* This start may result from a restart request that was queued before the crash. Such a restart is not counted. */
    if (before->path->asked > 0) {
        before->path->asked--;
        return;
    }
    /* If the exit reason could not be copied, the supervisor saw out_of_memory, which counts only towards the child's own limit. */
    if (in->sim->alloc_failed_ns >= before->crashed_ns)
        return;
    s->times_ns[s->count++ % TIMES] = before->crashed_ns;
    if (s->count <= s->max_restarts || s->within_ms <= SLACK_MS)
        return;
    uint64_t first = s->times_ns[(s->count - 1 - s->max_restarts) % TIMES];
    uint64_t window_ns = (s->within_ms * 99 / 100 - SLACK_MS) * SIM_MS;
    if (in->sim->now_ns - first < window_ns)
        sim_fail(in->sim, "%s: more than %u restarts within %llu ms", before->path->text, s->max_restarts,
                 (unsigned long long)s->within_ms);
}
