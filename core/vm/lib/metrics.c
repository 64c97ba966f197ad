/* metrics.c - Lua functions for the host's metrics and work (proc/work.h), and for the connection data that
 * dozor.http needs. Metrics are passed to Lua as light userdata, because they live as long as the host. A
 * series is also passed as light userdata, but it stays valid only if its metric is never passed to
 * metric_update or metric_remove, which may free a series. */
#include <lauxlib.h>
#include <math.h>

#include "base/err.h"
#include "base/metrics.h"
#include "proc/work.h"
#include "sched/sched.h"
#include "serve/connection.h"
#include "vm/codec/decode.h"
#include "vm/codec/encode.h"
#include "vm/codec/ident.h"
#include "vm/hooks/report.h"
#include "vm/hooks/weigh.h"
#include "vm/state/error.h"
#include "vm/state/lib.h"
#include "vm/state/state.h"

static void *check_pointer(lua_State *L, int idx)
{
    luaL_checktype(L, idx, LUA_TLIGHTUSERDATA);
    return lua_touserdata(L, idx);
}

/* metric_define(name, about, cells, max_series [, type]) -> the metric, and the `about` and `name` with which
 * it was first defined. Returns nothing if there are too many metrics. */
static int metric_define(lua_State *L)
{
    struct metric_spec spec = {luaL_checkstring(L, 1), luaL_checkstring(L, 2),
                               (uint32_t)luaL_checkinteger(L, 3), (uint32_t)luaL_checkinteger(L, 4),
                               metrics_suffixes(luaL_optstring(L, 5, "gauge"))};
    struct metric *m = metrics_define(vm_state(L)->shared->metrics, &spec);
    if (!m)
        return 0;

    lua_pushlightuserdata(L, m);
    lua_pushstring(L, m->spec.about);
    lua_pushstring(L, m->spec.name);
    return 3;
}

/* metric_series(metric, key) -> the series, or nothing if the metric has reached `max_series` */
static int metric_series(lua_State *L)
{
    size_t len;
    const char *key = luaL_checklstring(L, 2, &len);
    struct series *s = metrics_series(check_pointer(L, 1), key, len);
    lua_pushlightuserdata(L, s);
    return s != NULL;
}

/* metric_update(metric, key, change, number, may_end) applies `change` (an enum metric_change) to the series
 * `key`. If `may_end` is true, the series may be removed when the calling child's process ends. The arguments
 * are not checked, because this function is hot and only runtime/metrics.lua calls it. */
static int metric_update(lua_State *L)
{
    const struct vm *vm = vm_state(L);
    const TValue *args = L->base;
    const GCstr *key = strV(&args[1]);
    struct metric_update update = {(uint32_t)numberVnum(&args[2]), vm->thread->index,
                                   work_metric_writer(vm->current, tvistrue(&args[4])), numberVnum(&args[3])};
    metrics_update(lightudV(G(L), &args[0]), strdata(key), key->len, &update, vm->thread->rt->log);
    return 0;
}

/* metric_remove(metric, key) */
static int metric_remove(lua_State *L)
{
    size_t len;
    const char *key = luaL_checklstring(L, 2, &len);
    metrics_remove(check_pointer(L, 1), key, len);
    return 0;
}

/* Pushes the value that `b` has built. */
static int push_built(lua_State *L, struct build *b)
{
    int err = build_done(b);
    if (err)
        return vm_raise(L, err, "%s", err_text(err));

    decode_value(L, b->buf->data, b->buf->len, 0);
    return 1;
}

static void build_series(void *b, const struct metric *m, const struct series *s)
{
    build_string(b, s->key, s->key_len);
    build_array(b, m->spec.cells);
    for (uint32_t cell = 0; cell < m->spec.cells; cell++)
        build_number(b, metrics_get(s, cell));
}

/* The series are encoded under the lock that guards all metrics, and converted to Lua values afterwards. The
 * conversion may raise a Lua error, so it must not run under the lock. */
static void push_series(lua_State *L, struct metric *m)
{
    struct build b;
    build_init(&b, encode_scratch(vm_state(L)));
    size_t map = build_open_map(&b);
    metrics_each_series(m, build_series, &b);
    build_close_map(&b, map);
    push_built(L, &b);
}

/* metrics_read() -> { [name] = { about =, dropped =, series = { [key] = cells } } } */
static int metrics_read(lua_State *L)
{
    struct metrics *all = vm_state(L)->shared->metrics;
    lua_newtable(L);
    for (struct metric *m = atomic_load_explicit(&all->first, memory_order_acquire); m; m = m->next) {
        lua_createtable(L, 0, 3);
        lua_pushstring(L, m->spec.about);
        lua_setfield(L, -2, "about");
        lua_pushnumber(L, (lua_Number)atomic_load_explicit(&m->dropped, memory_order_relaxed));
        lua_setfield(L, -2, "dropped");
        push_series(L, m);
        lua_setfield(L, -2, "series");
        lua_setfield(L, -2, m->spec.name);
    }
    return 1;
}

/* weigh(list): see weigh_list */
static int weigh(lua_State *L)
{
    luaL_checktype(L, 1, LUA_TTABLE);
    weigh_list(vm_state(L), L, 1);
    return 0;
}

/* lease_left_ms() -> how long the host's lease stays valid: 0 without one, math.huge if it never expires */
static int lease_left_ms(lua_State *L)
{
    struct rt *rt = vm_rt(L);
    /* relaxed: the value is used only as a metric. */
    uint64_t until_ns = atomic_load_explicit(&rt->lease_until_ns, memory_order_relaxed);
    uint64_t now_ns = env_boot_ns(rt->env), left_ns = until_ns > now_ns ? until_ns - now_ns : 0;
    lua_pushnumber(L, until_ns == TIME_FOREVER ? HUGE_VAL : (lua_Number)left_ns / 1e6);
    return 1;
}

/* name_route(route): sets the route label of the HTTP request that is being handled. Does nothing unless the
 * request came from a connection on this worker. */
static int name_route(lua_State *L)
{
    size_t len;
    const struct vm *vm = vm_state(L);
    const char *route = luaL_checklstring(L, 1, &len);
    if (vm->running && vm->running->phase == PHASE_CALL)
        connection_name_route(vm->thread, vm->running->from, vm->running->ref, route, len);
    return 0;
}

/* caller_of(from) -> the caller's pid, or nothing if `from` does not identify a call */
static int caller_of(lua_State *L)
{
    struct ref from;
    if (!vm_to_ref(L, 1, &from))
        return 0;
    vm_push_pid(L, from.owner);
    return 1;
}

/* work_accounts() -> the list of work_report */
static int work_accounts(lua_State *L)
{
    struct vm *vm = vm_state(L);
    struct build b;
    build_init(&b, encode_scratch(vm));
    work_report(vm->shared->rt, sched_turn_ns, &b);
    return push_built(L, &b);
}

/* begin_attempt(limit_ms, will_retry) */
static int begin_attempt(lua_State *L)
{
    struct vm *vm = vm_state(L);
    lua_Number ms = ceil(luaL_optnumber(L, 1, 0));
    uint64_t limit_ms = ms < 1e15 ? (uint64_t)ms : TIME_FOREVER;
    if (vm->current && work_begin_attempt(vm->thread, vm->current, limit_ms, lua_toboolean(L, 2)))
        return vm_raise(L, ERR_NOMEM, "out of memory");
    return 0;
}

/* end_work([failure]) */
static int end_work(lua_State *L)
{
    struct vm *vm = vm_state(L);
    const char *failure = luaL_optstring(L, 1, NULL);
    if (vm->current && failure)
        work_fail(vm->thread, vm->current, failure);
    else if (vm->current)
        work_end(vm->current, WORK_OTHER);
    return 0;
}

/* begin_subscription(subscriber) */
static int begin_subscription(lua_State *L)
{
    if (work_begin_subscription(vm_state(L)->thread, vm_self(L), vm_check_pid(L, 1)))
        return vm_raise(L, ERR_NOMEM, "out of memory");
    return 0;
}

/* fail_event(where, reason) */
static int fail_event(lua_State *L)
{
    struct proc *p = vm_self(L);
    const char *where = luaL_checkstring(L, 1);
    struct blob *reason = encode_blob(L, 2, "reason", ENCODE_LOSSY);

    report_event_error(vm_state(L), p, where, reason);
    blob_unref(reason);
    return 0;
}

/* drop_work(supervisor, count[, reason]) */
static int drop_work(lua_State *L)
{
    work_drop_addressed(vm_state(L)->thread->rt, luaL_checkstring(L, 1), (uint64_t)luaL_checkinteger(L, 2),
                        luaL_optstring(L, 3, NULL));
    return 0;
}

/* set_backlog(has_backlog) */
static int set_backlog(lua_State *L)
{
    work_set_backlog(vm_self(L), lua_toboolean(L, 1));
    return 0;
}

const luaL_Reg lib_metrics[] = {
    {"work_accounts", work_accounts},
    {"begin_attempt", begin_attempt},
    {"end_work", end_work},
    {"set_backlog", set_backlog},
    {"metric_define", metric_define},
    {"metric_series", metric_series},
    {"metric_update", metric_update},
    {"metric_remove", metric_remove},
    {"metrics_read", metrics_read},
    {"weigh", weigh},
    {"name_route", name_route},
    {"caller_of", caller_of},
    {"lease_left_ms", lease_left_ms},
    {"drop_work", drop_work},
    {"begin_subscription", begin_subscription},
    {"fail_event", fail_event},
    {NULL, NULL},
};
