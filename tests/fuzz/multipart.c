/* multipart.c - fuzzes the parsers of forms, which are written in Lua. multipart.lua reads the input and has the
 * checks. All inputs share one Lua state. */
#include <lauxlib.h>
#include <lua.h>
#include <lualib.h>
#include "fuzz.h"

#define STEP_COUNTERS 4096u

/* libFuzzer cannot see the branches of Lua code, so this counts the steps from one line to the next. */
__attribute__((section("__libfuzzer_extra_counters"), used)) static uint8_t steps[STEP_COUNTERS];
static unsigned previous_line;
static lua_State *state;

static void count_step(lua_State *L, lua_Debug *event)
{
    (void)L;
    unsigned line = (unsigned)event->currentline;
    uint8_t *count = &steps[(previous_line * 251u + line) % STEP_COUNTERS];
    *count += *count < UINT8_MAX;
    previous_line = line;
}

static void check_status(int status)
{
    if (status)
        fprintf(stderr, "%s\n", lua_tostring(state, -1));
    FUZZ_CHECK(status == 0);
}

static void end(void)
{
    lua_close(state);
}

/* Leaves the driver's function on the stack. */
static void begin(void)
{
    state = luaL_newstate();
    FUZZ_CHECK(state);
    luaL_openlibs(state);
    FUZZ_CHECK(atexit(end) == 0);

    check_status(luaL_loadfile(state, DRIVER));
    lua_pushstring(state, MODULES);
    check_status(lua_pcall(state, 1, 1, 0));
    lua_sethook(state, count_step, LUA_MASKLINE, 0);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    if (!state)
        begin();

    lua_pushvalue(state, -1);
    lua_pushlstring(state, (const char *)data, len);
    check_status(lua_pcall(state, 1, 0, 0));
    return 0;
}
