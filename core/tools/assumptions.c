/* assumptions.c - a build tool that runs assumptions.lua, read from stdin, in the Lua state of a worker. The
 * script gets a table of probes, which use LuaJIT's internals in the same way as the files of this folder.
 * Fails:   with exit code 1 if an assumption is false. */
#include <lauxlib.h>
#include <lj_cdata.h>
#include <lj_gc.h>
#include <lj_str.h>
#include <lj_tab.h>
#include <lualib.h>
#include <stdio.h>

#include "vm/codec/decode.h"
#include "vm/codec/encode.h"
#include "vm/codec/pid_string.h"
#include "vm/eval.h"
#include "vm/hooks/weigh.h"
#include "vm/state/stack.h"
#include "vm/state/state.h"
#include "vm/codec/table_copy.h"
#include "vm/vm.h"

/* --- values --- */

/* copy(table) -> the copy that a direct call makes, or nothing */
static int copy(lua_State *L)
{
    return table_copy(L, 1);
}

/* recode(value) -> the value after encoding and decoding */
static int recode(lua_State *L)
{
    struct buf *bytes = encode_scratch(vm_state(L));
    encode_value(L, 1, "value", 0, bytes);
    decode_value(L, bytes->data, bytes->len, 0);
    return 1;
}

/* flat(table) -> the table after encode_flat and decoding, and its shallow copy; or nothing */
static int flat(lua_State *L)
{
    uint8_t bytes[MSG_SMALL_ROOM];
    size_t len = encode_flat(vm_state(L), tabV(L->base), bytes);
    if (!len)
        return 0;

    decode_value(L, bytes, len, 0);
    stack_push(L, tvalue_of_table(lj_tab_dup(L, tabV(L->base))));
    return 2;
}

/* through_registry(value) -> the value, as stack_reference reads it */
static int through_registry(lua_State *L)
{
    int reference = luaL_ref(L, LUA_REGISTRYINDEX);
    stack_push(L, stack_reference(vm_state(L)->registry, reference));
    luaL_unref(L, LUA_REGISTRYINDEX, reference);
    return 1;
}

/* is_at_pointer(value) -> true if lua_topointer returns the address of the value's object */
static int is_at_pointer(lua_State *L)
{
    lua_pushboolean(L, lua_topointer(L, 1) == tvalue_address(stack_get(L, 1)));
    return 1;
}

/* has_globals(coroutine) -> true if the coroutine's environment is the original one */
static int has_globals(lua_State *L)
{
    lua_pushboolean(L, gcrefp(lua_tothread(L, 1)->env, const void) == vm_state(L)->globals);
    return 1;
}

/* store(table, index, value): like rawset, but with tab_store */
static int store(lua_State *L)
{
    tab_store(L, tabV(L->base), (int32_t)lua_tointeger(L, 2), stack_get(L, 3));
    return 0;
}

/* field(table, name) -> the same result as rawget, but looked up with tab_field */
static int field(lua_State *L)
{
    stack_push(L, tab_field(tabV(L->base), strV(L->base + 1)));
    return 1;
}

/* padded(string) -> the string, extended to a multiple of four bytes with the bytes that follow it in
 * memory */
static int padded(lua_State *L)
{
    const GCstr *s = strV(L->base);
    lua_pushlstring(L, strdata(s), (s->len + 3) & ~3u);
    return 1;
}

/* --- memory --- */

/* live_bytes() -> the collector's estimate of the live heap, or nothing during a cycle */
static int live_bytes(lua_State *L)
{
    lua_pushnumber(L, (lua_Number)G(L)->gc.estimate);
    return G(L)->gc.state == GCSpause;
}

/* is_unmarked(object) -> sets the mark that a memory survey uses (LJ_GC_SFIXED) on the object, and returns
 * true if weighing_fini, which ends a survey, removes that mark */
static int is_unmarked(lua_State *L)
{
    GCobj *o = gcV(L->base);
    o->gch.marked |= LJ_GC_SFIXED;
    weighing_fini(&(struct weighing){.surveyed = vm_state(L), .unqueued_bytes = 1});
    lua_pushboolean(L, !(o->gch.marked & LJ_GC_SFIXED));
    return 1;
}

/* is_stopped() -> true if the collector's threshold has the value that memory.c expects of a stopped
 * collector */
static int is_stopped(lua_State *L)
{
    lua_pushboolean(L, G(L)->gc.threshold == LJ_MAX_MEM);
    return 1;
}

/* constructors_collect() -> true if creating objects runs a garbage collection step that is due */
static int constructors_collect(lua_State *L)
{
    TValue key = {.u64 = tvalue_of_number(0.5)};
    lua_gc(L, LUA_GCCOLLECT, 0);
    G(L)->gc.threshold = 0; /* a step would raise the threshold */

    GCtab *t = lj_tab_new_ah(L, 1, 1);
    lj_tab_setstr(L, t, lj_str_newlit(L, "a string that is new"))->u64 = key.u64;
    lj_tab_set(L, t, &key)->u64 = key.u64;
    lj_tab_dup(L, t);
    lj_cdata_new_(L, CTID_INT64, sizeof(int64_t));

    lua_pushboolean(L, G(L)->gc.threshold != 0);
    return 1;
}

/* is_listed(userdata, position) -> true if the userdata is at this position of the list that release.c reads,
 * and whether it is a string buffer */
static int is_listed(lua_State *L)
{
    const GCudata *u = gcrefp(vm_state(L)->L->nextgc, const GCudata);
    for (lua_Integer position = lua_tointeger(L, 2); u && position > 1; position--)
        u = gcrefp(u->nextgc, const GCudata);

    lua_pushboolean(L, u == tvalue_address(stack_get(L, 1)));
    lua_pushboolean(L, u && u->udtype == UDTYPE_BUFFER);
    return 2;
}

/* is_owner(function) -> true if release.c finds that the function has created an object with a finaliser */
static int is_owner(lua_State *L)
{
    struct vm *vm = vm_state(L);
    struct slot slot = {.index = 1};
    struct proc p = {.slot = &slot, .pid = {.slot = slot.index, .gen = 1}};

    vm_set_current(vm, &p);
    int err = lua_pcall(L, 0, 0, 0);
    vm_set_current(vm, NULL);
    if (err)
        return lua_error(L);

    lua_pushboolean(L, map_remove(&vm->owners, slot.index) || map_get(&vm->file_counts, table_key(p.pid)));
    return 1;
}

/* as_process(slot, function) -> the pid of an imaginary process, and the slot that its string suggests. Calls
 * the function while that process is running, and then releases the string. */
static int as_process(lua_State *L)
{
    struct vm *vm = vm_state(L);
    struct proc p = {.pid = {.slot = (uint32_t)lua_tointeger(L, 1), .gen = 1}};
    pid_string_push(L, vm, &p);
    lua_settop(L, 2);

    vm_set_current(vm, &p);
    int failed = lua_pcall(L, 0, 0, 0);
    vm_set_current(vm, NULL);
    if (failed)
        return lua_error(L);

    stack_push(L, tvalue_of_string(p.kind_text));
    lua_pushnumber(L, pid_string_slot(p.kind_text));
    pid_string_release(vm, &p);
    return 2;
}

/* kept_string_is_freed_in_time() -> true if a pid's string survives while only its process has it, survives
 * a release between the mark phase and the sweep, and is freed by the next cycle */
static int kept_string_is_freed_in_time(lua_State *L)
{
    struct vm *vm = vm_state(L);
    struct proc p = {.pid = {.slot = 1, .gen = 3}};
    lua_gc(L, LUA_GCCOLLECT, 0);
    lua_gc(L, LUA_GCCOLLECT, 0); /* frees what the first cycle has finalised */
    MSize others = G(L)->str.num;

    pid_string_push(L, vm, &p);
    lua_pop(L, 1);
    lua_gc(L, LUA_GCCOLLECT, 0);
    if (G(L)->str.num != others + 1)
        return 0;

    int pace = lua_gc(L, LUA_GCSETSTEPMUL, 1);
    while (G(L)->gc.state != GCSsweepstring)
        lj_gc_step(L);
    pid_string_release(vm, &p);
    while (G(L)->gc.state != GCSpause)
        lj_gc_step(L);
    lua_gc(L, LUA_GCSETSTEPMUL, pace);
    bool has_survived = G(L)->str.num == others + 1;

    lua_gc(L, LUA_GCCOLLECT, 0);
    lua_pushboolean(L, has_survived && G(L)->str.num == others);
    return 1;
}

struct audit {
    lua_Alloc alloc;
    void *ctx;
    lua_Integer wrong_sizes;
};

/* An allocator that stores each block's size before the block, and compares it with the size that Lua
 * passes. */
static void *alloc_audited(void *ctx, void *p, size_t old_size, size_t new_size)
{
    struct audit *audit = ctx;
    size_t *block = p ? (size_t *)p - 1 : NULL;
    size_t size = block ? *block : 0;
    audit->wrong_sizes += size != old_size;

    block = audit->alloc(audit->ctx, block, block ? size + sizeof size : 0,
                         new_size ? new_size + sizeof size : 0);
    if (!block)
        return NULL;

    *block = new_size;
    return block + 1;
}

/* run_seeded(seed, code) -> the string that the code returns in a new state, and the number of blocks for
 * which that state passed a wrong size to its allocator */
static int run_seeded(lua_State *L)
{
    struct audit audit = {0};
    audit.alloc = lua_getallocf(L, &audit.ctx);
    lua_State *other = vm_new_seeded_state(alloc_audited, &audit, (uint64_t)lua_tointeger(L, 1));
    if (!other)
        return luaL_error(L, "cannot create a Lua state");

    luaL_openlibs(other);
    int failed = luaL_dostring(other, lua_tostring(L, 2));
    lua_pushstring(L, lua_tostring(other, -1));
    lua_close(other);
    if (failed)
        return lua_error(L);

    lua_pushinteger(L, audit.wrong_sizes);
    return 2;
}

/* --- hooks --- */

static void raise_interrupted(lua_State *L, lua_Debug *ar)
{
    (void)ar;
    lua_sethook(L, NULL, 0, 0);
    lua_pushliteral(L, "interrupted");
    lua_error(L);
}

/* Does what the signal handler of interrupt.c does. The script calls this function through the FFI, which,
 * like a signal, does not leave compiled code. */
static void interrupt(lua_State *L)
{
    hook_leave(G(L));
    lua_sethook(L, raise_interrupted, LUA_MASKCOUNT, 1);
}

static void ignore(lua_State *L)
{
    (void)L;
}

/* call_interrupted(function, ...): calls a function with the hook already set */
static int call_interrupted(lua_State *L)
{
    interrupt(L);
    lua_call(L, lua_gettop(L) - 1, 0);
    lua_sethook(L, NULL, 0, 0);
    return 0;
}

static int run_script(lua_State *L)
{
    static const luaL_Reg probes[] = {{"copy", copy},
                                      {"recode", recode},
                                      {"flat", flat},
                                      {"through_registry", through_registry},
                                      {"is_at_pointer", is_at_pointer},
                                      {"has_globals", has_globals},
                                      {"store", store},
                                      {"field", field},
                                      {"padded", padded},
                                      {"constructors_collect", constructors_collect},
                                      {"live_bytes", live_bytes},
                                      {"is_stopped", is_stopped},
                                      {"is_unmarked", is_unmarked},
                                      {"is_listed", is_listed},
                                      {"is_owner", is_owner},
                                      {"as_process", as_process},
                                      {"kept_string_is_freed_in_time", kept_string_is_freed_in_time},
                                      {"run_seeded", run_seeded},
                                      {"call_interrupted", call_interrupted},
                                      {NULL, NULL}};

    if (luaL_loadfile(L, NULL))
        return lua_error(L);

    lua_newtable(L);
    luaL_register(L, NULL, probes);
    lua_pushlightuserdata(L, (void *)(uintptr_t)interrupt);
    lua_setfield(L, -2, "interrupt");
    lua_pushlightuserdata(L, (void *)(uintptr_t)ignore);
    lua_setfield(L, -2, "ignore");
    lua_pushlightuserdata(L, L);
    lua_setfield(L, -2, "state");

    lua_call(L, 1, 0);
    return 0;
}

int main(void)
{
    struct buf message;
    buf_init(&message);
    int err = eval_function(run_script, &message);
    if (err)
        fprintf(stderr,
                "error: dozor cannot use this LuaJIT; docs/operate/deploying.md lists the tested "
                "versions\n%.*s\n",
                (int)message.len, message.len ? (const char *)message.data : "");

    buf_fini(&message);
    return err ? 1 : 0;
}
