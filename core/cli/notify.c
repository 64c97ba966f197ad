/* notify.c - polls the host's state, and reports changes to the service manager. */
#include "cli/notify.h"

#include <stddef.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>
#include "api/values.h"
#include "base/err.h"

#define LOOK_MS 100u

enum notify_probe { PROBE_IDLE, PROBE_SENT, PROBE_REPLIED };

/* A name that begins with @ refers to a socket in the abstract namespace. */
static int connect_to(const char *name)
{
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    size_t len = strlen(name);
    if (len == 0 || len >= sizeof address.sun_path)
        return -1;
    memcpy(address.sun_path, name, len);
    if (*name == '@')
        address.sun_path[0] = '\0';

    int fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    if (fd >= 0 && connect(fd, (struct sockaddr *)&address,
                           (socklen_t)(offsetof(struct sockaddr_un, sun_path) + len)) == 0)
        return fd;

    if (fd >= 0)
        close(fd);
    return -1;
}

static void send_state(const struct notify *n, const char *text)
{
    (void)send(n->fd, text, strlen(text), MSG_NOSIGNAL);
}

/* Returns the keep-alive interval in ms, which is half of the service manager's timeout, or 0 if there is
 * none. */
static uint64_t feeding_time(void)
{
    const char *limit_us = getenv("WATCHDOG_USEC"), *pid = getenv("WATCHDOG_PID");
    if (!limit_us || (pid && atol(pid) != (long)getpid()))
        return 0;
    return strtoull(limit_us, NULL, 10) / 2000u;
}

static void on_probe(void *ctx, int err, const dz_reader *value)
{
    struct notify *n = ctx;
    (void)err;
    (void)value;
    atomic_store(&n->probe, PROBE_REPLIED);
}

static void feed_watchdog(struct notify *n, uint64_t now_ms)
{
    if (!n->feed_ms || now_ms < n->fed_ms + n->feed_ms)
        return;

    /* The keep-alive is sent only after the host has replied to a request, so a hung host sends none. */
    if (atomic_load(&n->probe) == PROBE_REPLIED) {
        n->fed_ms = now_ms;
        atomic_store(&n->probe, PROBE_IDLE);
        send_state(n, "WATCHDOG=1");
    } else if (atomic_load(&n->probe) == PROBE_IDLE) {
        atomic_store(&n->probe, PROBE_SENT);
        if (dz_host_cluster_nodes(n->host, on_probe, n))
            atomic_store(&n->probe, PROBE_IDLE);
    }
}

static void on_ready(void *ctx, int err, const dz_reader *value)
{
    struct notify *n = ctx;
    (void)value;
    atomic_store(&n->readiness, err ? PROBE_IDLE : PROBE_REPLIED);
}

/* Calls a new process "@readiness", which replies when /readyz would succeed. */
static int await_ready(struct notify *n)
{
    struct buf no_args;
    struct pid pid;
    buf_init(&no_args);
    dz_builder *message = dz_builder_new();
    if (!message)
        return ERR_NOMEM;
    dz_builder_nil(message);

    int err = host_spawn_apart(&n->host->core, &n->worker, "@readiness", RANK_SERVICE, &no_args, &pid);
    err = err ? err : dz_host_call(n->host, process_of(n->host, pid), message, DZ_FOREVER, on_ready, n);
    dz_builder_free(message);
    return err;
}

static void report_readiness(struct notify *n)
{
    if (atomic_load(&n->readiness) == PROBE_REPLIED) {
        n->ready = true;
        send_state(n, "READY=1");
    } else if (atomic_load(&n->readiness) == PROBE_IDLE) {
        atomic_store(&n->readiness, PROBE_SENT);
        if (await_ready(n))
            atomic_store(&n->readiness, PROBE_IDLE);
    }
}

static void send_stopping(struct notify *n)
{
    if (!n->stopping)
        send_state(n, "STOPPING=1");
    n->stopping = true;
}

static void on_timer(uv_timer_t *timer)
{
    struct notify *n = timer->data;
    struct host_shutdown *shutdown = &n->host->core.shutdown;
    uint64_t now_ms = uv_now(timer->loop);
    if (host_shutdown_begun(shutdown))
        send_stopping(n);
    else if (!n->ready)
        report_readiness(n);

    feed_watchdog(n, now_ms);
}

void notify_open(struct notify *n, dz_host *host, uv_loop_t *loop)
{
    const char *name = getenv("NOTIFY_SOCKET");
    *n = (struct notify){.host = host, .fd = name ? connect_to(name) : -1};
    if (n->fd < 0)
        return;

    n->feed_ms = feeding_time();
    unsetenv("NOTIFY_SOCKET");
    unsetenv("WATCHDOG_USEC");
    unsetenv("WATCHDOG_PID");

    uv_update_time(loop);
    uv_timer_init(loop, &n->timer);
    n->timer.data = n;
    uv_timer_start(&n->timer, on_timer, LOOK_MS, LOOK_MS);
}

void notify_close(struct notify *n)
{
    if (n->fd < 0)
        return;

    send_stopping(n);
    uv_timer_stop(&n->timer);
    close(n->fd);
    n->fd = -1;
}
