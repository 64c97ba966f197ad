/* startup.h - normalises the process state inherited from the parent (descriptors, signals, limits), so that
 * the rest of the program can rely on that state.
 * Threads: the main thread, before any other thread exists. */
#ifndef CLI_STARTUP_H
#define CLI_STARTUP_H

#include <sys/resource.h>

/* After this call, descriptors 0 to 2 are open, no signal is blocked, and SIGCHLD is not ignored. In this
 * process, SIGPIPE and SIGXFSZ only cause the write to fail. In programs started by scripts, both signals
 * keep their default action. If the system allows it, startup raises the open-file limit far enough for a
 * command that creates no host. If dozor is process 1 (the first process of a container), startup forks. The
 * child continues normally, and the parent runs startup_tend. */
void startup(void);
/* Raises the open-file limit far enough to run one worker per processor, if the system allows it. Only
 * commands that create a host call this function, so that the other commands do not spend time reading the
 * CPU quota from several files. */
void startup_allow_workers(void);
/* Raises the soft limit of open files to `needed`, or to the hard limit if that is lower. */
void startup_allow_descriptors(rlim_t needed);
/* Performs the duties of process 1: forwards signals to `child` and reaps orphans. Returns the child's exit
 * code, or 128 plus the number of the signal that killed the child. The caller must have blocked all
 * signals. */
int startup_tend(int child);

#endif
