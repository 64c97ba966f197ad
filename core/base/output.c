/* Descriptors are polled instead of being made non-blocking, because that mode would also affect every other
 * program that shares the terminal or pipe. */
#include "base/output.h"

#include <errno.h>
#include <limits.h>
#include <poll.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#define NULL_DEVICE makedev(1, 3)

bool output_has_reader(int fd)
{
    struct stat st;
    return fstat(fd, &st) == 0 && !S_ISREG(st.st_mode) && st.st_rdev != NULL_DEVICE;
}

ssize_t output_write(int fd, const void *data, size_t len)
{
    for (;;) {
        ssize_t n = write(fd, data, len);
        if (n >= 0)
            return n;
        if (errno == EAGAIN) /* another program has made the descriptor non-blocking */
            return 0;
        if (errno != EINTR)
            return -errno;
    }
}

void output_wait(int fd, int ms)
{
    struct pollfd p = {.fd = fd, .events = POLLOUT};
    (void)poll(&p, 1, ms);
}

/* A broken descriptor also counts as ready, so that the next write reports the error. */
bool output_ready(int fd)
{
    struct pollfd p = {.fd = fd, .events = POLLOUT};
    int n;
    do
        n = poll(&p, 1, 0);
    while (n < 0 && errno == EINTR);
    return n != 0;
}

bool output_is_unread(int fd)
{
    struct pollfd p = {.fd = fd, .events = POLLOUT};
    return poll(&p, 1, 0) == 1 && (p.revents & (POLLERR | POLLHUP));
}

/* If poll reports a pipe as writable, the pipe has room for PIPE_BUF bytes. */
ssize_t output_try(int fd, const void *data, size_t len)
{
    if (len > PIPE_BUF && output_has_reader(fd)) {
        const char *newline = memrchr(data, '\n', PIPE_BUF);
        len = newline ? (size_t)(newline + 1 - (const char *)data) : PIPE_BUF;
    }
    return output_ready(fd) ? output_write(fd, data, len) : 0;
}
