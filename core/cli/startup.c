#include "cli/startup.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "sched/cores.h"

#define DESCRIPTORS            256u
#define DESCRIPTORS_PER_WORKER 16u /* including a socket for each of up to 8 store agents */

/* open returns the lowest free descriptor, so each call fills exactly the one that is missing. */
static void open_missing_descriptors(void)
{
    for (int fd = 0; fd <= 2; fd++)
        if (fcntl(fd, F_GETFD) < 0 && errno == EBADF && open("/dev/null", O_RDWR) < 0)
            (void)open("/", O_RDONLY); /* without /dev/null: I/O fails, but the descriptor is occupied */
}

static void ignore_error(int number)
{
    (void)number;
}

static void handle(int number, void (*handler)(int))
{
    struct sigaction action;
    memset(&action, 0, sizeof action);
    action.sa_handler = handler;
    action.sa_flags = SA_RESTART;
    sigaction(number, &action, NULL);
}

void startup_allow_descriptors(rlim_t needed)
{
    struct rlimit limit;
    if (getrlimit(RLIMIT_NOFILE, &limit) || limit.rlim_cur >= needed)
        return;
    limit.rlim_cur = limit.rlim_max < needed ? limit.rlim_max : needed;
    setrlimit(RLIMIT_NOFILE, &limit);
}

/* SIGPIPE and SIGXFSZ get an empty handler instead of SIG_IGN. An ignored signal would be inherited by
 * programs that scripts start, whereas a handler is reset by exec. */
static void reset_signals(void)
{
    sigset_t none;
    handle(SIGPIPE, ignore_error);
    handle(SIGXFSZ, ignore_error);
    handle(SIGCHLD, SIG_DFL);
    handle(SIGALRM, SIG_DFL);

    sigemptyset(&none);
    sigprocmask(SIG_SETMASK, &none, NULL);
}

int startup_tend(int child)
{
    sigset_t all;
    siginfo_t info;
    sigfillset(&all);
    for (;;) {
        int number = sigwaitinfo(&all, &info);
        /* A signal from the terminal (SI_KERNEL) has already reached the child. */
        if (number > 0 && number != SIGCHLD && info.si_code != SI_KERNEL)
            kill(child, number);

        int status;
        for (pid_t pid; (pid = waitpid(-1, &status, WNOHANG)) > 0;)
            if (pid == child)
                return WIFSIGNALED(status) ? 128 + WTERMSIG(status) : WEXITSTATUS(status);
    }
}

/* Process 1 receives only signals for which it has a handler, and inherits all orphans. The program therefore
 * continues in a child, and process 1 only forwards signals and reaps. */
static void leave_process_1(void)
{
    sigset_t all;
    handle(SIGCHLD, SIG_DFL);
    sigfillset(&all);
    sigprocmask(SIG_SETMASK, &all, NULL);

    pid_t child = fork();
    if (child > 0)
        _exit(startup_tend(child));
}

void startup(void)
{
    open_missing_descriptors();
    if (getpid() == 1)
        leave_process_1();
    reset_signals();
    startup_allow_descriptors(DESCRIPTORS);
}

void startup_allow_workers(void)
{
    /* The usual soft limit of 1024 is too low on a machine with hundreds of processors, each of which gets a
     * worker. The limit is raised only when necessary, because programs that scripts start inherit it. */
    startup_allow_descriptors(DESCRIPTORS + (rlim_t)usable_cores() * DESCRIPTORS_PER_WORKER);
}
