/* cgroups.h - finds the control groups that limit this program.
 * Threads: any. */
#ifndef SCHED_CGROUPS_H
#define SCHED_CGROUPS_H

#include <stddef.h>

#define CGROUPS_LIST       "/proc/self/cgroup"
#define CGROUPS_ROOT       "/sys/fs/cgroup"
#define CGROUPS_PATH_BYTES 4096

/* Calls `visit` with the directory of each group that the file `list` names, and of all its ancestors. Those are
 * the groups of cgroup v2, and those of cgroup v1 that have this controller. A directory may not exist. */
void cgroups_visit(const char *list, const char *root, const char *controller,
                   void (*visit)(void *ctx, const char *dir), void *ctx);
/* Reads the first line of a group's file. */
bool cgroups_read_line(const char *dir, const char *name, char *line, size_t size);

#endif
