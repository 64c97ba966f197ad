#include "sched/cgroups.h"

#include <stdio.h>
#include <string.h>

bool cgroups_read_line(const char *dir, const char *name, char *line, size_t size)
{
    char path[CGROUPS_PATH_BYTES + 64];
    snprintf(path, sizeof path, "%s/%s", dir, name);
    FILE *f = fopen(path, "re");
    bool ok = f && fgets(line, (int)size, f);
    if (f)
        fclose(f);
    return ok;
}

/* Calls `visit` with the directory of `group` under `root`, and then with each parent directory up to `root`.
 * In a container, `group` may be the path that the group has outside the container. In that case the group's
 * directory does not exist, and `root` is the only visited directory that does. */
static void visit_upwards(const char *root, const char *group, void (*visit)(void *ctx, const char *dir),
                          void *ctx)
{
    char dir[CGROUPS_PATH_BYTES];
    size_t root_len = strlen(root);
    int len = snprintf(dir, sizeof dir, "%s%s", root, group);
    if (len < 0 || (size_t)len >= sizeof dir)
        return;

    for (;;) {
        visit(ctx, dir);

        char *slash = strrchr(dir, '/');
        if (!slash || slash < dir + root_len)
            return;
        *slash = '\0';
    }
}

/* True if the comma-separated list of cgroup v1 controllers includes `name`. */
static bool has_controller(const char *controllers, const char *name)
{
    size_t len = strlen(name);
    for (const char *at = controllers; (at = strstr(at, name)) != NULL; at += len)
        if ((at == controllers || at[-1] == ',') && (at[len] == ',' || at[len] == '\0'))
            return true;
    return false;
}

void cgroups_visit(const char *list, const char *root, const char *controller,
                   void (*visit)(void *ctx, const char *dir), void *ctx)
{
    char line[CGROUPS_PATH_BYTES], v1[CGROUPS_PATH_BYTES];
    FILE *f = fopen(list, "re");
    snprintf(v1, sizeof v1, "%s/%s", root, controller);

    while (f && fgets(line, sizeof line, f)) { /* number:controllers:path */
        char *controllers = strchr(line, ':');
        char *path = controllers ? strchr(controllers + 1, ':') : NULL;
        if (!path)
            continue;
        *path++ = '\0';
        path[strcspn(path, "\n")] = '\0';

        if (controllers[1] == '\0') /* cgroup v2 */
            visit_upwards(root, path, visit, ctx);
        else if (has_controller(controllers + 1, controller))
            visit_upwards(v1, path, visit, ctx);
    }

    if (f)
        fclose(f);
}
