/* output.c - writes whole lines to stdout, without blocking the worker if the reader is slow. */
#include <errno.h>
#include <stdio.h>
#include <stdio_ext.h>
#include <string.h>
#include <unistd.h>

#include "base/output.h"
#include "vm/state/lib.h"
#include "vm/state/state.h"

#define CANNOT_WAIT_MS 1000 /* how long to block for a slow reader when the process cannot yield */

enum { UNKNOWN, A_READER, A_FILE };

static bool is_alive(struct rt *rt, uint64_t key)
{
    return table_find(&rt->table, (struct pid){.slot = (uint32_t)(key >> 32), .gen = (uint32_t)key});
}

/* Reserves stdout for this process's line. Returns false while another live process has a partly written
 * line. A partial line from a process that has exited is left unfinished. */
static bool begin_line(struct printer *p, struct rt *rt, uint64_t me)
{
    /* relaxed, here and below: these atomics do not publish any other data. */
    uint64_t holder = atomic_load_explicit(&p->line_of, memory_order_relaxed);
    if (holder == me)
        return true;
    if (holder && is_alive(rt, holder))
        return false;
    return atomic_compare_exchange_strong_explicit(&p->line_of, &holder, me, memory_order_relaxed,
                                                   memory_order_relaxed);
}

/* The result is cached, which saves one system call per line. */
static bool goes_to_file(struct printer *p)
{
    int to = atomic_load_explicit(&p->to, memory_order_relaxed);
    if (to == UNKNOWN) {
        to = output_has_reader(STDOUT_FILENO) ? A_READER : A_FILE;
        atomic_store_explicit(&p->to, to, memory_order_relaxed);
    }
    return to == A_FILE;
}

/* Writes as much as possible without blocking. Output that io.write has left in the stdio buffer is flushed
 * first, to preserve the order. */
static ssize_t write_some(struct printer *p, const char *text, size_t len)
{
    bool to_file = goes_to_file(p);
    if (__fpending(stdout) > 0) {
        if (!to_file && !output_ready(STDOUT_FILENO))
            return 0;
        fflush(stdout);
    }

    if (!to_file)
        return output_try(STDOUT_FILENO, text, len);

    ssize_t n = write(STDOUT_FILENO, text, len);
    if (n >= 0)
        return n;
    if (errno == EINTR)
        return 0;
    return -errno;
}

/* A write error, such as a full disk, does not end the process. It is logged once, until a write succeeds. */
static void log_lost(struct printer *p, const struct log *log, const char *why)
{
    if (!atomic_exchange_explicit(&p->failing, true, memory_order_relaxed))
        log_warn(log, "print output was dropped", "why", why, NULL);
}

/* print(text, at, can_wait) -> the offset up to which `text` has been written. The offset is less than the
 * length if the caller must wait for the reader and retry. Returns nothing if the reader has closed
 * stdout. */
static int print(lua_State *L)
{
    struct rt *rt = vm_rt(L);
    struct printer *p = &vm_shared_of(L)->printer;
    const struct proc *self = vm_current(L);
    size_t len;
    const char *text = luaL_checklstring(L, 1, &len);
    size_t at = (size_t)luaL_checkinteger(L, 2);
    bool can_wait = lua_toboolean(L, 3);

    uint64_t me = table_key(self ? self->pid : PID_NONE);
    /* Once output has been dropped, later lines do not block the worker until one has been written. */
    int patience = atomic_load_explicit(&p->failing, memory_order_relaxed) ? 0 : CANNOT_WAIT_MS;
    ssize_t n = 0;
    while (at < len) {
        n = begin_line(p, rt, me) ? write_some(p, text + at, len - at) : 0;
        if (n > 0)
            at += (size_t)n;
        else if (n < 0 || can_wait || patience-- <= 0)
            break;
        else
            output_wait(STDOUT_FILENO, 1);
    }

    /* A process that will retry keeps stdout reserved, so that no other line interrupts its own. */
    bool waits = at < len && n == 0 && can_wait;
    if (!waits)
        (void)atomic_compare_exchange_strong_explicit(&p->line_of, &me, 0, memory_order_relaxed,
                                                      memory_order_relaxed);

    if (n == -EPIPE || n == -ECONNRESET)
        return 0;
    if (at == len)
        atomic_store_explicit(&p->failing, false, memory_order_relaxed);
    else if (!waits)
        log_lost(p, rt->log,
                 n < 0 ? strerror((int)-n) : "the output is not being read, and the caller cannot wait here");

    lua_pushinteger(L, (lua_Integer)(waits ? at : len));
    return 1;
}

static int reader_is_gone(lua_State *L)
{
    lua_pushboolean(L, output_is_unread(STDOUT_FILENO));
    return 1;
}

/* ferror_address() -> the C library's ferror, which compiled Lua calls through the FFI */
static int ferror_address(lua_State *L)
{
    lua_pushlightuserdata(L, (void *)(uintptr_t)ferror);
    return 1;
}

/* shutdown(code [, why]) -> true if this call began the shutdown */
static int shutdown(lua_State *L)
{
    const struct vm_shared *shared = vm_shared_of(L);
    int code = (int)luaL_checkinteger(L, 1);
    lua_pushboolean(L, shared->shutdown &&
                           shared->shutdown(shared->ctx, vm_thread(L), code, luaL_optstring(L, 2, NULL)));
    return 1;
}

const luaL_Reg lib_output[] = {
    {"print", print},
    {"reader_is_gone", reader_is_gone},
    {"ferror_address", ferror_address},
    {"shutdown", shutdown},
    {NULL, NULL},
};
