/* preload.c - adapts a host to callgrind, for ./instructions. */
#define _GNU_SOURCE
#include <limits.h>
#include <spawn.h>
#include <string.h>
#include <sys/syscall.h>
#include <sys/timerfd.h>
#include <time.h>
#include <unistd.h>

#define SLOWDOWN 100
#define NS_PER_S 1000000000LL

/* Slows down the monotonic clocks, so that a time slice contains about as many turns as it does without callgrind. */
int clock_gettime(clockid_t clock, struct timespec *t)
{
    int err = (int)syscall(SYS_clock_gettime, clock, t);
    if (err || (clock != CLOCK_MONOTONIC && clock != CLOCK_MONOTONIC_COARSE))
        return err;
    long long ns = (t->tv_sec * NS_PER_S + t->tv_nsec) / SLOWDOWN;
    *t = (struct timespec){.tv_sec = ns / NS_PER_S, .tv_nsec = ns % NS_PER_S};
    return 0;
}

/* Slows down the nudge timer (core/sched/visit.h) by the same factor as the clock. Otherwise the nudge would
 * interrupt most visits. */
int timerfd_settime(int fd, int flags, const struct itimerspec *value, struct itimerspec *old)
{
    long long ns = (value->it_value.tv_sec * NS_PER_S + value->it_value.tv_nsec) * SLOWDOWN;
    struct itimerspec slow = {.it_value = {.tv_sec = ns / NS_PER_S, .tv_nsec = ns % NS_PER_S}};
    return (int)syscall(SYS_timerfd_settime, fd, flags, &slow, old);
}

/* The host starts its agent as /proc/self/exe, which would be Valgrind. Valgrind's readlink returns the host's path. */
static const char *resolve(const char *file, char path[PATH_MAX])
{
    return strcmp(file, "/proc/self/exe") == 0 && readlink(file, path, PATH_MAX - 1) > 0 ? path : file;
}

int posix_spawnp(pid_t *pid, const char *file, const posix_spawn_file_actions_t *actions,
                 const posix_spawnattr_t *attributes, char *const argv[], char *const env[])
{
    char path[PATH_MAX] = "";
    return posix_spawn(pid, resolve(file, path), actions, attributes, argv, env);
}

/* Older builds start the agent with libuv. */
int execvp(const char *file, char *const argv[])
{
    char path[PATH_MAX] = "";
    return execvpe(resolve(file, path), argv, environ);
}
