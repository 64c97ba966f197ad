#include "sched/section.h"

#include <linux/membarrier.h>
#include <signal.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

void section_prepare(void)
{
    syscall(SYS_membarrier, MEMBARRIER_CMD_REGISTER_PRIVATE_EXPEDITED, 0, 0);
}

void section_close(struct section *s)
{
    const struct timespec pause = {.tv_nsec = 1000000};
    atomic_store_explicit(&s->closed, true, memory_order_seq_cst);
    /* If membarrier is unavailable, wait instead. No processor delays a store for as long as a
     * millisecond. */
    if (syscall(SYS_membarrier, MEMBARRIER_CMD_PRIVATE_EXPEDITED, 0, 0))
        nanosleep(&pause, NULL);
}

void section_stand_still(struct section *s)
{
    sigset_t all;
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, NULL);
    section_leave(s, false);
    for (;;)
        sigsuspend(&all);
}
