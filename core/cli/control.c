#include "cli/control.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include "base/err.h"
#include "api/api.h"
#include "sched/dump.h"
#include "term/build.h"

#define BACKLOG 4096 /* while the node is stopped, each question stays here */

/* --- where it is --- */

bool control_folder(char *out, size_t size, bool make)
{
    struct stat st;
    const char *dir = getenv("XDG_RUNTIME_DIR");
    if (dir && dir[0] == '/')
        snprintf(out, size, "%s/dozor", dir);
    else if (geteuid() == 0)
        snprintf(out, size, "/run/dozor");
    else
        snprintf(out, size, "/tmp/dozor-%u", (unsigned)geteuid());
    if (make && mkdir(out, 0700) && errno != EEXIST)
        return false;
    return lstat(out, &st) == 0 && S_ISDIR(st.st_mode) && st.st_uid == geteuid() && (st.st_mode & 077) == 0;
}

/* Listens at the path; -1 when a living node has it, or there can be no socket. The socket gets its name only
 * when it listens, so that a connection to it always succeeds. */
static int listen_at(const char *path)
{
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    size_t len = strlen(path);
    if (len + 1 >= sizeof address.sun_path)
        return -1;
    int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    memcpy(address.sun_path, path, len);
    bool taken = connect(fd, (const struct sockaddr *)&address, sizeof address) == 0 || errno == EAGAIN;
    address.sun_path[len] = '~';
    unlink(address.sun_path);
    (void)fchmod(fd, 0600);
    if (!taken && bind(fd, (const struct sockaddr *)&address, sizeof address) == 0 &&
        listen(fd, BACKLOG) == 0 && rename(address.sun_path, path) == 0)
        return fd;
    if (fd >= 0)
        close(fd);
    return -1;
}

/* --- connections --- */

static bool is_welcome(int fd)
{
    struct ucred peer;
    socklen_t len = sizeof peer;
    return getsockopt(fd, SOL_SOCKET, SO_PEERCRED, &peer, &len) == 0 &&
           (peer.uid == geteuid() || peer.uid == 0);
}

/* The process owns the descriptor once it is spawned. */
static int hand_over(struct control *c, int fd)
{
    struct buf args;
    struct build b;
    buf_init(&args);
    build_init(&b, &args);
    build_array(&b, 1);
    build_int(&b, fd);
    int err = build_done(&b);
    err = err ? err : host_spawn_apart(&c->host->core, &c->worker, "@control", &args);
    buf_fini(&args);
    return err;
}

/* Accepts a connection and closes it. One that is not accepted would wake the loop for ever. */
static void turn_away(struct control *c)
{
    close(c->spare);
    int fd = accept4(c->fd, NULL, NULL, SOCK_CLOEXEC);
    if (fd >= 0)
        close(fd);
    c->spare = open("/dev/null", O_RDONLY | O_CLOEXEC);
}

/* lua/dozor/operate/frames.lua: the node is stopping. */
static void say_goodbye(int fd)
{
    (void)!write(fd, "b0\n", 3);
    close(fd);
}

static void on_connection(uv_poll_t *poll, int status, int events)
{
    struct control *c = poll->data;
    (void)events;
    int fd = status ? -1 : accept4(c->fd, NULL, NULL, SOCK_CLOEXEC);
    if (fd < 0 && (errno == EMFILE || errno == ENFILE))
        turn_away(c);
    if (fd < 0)
        return;
    if (!is_welcome(fd))
        close(fd);
    else if (host_shutdown_begun(&c->host->core.shutdown))
        say_goodbye(fd);
    else if (hand_over(c, fd))
        close(fd);
}

static void on_trace(uv_signal_t *handle, int number)
{
    struct control *c = handle->data;
    struct buf text;
    (void)number;
    buf_init(&text);
    sched_dump(&c->host->core.sched, &text);
    (void)!write(STDERR_FILENO, text.data, text.len);
    buf_fini(&text);
}

void control_open(struct control *c, struct dz_host *host, uv_loop_t *loop, bool in_cluster)
{
    char folder[80];
    c->host = host;
    c->fd = -1;
    uv_signal_init(loop, &c->trace);
    c->trace.data = c;
    uv_signal_start(&c->trace, on_trace, SIGQUIT);
    if (control_folder(folder, sizeof folder, true)) {
        if (in_cluster)
            snprintf(c->path, sizeof c->path, "%s/%s.sock", folder, dz_host_node(host));
        else
            snprintf(c->path, sizeof c->path, "%s/local-%d.sock", folder, (int)getpid());
        c->fd = listen_at(c->path);
    }
    if (c->fd < 0) {
        log_debug(&host->core.log, "no control socket", "folder", folder, "why", strerror(errno), NULL);
        return;
    }
    c->spare = open("/dev/null", O_RDONLY | O_CLOEXEC);
    uv_poll_init(loop, &c->poll, c->fd);
    c->poll.data = c;
    uv_poll_start(&c->poll, UV_READABLE, on_connection);
}

void control_close(struct control *c)
{
    if (!c->host)
        return;
    uv_signal_stop(&c->trace);
    if (c->fd < 0)
        return;
    uv_poll_stop(&c->poll);
    unlink(c->path);
    close(c->fd);
    close(c->spare);
    c->fd = -1;
}
