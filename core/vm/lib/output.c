/* output.c - hands whole lines to the host's queue for stdout (base/line_queue.h). */
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/line_queue.h"
#include "base/output.h"
#include "vm/state/lib.h"
#include "vm/state/state.h"

#define CANNOT_WAIT_MS 1000 /* how long to block for a slow reader when the process cannot yield */

/* A lost line does not end the process. The loss is logged once, until a write succeeds. */
static void log_loss(lua_State *L, const char *why)
{
    /* relaxed, here and in push_result: the flag publishes no other data. */
    if (!atomic_exchange_explicit(&vm_shared_of(L)->is_output_lost, true, memory_order_relaxed))
        log_warn(vm_rt(L)->log, "print output was dropped", "why", why, NULL);
}

/* Pushes a dozor.core.PrintStatus and the position. */
static int push_result(lua_State *L, struct line_result result)
{
    const char *status = "done";
    switch (result.status) {
    case LINES_WRITTEN:
        atomic_store_explicit(&vm_shared_of(L)->is_output_lost, false, memory_order_relaxed);
        break;
    case LINES_WAITING:
        status = "waiting";
        break;
    case LINES_REFUSED:
        status = "full";
        break;
    case LINES_FAILED:
        if (result.error == EPIPE || result.error == ECONNRESET)
            status = "closed";
        else
            log_loss(L, strerror(result.error));
        break;
    }

    lua_pushstring(L, status);
    lua_pushnumber(L, (lua_Number)result.position);
    return 2;
}

static enum line_lane lane_at(lua_State *L, int is_program_index)
{
    return lua_toboolean(L, is_program_index) ? LANE_PROGRAMS : LANE_HOST;
}

/* print(lines, can_wait, is_program) -> status, position */
static int print(lua_State *L)
{
    size_t len;
    const char *lines = luaL_checklstring(L, 1, &len);
    bool can_wait = lua_toboolean(L, 2);

    struct line_result result =
        line_queue_write(vm_shared_of(L)->output, lane_at(L, 3), lines, len, can_wait ? 0 : CANNOT_WAIT_MS);
    if (result.status == LINES_REFUSED && !can_wait)
        log_loss(L, "the output is not being read, and the caller cannot wait here");
    return push_result(L, result);
}

/* print_status(position, is_program) -> status, position */
static int print_status(lua_State *L)
{
    uint64_t position = (uint64_t)luaL_checknumber(L, 1);
    return push_result(L, line_queue_check(vm_shared_of(L)->output, lane_at(L, 2), position));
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
    {"print_status", print_status},
    {"reader_is_gone", reader_is_gone},
    {"ferror_address", ferror_address},
    {"shutdown", shutdown},
    {NULL, NULL},
};
