/* cores.h - determines how many processors this program can use.
 * Threads: any. */
#ifndef SCHED_CORES_H
#define SCHED_CORES_H

#include <stdint.h>

/* Returns the number of processors this program may run on, or the container's CPU quota if the quota is
 * lower. The result is at least 1. */
uint32_t usable_cores(void);
/* Returns the number of cores allowed by the control groups listed in `groups` (/proc/self/cgroup). The files
 * of those groups are under `root` (/sys/fs/cgroup). Returns UINT32_MAX if there is no limit. */
uint32_t cores_of_groups(const char *groups, const char *root);

#endif
