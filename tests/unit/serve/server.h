/* server.h - a runtime with workers, a behaviour "echo" that replies with the request, and blocking clients.
 * Threads: the test's thread, unless noted otherwise. */
#ifndef TESTS_SERVER_H
#define TESTS_SERVER_H

#include <errno.h>
#include <netinet/in.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/time.h>
#include <unistd.h>

#include "../sched/world.h"
#include "options.h"
#include "reserved_port.h"
#include "serve/connection.h"
#include "serve/listener.h"

static inline void echo_message(struct thread *t, struct actor *a, struct msg *m)
{
    if (m->kind == MSG_STOP) {
        process_stop(t, &a->proc, m);
        return;
    }
    if (m->kind == MSG_CALL)
        assert_int_equal(proc_send_reply(t, a->proc.pid, m->from, m->ref, m->data, m->len), 0);
    msg_free(m);
}

static inline void echo_gone(struct thread *t, struct actor *a)
{
    (void)t;
    struct world *world = a->data;
    atomic_fetch_add(&world->done, 1);
}

static const struct actor_role echo_role = {.message = echo_message, .gone = echo_gone};

static struct listeners server_listeners;

/* Implements the `spawn` callback of struct ports. */
static inline void server_spawn(void *ctx, struct thread *t, struct slot *slot, struct msg *msg)
{
    struct spawn s;
    struct pid owner, from = msg->from, pid = msg->to;
    assert_int_equal(spawn_unpack(&t->rt->nodes, msg, &s), 0);
    if (listener_is(&s)) {
        listener_spawn(&server_listeners, t, slot, msg);
        return;
    }
    struct actor *a = actor_alloc(&echo_role, 'e', ctx);
    process_init(t, &a->proc, &actor_kind, slot, pid, msg);
    assert_int_equal(spawn_apply(t, &a->proc, &s, from, &owner), 0);
}

/* Connects to the port as soon as something listens on it. */
static inline int server_connect(int port)
{
    struct sockaddr_in address = {
        .sin_family = AF_INET, .sin_port = htons((uint16_t)port), .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    int fd = socket(AF_INET, SOCK_STREAM, 0);
    wait_until(connect(fd, (struct sockaddr *)&address, sizeof address) == 0);
    time_limit_reads(fd);
    return fd;
}

/* Like recv. The kernel does not restart an interrupted recv on a socket with a timeout, and the clean-up of
 * an earlier event loop's io_uring interrupts the thread that has created the loop. */
static inline ssize_t server_receive(int fd, void *buffer, size_t len, int flags)
{
    ssize_t n;
    do
        n = recv(fd, buffer, len, flags);
    while (n < 0 && errno == EINTR);
    return n;
}

/* Sends the text and reads the same number of bytes. Returns true if they match the text. */
static inline bool server_echoes(int fd, const char *text, size_t len)
{
    char back[4096];
    size_t got = 0;
    if (send(fd, text, len, MSG_NOSIGNAL) != (ssize_t)len)
        return false;
    while (got < len) {
        ssize_t n = server_receive(fd, back + got, sizeof back - got, 0);
        if (n <= 0)
            return false;
        got += (size_t)n;
    }
    return got == len && memcmp(back, text, len) == 0;
}

static inline struct pid server_start(struct world *world, const struct test_options *options)
{
    struct buf args;
    struct pid pid;
    static const char name[] = "@listener";
    test_options_build(&args, options);
    struct spawn s = {.name = {name, sizeof name - 1}, .args = args.data, .args_len = args.len};
    struct msg *m = spawn_hold(&s);
    buf_fini(&args);
    assert_non_null(m);
    assert_int_equal(spawn_send(&world->foreign, THREAD_WORKER, &m, &pid), 0);
    return pid;
}

static inline void server_thread_stop(void *ctx, struct worker *w)
{
    listener_end_all(&w->thread);
    world_thread_stop(ctx, w);
}

/* The caller starts the scheduler. */
static inline void server_world_init(struct world *world, uint32_t workers)
{
    world_init(world, workers, true);
    listeners_init(&server_listeners, NULL);
    world->rt.ports.spawn = server_spawn;
    world->sched.hooks.thread_stop = server_thread_stop;
}

static inline void server_world(struct world *world, uint32_t workers)
{
    server_world_init(world, workers);
    assert_int_equal(sched_start(&world->sched), 0);
}

#endif
