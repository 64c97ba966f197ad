/* sim.c - the C functions behind `dozor.sim` (struct vm_simulation). They return nothing outside a
 * simulator. sim.lua validates their arguments. */
#include "vm/hooks/crashes.h"
#include "vm/codec/encode.h"
#include "vm/state/lib.h"
#include "vm/state/state.h"

static const struct vm_simulation *simulation_of(lua_State *L)
{
    return vm_shared_of(L)->simulation;
}

/* sim_phase() -> "storm", "calm", "settled"; nil without a simulator */
static int sim_phase(lua_State *L)
{
    const struct vm_simulation *s = simulation_of(L);
    if (!s)
        return 0;
    lua_pushstring(L, s->phase(s->ctx));
    return 1;
}

static int sim_seed(lua_State *L)
{
    const struct vm_simulation *s = simulation_of(L);
    if (!s)
        return 0;
    lua_pushnumber(L, (lua_Number)s->seed);
    return 1;
}

/* sim_faults() -> the names of this run's faults, such as "cut crash " */
static int sim_faults(lua_State *L)
{
    const struct vm_simulation *s = simulation_of(L);
    if (!s)
        return 0;
    lua_pushstring(L, s->faults);
    return 1;
}

/* sim_is_deploying() -> whether the upgrade has begun; nothing without `dozor sim --upgrade` */
static int sim_is_deploying(lua_State *L)
{
    const struct vm_simulation *s = simulation_of(L);
    if (!s || !s->is_deploying)
        return 0;
    lua_pushboolean(L, s->is_deploying(s->ctx));
    return 1;
}

/* sim_check(name) -> the number of the newly registered check */
static int sim_check(lua_State *L)
{
    const struct vm_simulation *s = simulation_of(L);
    size_t len;
    const char *name = luaL_checklstring(L, 1, &len);
    if (!s)
        return 0;
    lua_pushnumber(L, s->check(s->ctx, name, len));
    return 1;
}

static int sim_held(lua_State *L)
{
    const struct vm_simulation *s = simulation_of(L);
    if (s)
        s->held(s->ctx, (uint32_t)luaL_checknumber(L, 1));
    return 0;
}

static int sim_failed(lua_State *L)
{
    const struct vm_simulation *s = simulation_of(L);
    size_t len;
    const char *why = luaL_checklstring(L, 2, &len);
    if (s)
        s->failed(s->ctx, (uint32_t)luaL_checknumber(L, 1), why, len);
    return 0;
}

static int sim_note(lua_State *L)
{
    const struct vm_simulation *s = simulation_of(L);
    size_t len;
    const char *text = luaL_checklstring(L, 1, &len);
    if (s)
        s->note(s->ctx, text, len);
    return 0;
}

/* sim_power(host, on, attributes): starts or crashes a node. Works only under `dozor test`. */
static int sim_power(lua_State *L)
{
    const struct vm_simulation *s = simulation_of(L);
    size_t len;
    const char *attributes = luaL_optlstring(L, 3, "", &len);
    if (s && s->power)
        s->power(s->ctx, (uint32_t)luaL_checknumber(L, 1), lua_toboolean(L, 2),
                 (struct str){attributes, len});
    return 0;
}

/* sim_set_wall_ms(ms): see vm_simulation.set_wall_ms. Does nothing with a real clock. */
static int sim_set_wall_ms(lua_State *L)
{
    const struct vm_simulation *s = simulation_of(L);
    if (s && s->set_wall_ms)
        s->set_wall_ms(s->ctx, (uint64_t)luaL_checknumber(L, 1));
    return 0;
}

/* sim_true_wall_ms() -> the true Unix time */
static int sim_true_wall_ms(lua_State *L)
{
    const struct vm_simulation *s = simulation_of(L);
    if (!s)
        return 0;
    lua_pushnumber(L, (lua_Number)s->true_wall_ms(s->ctx));
    return 1;
}

/* sim_skew_wall_clock(offset_ms): sets how far this host's wall clock is ahead of the true time. */
static int sim_skew_wall_clock(lua_State *L)
{
    const struct vm_simulation *s = simulation_of(L);
    if (s)
        s->skew_wall_clock(s->ctx, luaL_checkinteger(L, 1));
    return 0;
}

/* sim_is_alone() -> whether no other node is running; false outside `dozor test` */
static int sim_is_alone(lua_State *L)
{
    const struct vm_simulation *s = simulation_of(L);
    lua_pushboolean(L, s && s->is_alone && s->is_alone(s->ctx));
    return 1;
}

/* sim_logged() -> the log output since the previous call. Works only under `dozor test`. */
static int sim_logged(lua_State *L)
{
    const struct vm_simulation *s = simulation_of(L);
    struct buf *log = s && s->logged ? s->logged(s->ctx) : NULL;
    if (!log)
        return 0;

    lua_pushlstring(L, (const char *)log->data, log->len);
    log->len = 0;
    return 1;
}

/* expect_crash(text) -> false outside `dozor test` and `dozor sim` */
static int expect_crash(lua_State *L)
{
    struct crash_tally *crashes = vm_shared_of(L)->crashes;
    const char *text = luaL_checkstring(L, 1);
    if (crashes)
        crashes_expect(crashes, text);
    lua_pushboolean(L, crashes != NULL);
    return 1;
}

/* crash_count() -> the number of unexpected crashes so far; false outside `dozor test` and `dozor sim` */
static int crash_count(lua_State *L)
{
    struct crash_tally *crashes = vm_shared_of(L)->crashes;
    if (crashes)
        lua_pushnumber(L, crashes_count(crashes));
    else
        lua_pushboolean(L, false);
    return 1;
}

/* count_crash(err, text): counts an error that ended no process as a crash of the test or simulation. */
static int count_crash(lua_State *L)
{
    struct crash_tally *crashes = vm_shared_of(L)->crashes;
    struct log_field field = {"reason", luaL_checkstring(L, 2), false};
    if (!crashes)
        return 0;

    struct blob *reason = encode_blob(L, 1, "reason", ENCODE_LOSSY);
    crashes_add(crashes, reason, &field, 1);
    blob_unref(reason);
    return 0;
}

/* take_crashes() -> the number of unexpected crashes since the last call, and the report of the first */
static int take_crashes(lua_State *L)
{
    struct crash_tally *crashes = vm_shared_of(L)->crashes;
    struct buf report;
    if (!crashes)
        return 0;

    lua_pushnumber(L, crashes_take(crashes, &report));
    lua_pushlstring(L, report.len ? (const char *)report.data : "", report.len);
    buf_fini(&report);
    return 2;
}

static const char *const files[] = {"store", "leases", "deaths", "will",
                                    "notes", "stubs",  NULL}; /* enum vm_file */

/* sim_read(file, from) -> the file's contents, starting at offset `from` */
static int sim_read(lua_State *L)
{
    const struct vm_simulation *s = simulation_of(L);
    enum vm_file file = luaL_checkoption(L, 1, NULL, files);
    size_t len;
    if (!s)
        return 0;

    const uint8_t *data = s->read(s->ctx, file, (size_t)luaL_checknumber(L, 2), &len);
    lua_pushlstring(L, (const char *)data, len);
    return 1;
}

/* sim_write(file, at, bytes, flush) -> true on success */
static int sim_write(lua_State *L)
{
    const struct vm_simulation *s = simulation_of(L);
    enum vm_file file = luaL_checkoption(L, 1, NULL, files);
    size_t len;
    const char *data = luaL_checklstring(L, 3, &len);
    if (!s)
        return 0;

    lua_pushboolean(L,
                    s->write(s->ctx, file, (size_t)luaL_checknumber(L, 2), data, len, lua_toboolean(L, 4)));
    return 1;
}

/* sim_hangs() -> how often the store connection has hung, and whether all such connections hang now */
static int sim_hangs(lua_State *L)
{
    const struct vm_simulation *s = simulation_of(L);
    bool all = false;
    if (!s)
        return 0;

    lua_pushnumber(L, s->hangs(s->ctx, &all));
    lua_pushboolean(L, all);
    return 2;
}

const luaL_Reg lib_sim[] = {{"sim_phase", sim_phase},
                            {"sim_seed", sim_seed},
                            {"sim_faults", sim_faults},
                            {"sim_is_deploying", sim_is_deploying},
                            {"sim_check", sim_check},
                            {"sim_held", sim_held},
                            {"sim_failed", sim_failed},
                            {"sim_note", sim_note},
                            {"sim_power", sim_power},
                            {"sim_set_wall_ms", sim_set_wall_ms},
                            {"sim_true_wall_ms", sim_true_wall_ms},
                            {"sim_skew_wall_clock", sim_skew_wall_clock},
                            {"sim_is_alone", sim_is_alone},
                            {"sim_logged", sim_logged},
                            {"sim_read", sim_read},
                            {"sim_write", sim_write},
                            {"sim_hangs", sim_hangs},
                            {"expect_crash", expect_crash},
                            {"count_crash", count_crash},
                            {"crash_count", crash_count},
                            {"take_crashes", take_crashes},
                            {NULL, NULL}};
