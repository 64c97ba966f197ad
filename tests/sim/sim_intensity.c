#include "sim_intensity.h"

#include "base/alloc.h"
#include "proc/system_process.h"
#include "sim_life.h"
#include "supervisor/supervisor.h"

#define TIMES 16u
/* For clocks and long turns. */
#define SLACK_MS 400u

struct watched_supervisor {
    struct list all;
    uint32_t life_number;
    struct pid pid;
    uint32_t max_restarts;
    uint64_t within_ms;
    uint64_t times_ns[TIMES]; /* of the last crashes that were followed by a start, a ring */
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

/* NULL too when the supervisor will not restart this child: a temporary one, or one that is being stopped. */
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

/* A restart counts when the supervisor gets to it, between the crash and the new start: from the first crash to the last start
 * all of them lie within. The window is narrowed by what the clocks may differ. */
void sim_intensity_restarted(struct sim_intensity *in, const struct sim_kid_record *before)
{
    struct watched_supervisor *s = before->crashed_ns ? find(in, before->life_number, before->parent) : NULL;
    if (!s || s->max_restarts >= TIMES)
        return;
    /* One that was asked for before the crash and had to wait is what starts it now. */
    if (before->path->asked > 0) {
        before->path->asked--;
        return;
    }
    s->times_ns[s->count++ % TIMES] = before->crashed_ns;
    if (s->count <= s->max_restarts || s->within_ms <= SLACK_MS)
        return;
    uint64_t first = s->times_ns[(s->count - 1 - s->max_restarts) % TIMES];
    uint64_t window_ns = (s->within_ms * 99 / 100 - SLACK_MS) * SIM_MS;
    if (in->sim->now_ns - first < window_ns)
        sim_fail(in->sim, "%s: more than %u restarts within %llu ms", before->path->text, s->max_restarts,
                 (unsigned long long)s->within_ms);
}
