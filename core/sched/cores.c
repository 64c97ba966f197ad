#include "sched/cores.h"

#include <stdio.h>
#include <string.h>
#include <uv.h>

#define PATH_BYTES 4096

static bool read_line(const char *dir, const char *name, char *line, size_t size)
{
    char path[PATH_BYTES + 64];
    snprintf(path, sizeof path, "%s/%s", dir, name);
    FILE *f = fopen(path, "re");
    bool ok = f && fgets(line, (int)size, f);
    if (f)
        fclose(f);
    return ok;
}

/* Returns the CPU quota of one control group in cores, rounded up, or UINT32_MAX if there is no quota. */
static uint32_t limit_of(const char *dir)
{
    char quota[64], period[64];
    long long used = -1, of = 0;
    if (read_line(dir, "cpu.max", quota, sizeof quota))
        (void)sscanf(quota, "%lld %lld", &used, &of); /* "max 100000": no limit */
    else if (read_line(dir, "cpu.cfs_quota_us", quota, sizeof quota) &&
             read_line(dir, "cpu.cfs_period_us", period, sizeof period) && sscanf(quota, "%lld", &used) == 1)
        (void)sscanf(period, "%lld", &of);

    if (used <= 0 || of <= 0 || (used - 1) / of >= UINT32_MAX)
        return UINT32_MAX;
    return (uint32_t)((used - 1) / of + 1);
}

/* Returns the lowest limit of the group and its ancestors. In a container, `group` may be a path on the host,
 * in which case only the root directory exists. */
static uint32_t least_above(const char *root, const char *group)
{
    char dir[PATH_BYTES];
    uint32_t least = UINT32_MAX;
    size_t root_len = strlen(root);
    int len = snprintf(dir, sizeof dir, "%s%s", root, group);
    if (len < 0 || (size_t)len >= sizeof dir)
        return least;

    for (;;) {
        uint32_t limit = limit_of(dir);
        least = limit < least ? limit : least;

        char *slash = strrchr(dir, '/');
        if (!slash || slash < dir + root_len)
            return least;
        *slash = '\0';
    }
}

/* True if the comma-separated list of cgroup v1 controllers includes "cpu". */
static bool has_cpu(const char *controllers)
{
    for (const char *at = controllers; (at = strstr(at, "cpu")) != NULL; at += 3)
        if ((at == controllers || at[-1] == ',') && (at[3] == ',' || at[3] == '\0'))
            return true;
    return false;
}

uint32_t cores_of_groups(const char *groups, const char *root)
{
    char line[PATH_BYTES], v1[PATH_BYTES];
    uint32_t least = UINT32_MAX;
    FILE *f = fopen(groups, "re");
    snprintf(v1, sizeof v1, "%s/cpu", root);

    while (f && fgets(line, sizeof line, f)) { /* number:controllers:path */
        char *controllers = strchr(line, ':');
        char *path = controllers ? strchr(controllers + 1, ':') : NULL;
        if (!path)
            continue;
        *path++ = '\0';
        path[strcspn(path, "\n")] = '\0';

        /* An empty list of controllers means cgroup v2. */
        uint32_t limit = UINT32_MAX;
        if (controllers[1] == '\0')
            limit = least_above(root, path);
        else if (has_cpu(controllers + 1))
            limit = least_above(v1, path);
        least = limit < least ? limit : least;
    }

    if (f)
        fclose(f);
    return least;
}

uint32_t usable_cores(void)
{
    uint32_t cores = uv_available_parallelism();
    uint32_t limit = cores_of_groups("/proc/self/cgroup", "/sys/fs/cgroup");
    return limit < cores ? limit : cores;
}
