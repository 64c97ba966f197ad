/* cores.h - how many processors this program may keep busy.
 * Threads: any. */
#ifndef SCHED_CORES_H
#define SCHED_CORES_H

#include <stdint.h>

/* At least 1: the processors it may run on, or fewer where a container's limit allows less time than they have. */
uint32_t usable_cores(void);
/* The number of cores allowed by the control groups listed in `groups` (/proc/self/cgroup), whose files are
 * below `root` (/sys/fs/cgroup). UINT32_MAX: no limit. */
uint32_t cores_of_groups(const char *groups, const char *root);

#endif
