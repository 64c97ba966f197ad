/* machine.h - a host with Lua workers but no threads, whose clock the test controls. It runs the body of a
 * test, written in Lua, as a process. In the body, `dozor` is the public API and `core` contains the C
 * functions underneath it. The assertions are `eq(got, wanted)`, `fails(code, fn, ...)` and `wrong(argument,
 * expected, got, fn)`. An error raised by the body fails the test with a traceback. */
#ifndef TESTS_MACHINE_H
#define TESTS_MACHINE_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <cmocka.h>
#include "base/alloc.h"
#include "base/err.h"
#include "base/line_queue.h"
#include "base/metrics.h"
#include "sched/sched.h"
#include "vm/codec/decode.h"
#include "vm/codec/encode.h"
#include "vm/process/coroutine.h"
#include "vm/codec/decode.h"
#include "vm/codec/encode.h"
#include "vm/process/exit.h"
#include "vm/state/error.h"
#include "vm/eval.h"
#include "vm/codec/function.h"
#include "vm/process/handlers.h"
#include "vm/codec/ident.h"
#include "vm/hooks/interrupt.h"
#include "vm/state/lib.h"
#include "vm/process/lib_timer.h"
#include "vm/lib/uv.h"
#include "vm/process/lib_wait.h"
#include "vm/process/start_spawns.h"
#include "vm/hooks/memory.h"
#include "vm/state/named_dest.h"
#include "vm/open.h"
#include "vm/process/release.h"
#include "vm/hooks/report.h"
#include "vm/process/start.h"
#include "vm/state/state.h"
#include "vm/state/restrictions.h"
#include "vm/codec/table_copy.h"
#include "vm/state/traceback.h"
#include "vm/process/turn.h"
#include "vm/process/unsent.h"
#include "vm/vm.h"
#include "vm/process/wait.h"

#define MACHINE_WORKERS 2

struct machine {
    struct env env;
    struct log log;
    struct rt rt;
    struct sched sched;
    struct sched_hooks hooks;
    struct behaviors behaviors;
    struct metrics metrics;
    struct rosters rosters;
    struct vm_shared shared;
    uint64_t now_ns;
    uint64_t seed;
    bool done;
    char failure[8192];
    char logged[16384];
};

static uint64_t machine_now(void *ctx)
{
    return ((struct machine *)ctx)->now_ns;
}

static uint64_t machine_wall(void *ctx)
{
    return 1700000000000u + ((struct machine *)ctx)->now_ns / 1000000u;
}

static uint64_t machine_random(void *ctx)
{
    struct machine *m = ctx;
    m->seed = m->seed * 6364136223846793005u + 1442695040888963407u;
    return m->seed;
}

static void machine_log(void *ctx, enum log_level level, const char *text, const struct log_field *fields,
                        size_t count)
{
    struct machine *m = ctx;
    size_t at = strlen(m->logged);
    at += (size_t)snprintf(m->logged + at, sizeof m->logged - at, "%s %s", log_level_name(level), text);
    for (size_t i = 0; i < count && at < sizeof m->logged; i++)
        at += (size_t)snprintf(m->logged + at, sizeof m->logged - at, " %s=%s", fields[i].name,
                               fields[i].value);
    if (at < sizeof m->logged - 1)
        strcat(m->logged, "\n");
}

/* Implements report(failure or nil), which is called by the process that runs the test's body. */
static int machine_report(lua_State *L)
{
    struct machine *m = lua_touserdata(L, lua_upvalueindex(1));
    m->done = true;
    if (!lua_isnoneornil(L, 1))
        snprintf(m->failure, sizeof m->failure, "%s", lua_tostring(L, 1));
    return 0;
}

static const char machine_prelude[] =
    "dozor = require 'dozor'\n"
    "core = require 'dozor.core'\n"
    "local function show(v)\n"
    "  if type(v) ~= 'table' then return type(v) .. ' ' .. tostring(v) end\n"
    "  local parts = {}\n"
    "  for k, x in pairs(v) do parts[#parts + 1] = tostring(k) .. '=' .. show(x) end\n"
    "  table.sort(parts)\n"
    "  return '{' .. table.concat(parts, ', ') .. '}'\n"
    "end\n"
    "function eq(got, wanted)\n"
    "  if show(got) ~= show(wanted) then error('got ' .. show(got) .. ', wanted ' .. show(wanted), 2) end\n"
    "end\n"
    "function fails(code, fn, ...)\n"
    "  local ok, err = pcall(fn, ...)\n"
    "  if ok then error('did not raise ' .. code, 2) end\n"
    "  if type(err) ~= 'table' then error('raised ' .. tostring(err) .. ' instead of ' .. code, 2) end\n"
    "  if err.code ~= code then error('raised ' .. tostring(err) .. ' instead of ' .. code, 2) end\n"
    "  return err\n"
    "end\n"
    "-- fn, a function of one line, raises bad_argument there\n"
    "function wrong(argument, expected, got, fn)\n"
    "  local err = fails('bad_argument', fn)\n"
    "  eq({ err.argument, err.expected, err.got }, { argument, expected, got })\n"
    "  eq(err.where, 'body:' .. debug.getinfo(fn, 'S').linedefined)\n"
    "  return err\n"
    "end\n"
    "function machine_body(fn)\n"
    "  return function()\n"
    "    local ok, err = xpcall(fn, function(e) return tostring(e) .. '\\n' .. debug.traceback() end)\n"
    "    report(not ok and err or nil)\n"
    "  end\n"
    "end\n";

static int machine_thread_start(void *ctx, struct worker *w)
{
    struct machine *m = ctx;
    if (w->thread.index == THREAD_SYSTEM)
        return 0;
    struct vm *vm = vm_new(&w->thread, &m->shared);
    if (!vm) {
        print_error("%s", m->logged);
        return ERR_NOMEM;
    }
    lua_State *L = vm_main(vm);
    lua_pushlightuserdata(L, m);
    lua_pushcclosure(L, machine_report, 1);
    lua_setglobal(L, "report");
    if (luaL_dostring(L, machine_prelude))
        fail_msg("%s", lua_tostring(L, -1));
    return 0;
}

static void machine_thread_stop(void *ctx, struct worker *w)
{
    (void)ctx;
    if (w->thread.vm)
        vm_free(w->thread.vm);
}

static void machine_spawn(void *ctx, struct thread *t, struct slot *slot, struct msg *msg)
{
    (void)ctx;
    vm_spawn(t, slot, msg);
}

/* Gives the node id `id` to the other host, whose host id is 5. */
static void machine_meet(struct machine *m, const char *id)
{
    uint32_t host;
    assert_int_equal(nodes_learn(&m->rt.nodes, 5, id, strlen(id), &host), 0);
}

static struct machine *machine_new(void)
{
    struct machine *m = calloc(1, sizeof *m);
    m->now_ns = 1000000000u;
    m->env = (struct env){.now_ns = machine_now, .wall_ms = machine_wall, .random = machine_random, .ctx = m};
    m->log = (struct log){machine_log, m, LOG_DEBUG};
    assert_int_equal(rt_init(&m->rt, &m->env, &m->log), 0);
    machine_meet(m, "b@127.0.0.1:4000");
    assert_int_equal(behaviors_init(&m->behaviors), 0);
    m->rt.ports.spawn = machine_spawn;
    m->hooks = (struct sched_hooks){m, machine_thread_start, machine_thread_stop, NULL};
    struct sched_options options = {.workers = MACHINE_WORKERS};
    assert_int_equal(sched_init(&m->sched, &m->rt, &options, &m->hooks), 0);
    metrics_init(&m->metrics);
    rosters_init(&m->rosters);
    m->shared = (struct vm_shared){.metrics = &m->metrics,
                                   .rosters = &m->rosters,
                                   .output = line_queue_new_stdout(),
                                   .rt = &m->rt,
                                   .sched = &m->sched,
                                   .behaviors = &m->behaviors};
    assert_int_equal(sched_start(&m->sched), 0);
    return m;
}

static void machine_delete(struct machine *m)
{
    sched_stop(&m->sched);
    sched_fini(&m->sched);
    assert_int_equal(atomic_load(&m->rt.table.count), 0);
    line_queue_delete(m->shared.output, 0);
    metrics_fini(&m->metrics);
    rosters_fini(&m->rosters);
    behaviors_fini(&m->behaviors);
    rt_fini(&m->rt);
    free(m);
}

static bool machine_step(struct machine *m)
{
    bool any = false;
    for (uint32_t i = 0; i < atomic_load(&m->sched.count); i++)
        any = sched_step(m->sched.workers[i]) || any;
    return any;
}

/* Steps the workers until they are idle, then advances the clock to the next timer. Repeats until the body
 * has reported its result or no timer is left. */
static void machine_settle(struct machine *m)
{
    for (int rounds = 0; rounds < 1000000; rounds++) {
        if (machine_step(m))
            continue;
        uint64_t next = TIME_FOREVER;
        for (uint32_t i = 0; i < atomic_load(&m->sched.count); i++) {
            uint64_t due = sched_next_ns(m->sched.workers[i]);
            next = due < next ? due : next;
        }
        if (m->done || next == TIME_FOREVER)
            return;
        m->now_ns = next > m->now_ns ? next : m->now_ns + 1;
    }
    fail_msg("the machine does not come to rest");
}

static struct vm *machine_vm(struct machine *m, uint32_t worker)
{
    return m->sched.workers[worker]->thread.vm;
}

/* Runs the body as a process without a behaviour on worker 1. The body must report a result. */
static void machine_run(struct machine *m, const char *body)
{
    lua_State *L = vm_main(machine_vm(m, 1));
    uint8_t term[3 + VM_FUNCTION_BYTES] = {0xc7, VM_FUNCTION_BYTES, EXT_FUNCTION};
    lua_getglobal(L, "machine_body");
    if (luaL_loadbuffer(L, body, strlen(body), "=body"))
        fail_msg("%s", lua_tostring(L, -1));
    lua_call(L, 1, 1);
    vm_function_ref(L, -1, term + 3);
    lua_setglobal(L, "machine_main"); /* a function reference alone does not prevent collection */
    struct spawn s = {.what = SPAWN_FUNCTION, .function = term, .function_len = sizeof term};
    struct msg *msg = spawn_pack(&m->rt.nodes, &s);
    m->done = false;
    m->failure[0] = '\0';
    assert_int_equal(spawn_send(&m->sched.workers[1]->thread, 1, &msg, NULL), 0);
    machine_settle(m);
    if (!m->done)
        fail_msg("the body did not finish; log:\n%s", m->logged);
    if (m->failure[0])
        fail_msg("%s\nlog:\n%s", m->failure, m->logged);
}

/* Creates a machine, runs one test body on it, and frees the machine. */
static inline void machine_test(const char *body)
{
    struct machine *m = machine_new();
    machine_run(m, body);
    machine_delete(m);
}

/* Starts a process named "p" that has no behaviour and waits forever. */
static inline struct pid machine_waiting(struct machine *m)
{
    machine_run(m, "dozor.spawn(function() dozor.receive() end, nil, { name = 'p' }) dozor.sleep(1)");
    struct pid pid = names_whereis(&m->rt.names, "p", 1);
    assert_false(pid_is_none(pid));
    return pid;
}

#endif
