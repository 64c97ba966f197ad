#include "sched/cores.h"

#include <stdio.h>
#include <uv.h>

#include "sched/cgroups.h"

/* Returns the CPU quota of one control group in cores, rounded up, or UINT32_MAX if there is no quota. */
static uint32_t limit_of(const char *dir)
{
    char quota[64], period[64];
    long long used = -1, of = 0;
    if (cgroups_read_line(dir, "cpu.max", quota, sizeof quota))
        (void)sscanf(quota, "%lld %lld", &used, &of); /* "max 100000": no limit */
    else if (cgroups_read_line(dir, "cpu.cfs_quota_us", quota, sizeof quota) &&
             cgroups_read_line(dir, "cpu.cfs_period_us", period, sizeof period) &&
             sscanf(quota, "%lld", &used) == 1)
        (void)sscanf(period, "%lld", &of);

    if (used <= 0 || of <= 0 || (used - 1) / of >= UINT32_MAX)
        return UINT32_MAX;
    return (uint32_t)((used - 1) / of + 1);
}

/* `ctx` points to a number of cores. Lowers that number to the CPU quota of the group in `dir`, if the quota
 * is smaller. */
static void apply_limit(void *ctx, const char *dir)
{
    uint32_t *least = ctx, limit = limit_of(dir);
    *least = limit < *least ? limit : *least;
}

uint32_t cores_of_groups(const char *groups, const char *root)
{
    uint32_t least = UINT32_MAX;
    cgroups_visit(groups, root, "cpu", apply_limit, &least);
    return least;
}

uint32_t usable_cores(void)
{
    uint32_t cores = uv_available_parallelism();
    uint32_t limit = cores_of_groups(CGROUPS_LIST, CGROUPS_ROOT);
    return limit < cores ? limit : cores;
}
