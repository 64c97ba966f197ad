#include "api/control.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include "api/api.h"
#include "base/alloc.h"
#include "base/err.h"
#include "base/hash.h"
#include "base/signal_stack.h"
#include "base/user_folder.h"
#include "term/build.h"

#define BACKLOG  4096 /* large, because connections queue up here while the node is suspended */
#define CHECK_MS 2000u

/* See lua/dozor/control/frames.lua. */
#define FRAME_STOPPING       "b0\n"
#define FRAME_NO_DESCRIPTORS "d0\n"

/* --- creating the socket --- */

bool control_folder(char *out, size_t size, bool make)
{
    return user_folder_find(out, size, getenv("XDG_RUNTIME_DIR"), make);
}

/* Returns a socket that listens at `path`, or -1 if a running node uses that path or an error occurs. The
 * socket is bound under a temporary name and then renamed, so a client never finds it before it is
 * listening. */
static int listen_at(const char *path)
{
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    size_t len = strlen(path);
    if (len + 1 >= sizeof address.sun_path) {
        errno = ENAMETOOLONG;
        return -1;
    }

    int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    memcpy(address.sun_path, path, len);
    /* EAGAIN means that a node is listening there, but its backlog is full. */
    bool taken = connect(fd, (const struct sockaddr *)&address, sizeof address) == 0 || errno == EAGAIN;

    address.sun_path[len] = '~';
    unlink(address.sun_path);
    (void)fchmod(fd, 0600);
    if (!taken && bind(fd, (const struct sockaddr *)&address, sizeof address) == 0 &&
        listen(fd, BACKLOG) == 0 && rename(address.sun_path, path) == 0)
        return fd;

    int cause = taken ? EEXIST : errno;
    if (fd >= 0)
        close(fd);
    errno = cause;
    return -1;
}

/* --- connections --- */

static bool is_authorized(int fd)
{
    struct ucred peer;
    socklen_t len = sizeof peer;
    return getsockopt(fd, SOL_SOCKET, SO_PEERCRED, &peer, &len) == 0 &&
           (peer.uid == geteuid() || peer.uid == 0);
}

/* Spawns a `@control` process for the connection. On success, that process owns the descriptor. */
static int hand_over(struct control *c, int fd)
{
    struct build b = BUILD_EMPTY;
    build_array(&b, 1);
    build_int(&b, fd);

    int err = build_done(&b);
    err = err ? err : host_spawn_apart(&c->host->core, &c->worker, "@control", RANK_HELPER, b.buf, NULL);
    build_fini(&b);
    return err;
}

/* Sends one of the frames that refuse a command, and closes the connection. */
static void refuse(int fd, const char *frame)
{
    (void)send(fd, frame, strlen(frame), MSG_NOSIGNAL);
    close(fd);
}

/* Rejects a connection when no descriptors are left, by briefly giving up the spare descriptor. A connection
 * that stayed in the backlog would keep waking the loop. */
static void reject_connection(struct control *c)
{
    close(c->spare);
    int fd = accept4(c->fd, NULL, NULL, SOCK_CLOEXEC);
    if (fd >= 0)
        refuse(fd, FRAME_NO_DESCRIPTORS);
    c->spare = open("/dev/null", O_RDONLY | O_CLOEXEC);
}

static void on_connection(uv_poll_t *poll, int status, int events)
{
    struct control *c = poll->data;
    (void)events;
    int fd = status ? -1 : accept4(c->fd, NULL, NULL, SOCK_CLOEXEC);
    if (fd < 0 && (errno == EMFILE || errno == ENFILE))
        reject_connection(c);
    if (fd < 0)
        return;

    if (!is_authorized(fd)) {
        close(fd);
        return;
    }
    if (host_shutdown_begun(&c->host->core.shutdown)) {
        refuse(fd, FRAME_STOPPING);
        return;
    }

    int err = hand_over(c, fd);
    if (err == ERR_IO) /* the worker for commands could not be created */
        refuse(fd, FRAME_NO_DESCRIPTORS);
    else if (err)
        close(fd);
}

/* Recreates the socket if its file has been deleted, for example by a cleaner of /tmp. A timer is used because
 * inotify cannot watch a directory that is gone, and a user has only 128 instances of it. */
static void restore_socket(uv_timer_t *timer)
{
    struct control *c = timer->data;
    char folder[sizeof c->path];
    if (access(c->path, F_OK) == 0)
        return;

    memcpy(folder, c->path, sizeof folder);
    int fd = user_folder_is_private(dirname(folder), true) ? listen_at(c->path) : -1;
    if (fd < 0 && !c->is_missing)
        log_warn(&c->host->core.log, "the control socket was deleted, and cannot be recreated yet", "path",
                 c->path, "why", strerror(errno), NULL);
    c->is_missing = fd < 0;
    if (fd < 0)
        return;

    uv_poll_stop(&c->poll);
    (void)dup3(fd, c->fd, O_CLOEXEC); /* the poll handle is bound to that number */
    close(fd);
    uv_poll_start(&c->poll, UV_READABLE, on_connection);

    log_info(&c->host->core.log, "the control socket was deleted, and has been recreated", "path", c->path,
             NULL);
}

/* Names the socket after the node's id, or after the id's hash if the id does not fit in a socket's path.
 * Commands do not depend on the name, because the node's greeting contains its id. */
static void name_after_node(struct control *c, const char *folder, const char *id)
{
    size_t len = (size_t)snprintf(c->path, sizeof c->path, "%s/%s.sock", folder, id);
    if (len + 1 < sizeof c->path) /* listen_at appends one character */
        return;

    unsigned long long hash = hash_fnv64(id, strlen(id));
    snprintf(c->path, sizeof c->path, "%s/%016llx.sock", folder, hash);
}

int control_open(struct control *c, struct dz_host *host, uv_loop_t *loop, bool in_cluster)
{
    char folder[80];
    c->host = host;
    c->fd = -1;

    bool has_folder = control_folder(folder, sizeof folder, true);
    if (has_folder) {
        if (in_cluster)
            name_after_node(c, folder, nodes_self_id(&host->core.rt.nodes));
        else
            snprintf(c->path, sizeof c->path, "%s/local-%d.sock", folder, (int)getpid());
        c->fd = listen_at(c->path);
    }

    if (c->fd < 0) {
        int err = has_folder && errno == EEXIST ? ERR_EXIST : ERR_IO;
        const char *why =
            !has_folder && errno == EPERM ? "the directory is not private to this user" : strerror(errno);
        log_warn(
            &host->core.log,
            "cannot create the control socket, so no command can reach this node; set XDG_RUNTIME_DIR to "
            "a writable directory with a short path, for the node and for the commands",
            "folder", folder, "why", why, NULL);
        return err;
    }

    c->spare = open("/dev/null", O_RDONLY | O_CLOEXEC);
    uv_poll_init(loop, &c->poll, c->fd);
    c->poll.data = c;
    uv_poll_start(&c->poll, UV_READABLE, on_connection);

    c->is_missing = false;
    uv_timer_init(loop, &c->check);
    c->check.data = c;
    uv_timer_start(&c->check, restore_socket, CHECK_MS, CHECK_MS);
    return OK;
}

void control_close(struct control *c)
{
    if (!c->host || c->fd < 0)
        return;
    uv_poll_stop(&c->poll);
    uv_timer_stop(&c->check);

    unlink(c->path);
    close(c->fd);
    close(c->spare);
    c->fd = -1;
}

/* --- the control thread of an embedded host --- */

struct control_thread {
    struct control control;
    uv_loop_t loop;
    uv_async_t stop;
    pthread_t thread;
};

static void on_stop(uv_async_t *stop)
{
    uv_stop(stop->loop);
}

static void *serve(void *loop)
{
    SIGNAL_STACK(NULL);
    uv_run(loop, UV_RUN_DEFAULT);
    return NULL;
}

static void close_handle(uv_handle_t *handle, void *unused)
{
    (void)unused;
    uv_close(handle, NULL);
}

static void delete_thread(struct control_thread *t)
{
    control_close(&t->control);
    uv_walk(&t->loop, close_handle, NULL);
    uv_run(&t->loop, UV_RUN_DEFAULT);
    uv_loop_close(&t->loop);
    mem_free(t);
}

static int new_thread(struct dz_host *host)
{
    struct control_thread *t = mem_zalloc(1, sizeof *t);
    if (!t)
        return ERR_NOMEM;
    if (uv_loop_init(&t->loop)) {
        mem_free(t);
        return ERR_IO;
    }

    bool in_cluster = strcmp(nodes_self_id(&host->core.rt.nodes), LOCAL_NODE_ID) != 0;
    int err = uv_async_init(&t->loop, &t->stop, on_stop) ? ERR_IO : OK;
    err = err ? err : control_open(&t->control, host, &t->loop, in_cluster);
    err = err ? err : api_start_thread(&t->thread, serve, &t->loop);

    if (err)
        delete_thread(t);
    else
        atomic_store(&host->control, t);
    return err;
}

int dz_host_open_control(dz_host *host)
{
    if (!host)
        return ERR_ARGUMENT;
    if (!host_is_running(&host->core))
        return ERR_CLOSED;
    if (atomic_exchange(&host->has_control, true))
        return ERR_STARTED;

    int err = new_thread(host);
    if (err)
        atomic_store(&host->has_control, false);
    return err;
}

void control_stop_thread(struct dz_host *host)
{
    struct control_thread *t = atomic_exchange(&host->control, NULL);
    if (!t)
        return;

    uv_async_send(&t->stop);
    pthread_join(t->thread, NULL);
    delete_thread(t);
}
