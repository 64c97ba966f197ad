/* cgroups.h - finds the control groups that limit this program.
 * Threads: any. */
#ifndef SCHED_CGROUPS_H
#define SCHED_CGROUPS_H

#include <stddef.h>

#define CGROUPS_LIST       "/proc/self/cgroup"
#define CGROUPS_ROOT       "/sys/fs/cgroup"
#define CGROUPS_PATH_BYTES 4096

/* Calls `visit` with the directory of each group that is named in the file `list`, and with the directories
 * of the group's ancestors. Covers the groups of cgroup v2, and those groups of cgroup v1 whose hierarchy has
 * the controller named `controller`. `list` and `root` are normally CGROUPS_LIST and CGROUPS_ROOT. `visit`
 * may receive a directory that does not exist. */
void cgroups_visit(const char *list, const char *root, const char *controller,
                   void (*visit)(void *ctx, const char *dir), void *ctx);
/* Reads the first line of the file `name` in the group's directory `dir`. */
bool cgroups_read_line(const char *dir, const char *name, char *line, size_t size);

#endif
