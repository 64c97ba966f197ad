/* io.c - file descriptors are watched through a private epoll instance (with EPOLLONESHOT), and libuv
 * watches only that instance. The descriptors belong to other libraries, which may close them at any time,
 * and libuv aborts if a descriptor that it watches is closed. */
#include "vm/lib/io.h"

#include <errno.h>
#include <pthread.h>
#include <string.h>
#include <sys/epoll.h>
#include <unistd.h>

#include "base/alloc.h"
#include "base/err.h"
#include "net/http_client.h"
#include "net/lookup.h"
#include "proc/send.h"
#include "sched/sched.h"
#include "term/build.h"
#include "vm/process/exit.h"
#include "vm/state/error.h"
#include "vm/codec/ident.h"
#include "vm/state/lib.h"
#include "vm/process/lib_wait.h"
#include "vm/state/state.h"

#define EVENTS      256 /* the maximum number of events per epoll_wait */
#define READY_BYTES 128 /* enough for the message of send_ready */

/* A C behaviour's request for a message about a descriptor. */
struct watch {
    struct list node;
    int fd;
    uint32_t events;
};

/* A process and the token of its `await`, or its watch. */
struct waiter {
    struct pid pid;
    uint64_t token;
    struct watch *watch; /* NULL for an `await` */
};

struct vm_io {
    struct vm *vm;
    int epoll;
    uv_poll_t poll;
    struct waiter *waiters; /* indexed by descriptor: the process that waits for it */
    size_t waiter_count;
    struct wakeup wakeup;
    pthread_mutex_t lock;
    struct list finished;     /* finished requests whose process must be woken; guarded by `lock` */
    struct http_client *http; /* NULL before the first request */
};

/* A name lookup or an HTTP request. Lua holds it as a light userdata, and calls io_request_delete exactly
 * once. */
struct io_request {
    struct vm_io *io;
    struct list node;
    struct waiter waiter;
    struct lookup *lookup;
    struct http_transfer *transfer;
};

/* --- the loop --- */

/* Deletes the watch, if there is one, and leaves the descriptor without a waiter. */
static void clear_waiter(struct waiter *w)
{
    if (w->watch)
        list_remove(&w->watch->node);
    mem_free(w->watch);
    *w = (struct waiter){.pid = PID_NONE};
}

/* The message is exempt from the mailbox limit, because the process would otherwise wait forever. */
static void send_ready(struct vm *vm, struct pid pid, int fd, uint32_t events)
{
    struct build b = BUILD_EMPTY;
    buf_reserve_must(b.buf, READY_BYTES);
    build_map(&b, 4);
    build_kstring(&b, "type", "ready");
    build_kint(&b, "fd", fd);
    build_kbool(&b, "readable", events & EPOLLIN);
    build_kbool(&b, "writable", events & EPOLLOUT);

    struct msg *m = msg_from_build_must(MSG_INFO, &b);
    m->to = pid;
    proc_send_must(vm->thread, m);
}

static void notify(struct vm_io *io, int fd, uint32_t events)
{
    struct waiter w = io->waiters[fd];
    bool is_watch = w.watch != NULL;
    /* An error or a hang-up is reported as the events that the process is watching for. */
    if (is_watch && (events & (EPOLLERR | EPOLLHUP)))
        events = w.watch->events;

    clear_waiter(&io->waiters[fd]);
    if (is_watch)
        send_ready(io->vm, w.pid, fd, events);
    else if (!pid_is_none(w.pid))
        vm_wake(io->vm, w.pid, w.token);
}

static void on_ready(uv_poll_t *poll, int status, int what)
{
    struct vm_io *io = poll->data;
    struct epoll_event events[EVENTS];
    (void)status, (void)what;

    /* Every ready descriptor is reported before its timeout can fire. The loop ends, because each is reported
     * only once. */
    for (int count = EVENTS; count == EVENTS;) {
        count = epoll_wait(io->epoll, events, EVENTS, 0);
        for (int i = 0; i < count; i++)
            notify(io, events[i].data.fd, events[i].events);
    }
}

static void on_finished(struct wakeup *wakeup)
{
    struct vm_io *io = wakeup->poll.data;
    pthread_mutex_lock(&io->lock);
    for (struct list *node; (node = list_pop_front(&io->finished));) {
        const struct waiter *w = &list_entry(node, struct io_request, node)->waiter;
        vm_wake(io->vm, w->pid, w->token);
    }
    pthread_mutex_unlock(&io->lock);
}

/* Creates vm->io on first use. Sets errno if the result is ERR_OVERLOADED, as when no descriptor is free. */
static int open_io(struct vm *vm)
{
    if (vm->io)
        return OK;
    if (vm->shared->simulation || !vm->thread->sched)
        return ERR_SIMULATION;

    uv_loop_t *loop = &worker_of_thread(vm->thread)->loop;
    int epoll = epoll_create1(EPOLL_CLOEXEC);
    if (epoll < 0)
        return ERR_OVERLOADED;

    struct vm_io *io = zalloc_must(1, sizeof *io);
    int err = wakeup_init(&io->wakeup, loop, on_finished);
    if (err) {
        close(epoll);
        mem_free(io);
        errno = -err;
        return ERR_OVERLOADED;
    }

    io->epoll = epoll;
    io->vm = vm;
    pthread_mutex_init(&io->lock, NULL);
    list_init(&io->finished);

    ASSERT(uv_poll_init(loop, &io->poll, io->epoll) == 0);
    io->poll.data = io->wakeup.poll.data = io;
    uv_poll_start(&io->poll, UV_READABLE, on_ready);

    vm->io = io;
    return OK;
}

static struct vm_io *io_of(lua_State *L)
{
    int err = open_io(vm_state(L));
    if (err == ERR_SIMULATION)
        vm_raise(L, err, "the network is not available under the simulator");
    if (err)
        vm_raise(L, err, "cannot poll for network events: %s", strerror(errno));
    return vm_state(L)->io;
}

static void on_closed(uv_handle_t *handle)
{
    struct vm_io *io = handle->data;
    handle->data = NULL;
    /* The struct contains two handles, so it is freed only when both are closed. */
    if (io->poll.data || io->wakeup.poll.data)
        return;

    wakeup_fini(&io->wakeup);
    pthread_mutex_destroy(&io->lock);
    mem_free(io->waiters);
    mem_free(io);
}

void lib_io_close(struct vm *vm)
{
    struct vm_io *io = vm->io;
    if (!io)
        return;
    vm->io = NULL;

    http_client_delete(io->http);
    uv_close((uv_handle_t *)&io->poll, on_closed);
    uv_close((uv_handle_t *)&io->wakeup.poll, on_closed);
    close(io->epoll);
}

static struct waiter waiter_of(lua_State *L)
{
    return (struct waiter){.pid = vm_self(L)->pid, .token = (uint64_t)luaL_checknumber(L, 1)};
}

/* --- descriptors --- */

static int reserve_waiter(struct vm_io *io, size_t fd)
{
    if (fd < io->waiter_count)
        return OK;

    size_t count = 2 * fd + 1;
    struct waiter *waiters = mem_realloc(io->waiters, count * sizeof *waiters);
    if (!waiters)
        return ERR_NOMEM;

    memset(waiters + io->waiter_count, 0, (count - io->waiter_count) * sizeof *waiters);
    io->waiters = waiters;
    io->waiter_count = count;
    return OK;
}

/* Returns 0, or the value of errno. */
static int arm(struct vm_io *io, int fd, uint32_t events)
{
    struct epoll_event event = {.events = events | EPOLLONESHOT, .data.fd = fd};
    /* A one-shot descriptor stays registered after its event, so it is added only if it cannot be
     * modified. */
    if (epoll_ctl(io->epoll, EPOLL_CTL_MOD, fd, &event) == 0)
        return 0;
    return epoll_ctl(io->epoll, EPOLL_CTL_ADD, fd, &event) ? errno : 0;
}

/* io_watch(token, fd, events): ends the `await` when one of these poll(2) events occurs on the descriptor. */
static int io_watch(lua_State *L)
{
    struct vm_io *io = io_of(L);
    struct waiter waiter = waiter_of(L);
    int fd = (int)luaL_checkinteger(L, 2);
    uint32_t events = (uint32_t)luaL_checkinteger(L, 3);
    luaL_argcheck(L, fd >= 0, 2, "invalid file descriptor");

    if (reserve_waiter(io, (size_t)fd))
        return vm_raise(L, ERR_NOMEM, "out of memory");
    clear_waiter(&io->waiters[fd]);
    io->waiters[fd] = waiter;

    int cause = arm(io, fd, events);
    return cause ? vm_raise(L, ERR_IO, "cannot poll file descriptor %d: %s", fd, strerror(cause)) : 0;
}

static const struct waiter *find_watcher(const struct vm_io *io, int fd)
{
    return io && (size_t)fd < io->waiter_count && io->waiters[fd].watch ? &io->waiters[fd] : NULL;
}

static void unwatch(struct vm_io *io, int fd)
{
    (void)epoll_ctl(io->epoll, EPOLL_CTL_DEL, fd, NULL); /* fails if the descriptor has been closed */
    clear_waiter(&io->waiters[fd]);
}

/* True if another process watches this descriptor, as opposed to a closed one that had the same number. */
static bool is_watched_by_other(struct vm_io *io, int fd, struct pid pid)
{
    const struct waiter *w = find_watcher(io, fd);
    if (!w || pid_eq(w->pid, pid))
        return false;

    struct epoll_event unchanged = {.events = w->watch->events | EPOLLONESHOT, .data.fd = fd};
    return epoll_ctl(io->epoll, EPOLL_CTL_MOD, fd, &unchanged) == 0;
}

static int add_watch(struct vm_io *io, struct list *watches, struct pid pid, int fd, uint32_t events)
{
    if (is_watched_by_other(io, fd, pid))
        return ERR_SOCKETBUSY;

    int cause = arm(io, fd, events);
    if (cause == EPERM) { /* a regular file, which poll(2) reports as always ready */
        send_ready(io->vm, pid, fd, events);
        return OK;
    }
    if (cause)
        return cause == EBADF ? ERR_ARGUMENT : ERR_IO;

    struct watch *watch = reserve_waiter(io, (size_t)fd) ? NULL : mem_alloc(sizeof *watch);
    if (!watch) {
        (void)epoll_ctl(io->epoll, EPOLL_CTL_DEL, fd, NULL);
        return ERR_NOMEM;
    }

    *watch = (struct watch){.fd = fd, .events = events};
    list_init(&watch->node);
    list_push_back(watches, &watch->node);

    clear_waiter(&io->waiters[fd]);
    io->waiters[fd] = (struct waiter){.pid = pid, .watch = watch};
    return OK;
}

int lib_io_watch(struct vm *vm, struct list *watches, struct pid pid, int fd, uint32_t events)
{
    if (events) {
        int err = open_io(vm);
        return err ? err : add_watch(vm->io, watches, pid, fd, events);
    }

    const struct waiter *w = find_watcher(vm->io, fd);
    if (w && pid_eq(w->pid, pid))
        unwatch(vm->io, fd);
    return OK;
}

void lib_io_unwatch_all(struct vm *vm, struct list *watches)
{
    while (!list_empty(watches))
        unwatch(vm->io, list_entry(watches->next, struct watch, node)->fd);
}

/* --- requests --- */

/* Called on the request's own thread when the request has finished. Wakes the worker's loop. */
static void post(void *ctx)
{
    struct io_request *request = ctx;
    pthread_mutex_lock(&request->io->lock);
    list_push_back(&request->io->finished, &request->node);
    pthread_mutex_unlock(&request->io->lock);
    wakeup_send(&request->io->wakeup);
}

static struct io_request *new_request(lua_State *L)
{
    struct io_request request = {.io = io_of(L), .waiter = waiter_of(L)};
    struct io_request *copy = memcpy(alloc_must(sizeof request), &request, sizeof request);
    list_init(&copy->node);
    return copy;
}

static int push_request(lua_State *L, struct io_request *request, int err)
{
    if (err) {
        mem_free(request);
        return vm_raise(L, err, "cannot start a network request: out of memory, threads or file descriptors");
    }
    lua_pushlightuserdata(L, request);
    return 1;
}

/* io_request_delete(request): frees the request, and cancels it if it is still running. */
static int io_request_delete(lua_State *L)
{
    struct io_request *request = lua_touserdata(L, 1);
    if (request->transfer)
        http_transfer_delete(request->transfer);
    lookup_delete(request->lookup);

    /* A finished request may still be in the list whose processes on_finished wakes. */
    pthread_mutex_lock(&request->io->lock);
    list_remove(&request->node);
    pthread_mutex_unlock(&request->io->lock);

    mem_free(request);
    return 0;
}

/* lookup_start(token, host, with_name) -> request */
static int lookup_start(lua_State *L)
{
    const char *host = luaL_checkstring(L, 2);
    struct io_request *request = new_request(L);
    return push_request(
        L, request,
        (lua_toboolean(L, 3) ? lookup_new_named : lookup_new)(&request->lookup, host, post, request));
}

/* lookup_result(request) -> the list of addresses and the host name, or nil and the resolver's error
 * message */
static int lookup_result(lua_State *L)
{
    const struct io_request *request = lua_touserdata(L, 1);
    const char *why;
    const struct addrinfo *a = lookup_addresses(request->lookup, &why);
    if (!a) {
        lua_pushnil(L);
        lua_pushstring(L, why);
        return 2;
    }

    lua_newtable(L);
    for (int count = 0; a; a = a->ai_next) {
        char address[NI_MAXHOST];
        if (getnameinfo(a->ai_addr, a->ai_addrlen, address, sizeof address, NULL, 0, NI_NUMERICHOST))
            continue;
        lua_pushstring(L, address);
        lua_rawseti(L, -2, ++count);
    }

    lua_pushstring(L, lookup_name(request->lookup));
    return 2;
}

/* http_start(token, url, method, headers, body, ca_file, cert_file, key_file, max_body_bytes, public_only,
 * follows_redirects) ->
 * request */
static int http_start(lua_State *L)
{
    struct http_outbound outbound = {
        .url = luaL_checkstring(L, 2),
        .method = luaL_checkstring(L, 3),
        .headers = luaL_checkstring(L, 4),
        .ca_file = lua_tostring(L, 6),
        .cert_file = lua_tostring(L, 7),
        .key_file = lua_tostring(L, 8),
        .max_body_bytes = (size_t)luaL_checknumber(L, 9),
        .public_only = lua_toboolean(L, 10),
        .follows_redirects = lua_toboolean(L, 11),
    };
    outbound.body = lua_tolstring(L, 5, &outbound.body_len);

    struct io_request *request = new_request(L);
    int err = request->io->http ? 0 : http_client_new(&request->io->http);
    return push_request(
        L, request,
        err ? err : http_transfer_new(&request->transfer, request->io->http, &outbound, post, request));
}

static void push_bytes(lua_State *L, const struct buf *b)
{
    lua_pushlstring(L, b->len ? (const char *)b->data : "", b->len);
}

/* http_result(request) -> status, head, body, location, is_undecoded; or nil, code, message */
static int http_result(lua_State *L)
{
    const struct io_request *request = lua_touserdata(L, 1);
    const struct http_result *result = http_transfer_result(request->transfer);
    ASSERT(result);
    if (result->error) {
        lua_pushnil(L);
        lua_pushstring(L, result->error);
        lua_pushstring(L, result->message);
        return 3;
    }

    lua_pushinteger(L, result->status);
    push_bytes(L, &result->head);
    push_bytes(L, &result->body);
    lua_pushstring(L, result->location);
    lua_pushboolean(L, result->is_undecoded);
    return 5;
}

/* --- exit hooks --- */

struct at_end {
    struct pid pid;
    int function; /* a reference in the registry */
};

static int call_at_end(lua_State *L)
{
    const struct at_end *hook = lua_touserdata(L, 1);
    lua_rawgeti(L, LUA_REGISTRYINDEX, hook->function);
    luaL_unref(L, LUA_REGISTRYINDEX, hook->function);
    vm_push_pid(L, hook->pid);
    lua_call(L, 1, 0);
    return 0;
}

static void process_ended(struct vm *vm, void *hook)
{
    int top = lua_gettop(vm->L);
    if (lua_checkstack(vm->L, 8))
        (void)lua_cpcall(vm->L, call_at_end, hook);
    lua_settop(vm->L, top);
    mem_free(hook);
}

/* at_end(fn): registers fn(pid) to be called when the running process exits. The function cannot wait, and
 * its errors are ignored. */
static int at_end(lua_State *L)
{
    struct pid pid = vm_self(L)->pid;
    luaL_checktype(L, 1, LUA_TFUNCTION);
    lua_settop(L, 1);
    int function = luaL_ref(L, LUA_REGISTRYINDEX);

    struct at_end *hook = mem_alloc(sizeof *hook);
    if (hook)
        *hook = (struct at_end){pid, function};
    if (hook && vm_at_end(vm_state(L), pid, process_ended, hook) == 0)
        return 0;

    mem_free(hook);
    luaL_unref(L, LUA_REGISTRYINDEX, function);
    return vm_raise(L, ERR_NOMEM, "out of memory");
}

const luaL_Reg lib_io[] = {
    {"io_watch", io_watch},
    {"io_request_delete", io_request_delete},
    {"lookup_start", lookup_start},
    {"lookup_result", lookup_result},
    {"http_start", http_start},
    {"http_result", http_result},
    {"at_end", at_end},
    {NULL, NULL},
};
