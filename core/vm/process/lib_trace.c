/* lib_trace.c - Lua functions for trace contexts, and for *measurements*. A measurement times a piece of work
 * for a metric (base/timings.h), and is a span if its trace is sampled. The core keeps it, and not Lua, so that
 * it also ends when its process crashes or is killed. */
#include "vm/process/lib_trace.h"

#include <string.h>

#include "base/alloc.h"
#include "base/err.h"
#include "base/timings.h"
#include "proc/deadline.h"
#include "proc/tracer.h"
#include "supervisor/machine/strategy.h"
#include "vm/codec/encode.h"
#include "vm/state/lib.h"
#include "vm/process/unsent.h"

#define LABEL_MAX 128u /* a longer label value is cut */
#define KEY_MAX   (2 * (LABEL_MAX + 1))
#define UNKNOWN   (-1)

struct measurement {
    struct measurement *outer;
    struct series *series; /* NULL: the work is only a span */
    struct span *span;     /* NULL unless the trace is sampled */
    struct trace *parent;  /* the context to restore at the end, or NULL */
    uint64_t began_ns;
    int64_t wait_ns;
    char *child; /* the path of the child for which the process works, if that is not its own; or NULL */
    bool is_operation;
};

/* --- contexts --- */

/* trace() -> the text form of the current context, or nil */
static int get_trace(lua_State *L)
{
    char text[TRACE_TEXT_MAX];
    const struct trace *trace = trace_current(vm_state(L));
    if (trace)
        lua_pushlstring(L, text, trace_format(trace, text));
    else
        lua_pushnil(L);
    return 1;
}

/* trace_id() -> the id of the current trace, or nil */
static int get_trace_id(lua_State *L)
{
    char text[TRACE_ID_TEXT];
    lua_pushstring(L, trace_format_id(trace_current(vm_state(L)), text));
    return 1;
}

/* set_trace(text): replaces the current context. Anything but a valid text form removes it. */
static int set_trace(lua_State *L)
{
    struct co *co = vm_state(L)->running;
    size_t len;
    const char *text = lua_tolstring(L, 1, &len);
    if (co)
        trace_replace(co, text ? trace_parse(text, len) : NULL);
    return 0;
}

/* is_recording() -> true if the spans of the current trace are exported */
static int is_recording(lua_State *L)
{
    const struct vm *vm = vm_state(L);
    lua_pushboolean(L, tracer_records(vm->shared->rt, trace_current(vm)));
    return 1;
}

/* --- measurements --- */

static struct measurement *begin(struct vm *vm, struct series *series)
{
    struct co *co = vm->running;
    struct measurement *m = vm->spare_measurement ? vm->spare_measurement : alloc_must(sizeof *m);
    vm->spare_measurement = NULL;

    *m = (struct measurement){.outer = co->measurement, .series = series, .wait_ns = UNKNOWN};
    m->began_ns = env_now_ns(vm->shared->rt->env);
    co->measurement = m;
    return m;
}

static const char *child_of(const struct co *co, const struct measurement *m)
{
    return m->child || !co->proc ? m->child : co->proc->path;
}

/* Makes the measurement the root of a new trace, or a span of the current one. A request to another service
 * gets its own span id even if no span is recorded. */
static void begin_span(struct vm *vm, struct measurement *m, enum span_kind kind, bool begins_trace)
{
    struct co *co = vm->running;
    const struct rt *rt = vm->shared->rt;
    if (begins_trace) {
        trace_replace(co, tracer_begin_trace(vm->thread));
    } else if (tracer_records(rt, co->trace) || (co->trace && kind == SPAN_CLIENT)) {
        m->parent = co->trace;
        co->trace = tracer_child_of(vm->thread, m->parent);
    }

    if (!tracer_records(rt, co->trace))
        return;
    m->span = span_begin(co->trace, m->parent ? m->parent->span_id : 0, kind, m->began_ns);
    if (child_of(co, m))
        span_add_string(m->span, "dozor.child", child_of(co, m));
}

static void end(struct vm *vm, struct co *co, const char *error_type, uint64_t now_ns)
{
    struct measurement *m = co->measurement;
    co->measurement = m->outer;

    if (m->series) {
        struct timed_work work = {.wait_ns = m->wait_ns, .has_failed = error_type, .trace = co->trace};
        work.now_ns = now_ns;
        work.duration_ns = now_ns - m->began_ns;
        work.child = child_of(co, m);
        timings_record(vm->shared->metrics, m->series, vm->thread->index, &work);
    }
    if (m->span)
        span_end(vm->thread, m->span, error_type);

    if (m->parent)
        trace_replace(co, m->parent);
    if (m->child)
        mem_free(m->child);

    /* One measurement is kept for reuse, which saves the next one its allocation. */
    if (vm->spare_measurement)
        mem_free(m);
    else
        vm->spare_measurement = m;
}

/* Returns NULL if the process is ending in an orderly way. A crashing process has no exit reason yet. */
static const char *error_type_of(const struct rt *rt, const struct proc *p)
{
    const struct blob *reason = p ? p->exit : NULL;
    if (!reason)
        return "crash";
    if (reason == rt->reasons[REASON_RUNAWAY])
        return "runaway";
    if (reason == rt->reasons[REASON_FENCED] || reason == rt->reasons[REASON_SUPERSEDED] ||
        strategy_reason_is_normal(reason->data, reason->len))
        return NULL;
    return reason_is(reason->data, reason->len, "killed") ? "killed" : "crash";
}

void measurements_abandon(struct vm *vm, struct co *co)
{
    while (co->measurement)
        end(vm, co, error_type_of(vm->shared->rt, co->proc), env_now_ns(vm->shared->rt->env));
}

lua_Number operation_end(struct vm *vm)
{
    struct co *co = vm->running;
    uint64_t now_ns = env_now_ns(vm->shared->rt->env);
    const struct measurement *operation = co->measurement;
    while (operation && !operation->is_operation)
        operation = operation->outer;

    if (operation) {
        while (co->measurement != operation) /* an error that the handler has caught has skipped its end */
            end(vm, co, "error", now_ns);
        end(vm, co, NULL, now_ns);
    }

    return (lua_Number)(now_ns / 1000000u);
}

static size_t append_label(char *key, size_t at, const char *label, size_t len)
{
    len = strnlen(label, len < LABEL_MAX ? len : LABEL_MAX);
    memcpy(key + at, label, len);
    key[at + len] = '\0';
    return at + len + 1;
}

/* Returns the length of a path's root, without the "@node" of a generated id. */
static size_t root_len(const char *path)
{
    size_t len = 0;
    char stop = strncmp(path, "sup_", 4) == 0 ? '@' : '/';
    while (path[len] && path[len] != '/' && path[len] != stop)
        len++;
    return len;
}

/* A metric that has reached its limit counts further work under the series that Lua has created first. */
static struct series *series_of(struct metric *metric, const char *key, size_t len)
{
    static const char other[] = "other\0other";
    if (!metric)
        return NULL;

    struct series *series = metrics_series(metric, key, len);
    return series ? series : metrics_series(metric, other, sizeof other - 1);
}

/* Returns how long the turn's message has waited. A direct call has no time, because it has not waited. */
static int64_t wait_of(const struct co *co, uint64_t now_ns)
{
    const struct msg *m = co->phase == PHASE_CALL ? calls_find(&co->proc->calls, co->from, co->ref) : co->msg;
    if (!m || !msg_is_addressed(m))
        return UNKNOWN;
    return deadline_age_ms(m, now_ns / 1000000u) * INT64_C(1000000);
}

static size_t operation_key(char key[KEY_MAX], const char *path, const GCstr *name)
{
    size_t at = path ? append_label(key, 0, path, root_len(path)) : 0;
    return append_label(key, at, strdata(name), name->len) - 1;
}

/* Whether the series has the labels of this path's root and this name. */
static bool is_series_of(const struct series *s, const char *path, const GCstr *name)
{
    size_t at = 0;
    while (s->key[at] && s->key[at] == path[at])
        at++;
    bool has_root = !s->key[at] && (path[at] == '/' || !path[at]);
    return has_root && s->key_len == at + 1 + name->len && !memcmp(s->key + at + 1, strdata(name), name->len);
}

/* Building a key and looking it up would cost more than the rest of the measurement. */
static struct series *operation_series(lua_State *L, struct vm *vm, const GCstr *name)
{
    const char *path = vm->current->path;
    if (!path)
        return NULL;

    struct series **cached = &vm->operation_series[name->hash % VM_SERIES];
    if (!*cached || !is_series_of(*cached, path, name)) {
        char key[KEY_MAX];
        *cached = series_of(lua_touserdata(L, 1), key, operation_key(key, path, name));
    }
    return *cached;
}

static void describe_operation(struct span *span, const char *path, const GCstr *name)
{
    char key[KEY_MAX];
    operation_key(key, path, name);
    span_set_name(span, key, path ? strdata(name) : NULL);
    span_add_string(span, "dozor.operation", strdata(name));
}

/* begin_operation(metric, name, is_durable, wait_ms): begins the measurement of an activation's handler, with the labels of
 * its root supervisor and `name`, and holds back the output of a durable one. `metric` is the same in every call.
 * `wait_ms` is nil except for an alarm or a durable message, which begins a trace if it has none. */
static int begin_operation(lua_State *L)
{
    struct vm *vm = vm_state(L);
    const GCstr *name = stack_string(L, 2);
    if (!name)
        return luaL_typerror(L, 2, "string");

    if (tvalue_type(stack_get(L, 3)) == T_TRUE)
        held_begin(vm->running);
    struct measurement *m = begin(vm, operation_series(L, vm, name));
    m->is_operation = true;

    bool is_saved_work = stack_get(L, 4) != TVALUE_NIL;
    if (is_saved_work)
        m->wait_ns = (int64_t)(lua_tonumber(L, 4) * 1e6);
    else
        m->wait_ns = wait_of(vm->running, m->began_ns);

    if (!is_saved_work && !tracer_records(vm->shared->rt, vm->running->trace))
        return 0;
    begin_span(vm, m, is_saved_work ? SPAN_CONSUMER : SPAN_SERVER, !vm->running->trace);
    if (m->span)
        describe_operation(m->span, vm->current->path, name);
    return 0;
}

static int end_operation(lua_State *L)
{
    (void)operation_end(vm_state(L));
    return 0;
}

/* begin_measurement(kind, metric, key, child, begins_trace) -> true if the measurement has a span. `kind` is an enum
 * span_kind, or 0 for no span, and `key` contains the label values. Without a metric, the work is only a span. */
static int begin_measurement(lua_State *L)
{
    struct vm *vm = vm_state(L);
    enum span_kind kind = (enum span_kind)luaL_checkint(L, 1);
    struct metric *metric = lua_touserdata(L, 2);
    size_t len;
    const char *key = luaL_optlstring(L, 3, "", &len);

    struct measurement *m = vm->running ? begin(vm, series_of(metric, key, len)) : NULL;
    if (m && lua_type(L, 4) == LUA_TSTRING)
        m->child = mem_strndup(lua_tostring(L, 4), lua_objlen(L, 4));
    if (m && kind)
        begin_span(vm, m, kind, lua_toboolean(L, 5));

    lua_pushboolean(L, m && m->span);
    return 1;
}

/* Adds the keys and values from `first` on. A value is a string, an integer, or nil to add nothing. */
static void add_attributes(lua_State *L, struct span *span, int first)
{
    for (int i = first; i < lua_gettop(L); i += 2) {
        if (lua_type(L, i + 1) == LUA_TNUMBER)
            span_add_int(span, luaL_checkstring(L, i), (int64_t)lua_tonumber(L, i + 1));
        else if (lua_type(L, i + 1) == LUA_TSTRING)
            span_add_string(span, luaL_checkstring(L, i), lua_tostring(L, i + 1));
    }
}

static struct measurement *innermost(const struct vm *vm)
{
    return vm->running ? vm->running->measurement : NULL;
}

/* describe_span(name, key, value, ...): names the span of the innermost measurement, and adds attributes. */
static int describe_span(lua_State *L)
{
    struct measurement *m = innermost(vm_state(L));
    if (m && m->span && !lua_isnil(L, 1))
        span_set_name(m->span, luaL_checkstring(L, 1), NULL);
    if (m && m->span)
        add_attributes(L, m->span, 2);
    return 0;
}

/* end_measurement([error_type]): ends the innermost measurement. */
static int end_measurement(lua_State *L)
{
    struct vm *vm = vm_state(L);
    if (innermost(vm) && !innermost(vm)->is_operation)
        end(vm, vm->running, lua_tostring(L, 1), env_now_ns(vm->shared->rt->env));
    return 0;
}

/* copy_span(text, name): makes the innermost measurement a span of another context too, which ends now. */
static int copy_span(lua_State *L)
{
    struct vm *vm = vm_state(L);
    const struct measurement *m = innermost(vm);
    size_t len;
    const char *text = luaL_checklstring(L, 1, &len);
    const char *name = luaL_checkstring(L, 2);

    struct trace *parent = trace_parse(text, len);
    struct trace *trace = parent ? tracer_child_of(vm->thread, parent) : NULL;
    if (m && tracer_records(vm->shared->rt, trace)) {
        struct span *span = span_begin(trace, parent->span_id, SPAN_CLIENT, m->began_ns);
        span_set_name(span, name, NULL);
        add_attributes(L, span, 3);
        span_end(vm->thread, span, NULL);
    }

    trace_unref(trace);
    trace_unref(parent);
    return 0;
}

/* take_spans() -> the oldest batch of encoded spans, their number, the number of spans that the queue has
 * dropped since the last call, and whether another batch follows */
static int take_spans(lua_State *L)
{
    struct vm *vm = vm_state(L);
    struct span_batch batch;
    uint64_t dropped = tracer_take(vm->shared->rt->tracer, &batch);

    struct buf *bytes = encode_scratch(vm); /* the push may raise, which would leak the batch */
    int err = batch.count ? buf_append(bytes, batch.bytes.data, batch.bytes.len) : OK;
    buf_fini(&batch.bytes);
    if (err) {
        dropped += batch.count;
        batch.count = 0;
    }

    lua_pushlstring(L, batch.count ? (const char *)bytes->data : "", bytes->len);
    lua_pushnumber(L, batch.count);
    lua_pushnumber(L, (lua_Number)dropped);
    lua_pushboolean(L, batch.is_full);
    return 4;
}

/* --- reading timings --- */

/* timing_layout() -> the number of cells of a series, and the bounds of its buckets */
static int timing_layout(lua_State *L)
{
    static const double bounds[] = {TIMING_BOUNDS};
    lua_pushinteger(L, TIMING_CELLS);
    lua_createtable(L, TIMING_BUCKETS - 1, 0);
    for (int i = 0; i < (int)TIMING_BUCKETS - 1; i++) {
        lua_pushnumber(L, bounds[i]);
        lua_rawseti(L, -2, i + 1);
    }
    return 2;
}

static void push_slow_work(lua_State *L, const struct slow_work *slow, uint64_t now_ns)
{
    lua_createtable(L, 0, 4);
    lua_pushnumber(L, now_ns > slow->ended_ns ? (lua_Number)(now_ns - slow->ended_ns) / 1e6 : 0);
    lua_setfield(L, -2, "age_ms");
    lua_pushnumber(L, (lua_Number)slow->duration_ns / 1e6);
    lua_setfield(L, -2, "duration_ms");
    lua_pushstring(L, slow->child[0] ? slow->child : NULL);
    lua_setfield(L, -2, "child");
    lua_pushstring(L, slow->trace_id[0] ? slow->trace_id : NULL);
    lua_setfield(L, -2, "trace_id");
}

/* recent_timings(series) -> the cells of the last one to two minutes, the slowest work, and that time in ms */
static int recent_timings(lua_State *L)
{
    struct vm *vm = vm_state(L);
    struct recent_timings recent;
    uint64_t now_ns = env_now_ns(vm->shared->rt->env);
    luaL_checktype(L, 1, LUA_TLIGHTUSERDATA);
    timings_read_recent(vm->shared->metrics, lua_touserdata(L, 1), now_ns, &recent);

    lua_createtable(L, TIMING_CELLS, 0);
    for (int i = 0; i < TIMING_CELLS; i++) {
        lua_pushnumber(L, recent.cells[i]);
        lua_rawseti(L, -2, i + 1);
    }

    lua_createtable(L, (int)recent.slow_count, 0);
    for (uint32_t i = 0; i < recent.slow_count; i++) {
        push_slow_work(L, &recent.slowest[i], now_ns);
        lua_rawseti(L, -2, (int)i + 1);
    }

    lua_pushnumber(L, (lua_Number)(now_ns - recent.since_ns) / 1e6);
    return 3;
}

const luaL_Reg lib_trace[] = {
    {"trace", get_trace},
    {"trace_id", get_trace_id},
    {"set_trace", set_trace},
    {"is_recording", is_recording},
    {"begin_operation", begin_operation},
    {"end_operation", end_operation},
    {"begin_measurement", begin_measurement},
    {"describe_span", describe_span},
    {"end_measurement", end_measurement},
    {"copy_span", copy_span},
    {"take_spans", take_spans},
    {"timing_layout", timing_layout},
    {"recent_timings", recent_timings},
    {NULL, NULL},
};
