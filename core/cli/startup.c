/* startup.c - descriptors, signals and the duties of process 1. */
#include "cli/startup.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include "sched/cores.h"

#define DESCRIPTORS            256u
#define DESCRIPTORS_PER_WORKER 6u

/* The lowest free number is taken, so 0, 1 and 2 are filled in turn. */
static void open_missing_descriptors(void)
{
    for (int fd = 0; fd <= 2; fd++)
        if (fcntl(fd, F_GETFD) < 0 && errno == EBADF && open("/dev/null", O_RDWR) < 0)
            (void)open("/", O_RDONLY); /* no /dev here: reading and writing fail, but the number is taken */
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

/* With a worker for each of some hundred processors the usual soft limit of 1024 is too low. Elsewhere it stays as it
 * is: programs that scripts start inherit it. */
static void allow_descriptors(void)
{
    struct rlimit limit;
    rlim_t needed = DESCRIPTORS + (rlim_t)usable_cores() * DESCRIPTORS_PER_WORKER;
    if (getrlimit(RLIMIT_NOFILE, &limit) || limit.rlim_cur >= needed)
        return;
    limit.rlim_cur = limit.rlim_max < needed ? limit.rlim_max : needed;
    setrlimit(RLIMIT_NOFILE, &limit);
}

/* Programs that scripts start get SIGPIPE's default action: an ignored signal is inherited, a handler is
 * not. */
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
        if (number > 0 && number != SIGCHLD &&
            info.si_code != SI_KERNEL) /* the terminal tells the child, too */
            kill(child, number);
        int status;
        for (pid_t pid; (pid = waitpid(-1, &status, WNOHANG)) > 0;)
            if (pid == child)
                return WIFSIGNALED(status) ? 128 + WTERMSIG(status) : WEXITSTATUS(status);
    }
}

/* Process 1 gets no signal that it has no handler for, and becomes the parent of all orphans. Its work is
 * done by a child instead. */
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
    allow_descriptors();
}
