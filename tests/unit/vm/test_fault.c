/* Every allocation of the core fails once in turn while a process sends, asks, spawns and watches: it is raised as out_of_memory
 * or done without (memory for speed alone), and nothing is left behind. Among them are the pages of LuaJIT's small
 * objects: then it raises its own error. */
#include "machine.h"

#include "fault_alloc.h"
#include "vm/state/state.h"

static int fail_at(lua_State *L)
{
    fault_alloc_fail_at((size_t)luaL_checkinteger(L, 1));
    return 0;
}

static int has_failed(lua_State *L)
{
    lua_pushboolean(L, fault_alloc_failed());
    fault_alloc_fail_at(0);
    return 1;
}

/* work() until nothing fails any more; at least one failure is raised. What a machine keeps for the next time (buffers, messages) is
 * asked for once. */
#define EACH_ALLOCATION                                                                                      \
    "local function each_allocation(work)\n"                                                                 \
    "  local n, raised = 0, 0\n"                                                                             \
    "  repeat\n"                                                                                             \
    "    n = n + 1\n"                                                                                        \
    "    fail_at(n)\n"                                                                                       \
    "    local ok, err = pcall(work)\n"                                                                      \
    "    local failed = has_failed()\n"                                                                      \
    "    if not ok then\n"                                                                                   \
    "      raised = raised + 1\n"                                                                            \
    "      local why = type(err) == 'table' and (err.reason or err) or {}\n"                                 \
    "      why = type(why) == 'table' and why.code or why\n"                                                 \
    "      local told = why == 'out_of_memory' or err == 'not enough memory'\n"                              \
    "      assert(failed and told, 'try ' .. n .. ': ' .. tostring(err))\n"                                  \
    "    end\n"                                                                                              \
    "    while dozor.receive(0) ~= nil do end\n"                                                             \
    "  until not failed or n > 500\n"                                                                        \
    "  assert(n < 500 and raised > 0, n .. ' tries, ' .. raised .. ' raised')\n"                             \
    "end\n"

static void under_failures(const char *body)
{
    char text[8192];
    size_t live = fault_alloc_live();
    struct machine *m = machine_new();
    lua_State *L = vm_main(machine_vm(m, 1));
    lua_register(L, "fail_at", fail_at);
    lua_register(L, "has_failed", has_failed);
    snprintf(text, sizeof text, "%s%s", EACH_ALLOCATION, body);
    machine_run(m, text);
    machine_delete(m);
    assert_int_equal(fault_alloc_live(), live);
}

#define NESTED                                                                                               \
    "local v = { text = ('x'):rep(3000), list = {}, deep = { deep = { deep = { 1, 2, { three = 3 } } } } "   \
    "}\n"                                                                                                    \
    "for i = 1, 200 do v.list[i] = { i, tostring(i), i / 3 } end\n"

static void send_fails_when_out_of_memory(void **state)
{
    (void)state;
    under_failures(NESTED "each_allocation(function()\n"
                          "  dozor.send(dozor.self(), v)\n"
                          "  eq(dozor.receive(0), v)\n"
                          "end)\n");
}

static void call_fails_when_out_of_memory(void **state)
{
    (void)state;
    under_failures(NESTED "local server = dozor.spawn(function()\n"
                          "  while true do\n"
                          "    local m = dozor.receive()\n"
                          "    if m == 'stop' then return end\n"
                          "    dozor.send(m.from, m.value)\n"
                          "  end\n"
                          "end)\n"
                          "each_allocation(function()\n"
                          "  dozor.send(server, { from = dozor.self(), value = v })\n"
                          "end)\n"
                          "dozor.send(server, 'stop') dozor.sleep(10)\n");
}

static void spawn_fails_when_out_of_memory(void **state)
{
    (void)state;
    under_failures("each_allocation(function()\n"
                   "  dozor.spawn(function(...) assert(select('#', ...) == 2) end, { 1, { 2 } })\n"
                   "end)\n"
                   "dozor.sleep(10)\n");
}

static void monitor_and_link_fail_when_out_of_memory(void **state)
{
    (void)state;
    /* Where the other side has no memory for its record, the monitor ends as if that process could not be reached. */
    under_failures("local p = dozor.spawn(function() dozor.receive() end)\n"
                   "dozor.trap_exit(true)\n"
                   "each_allocation(function()\n"
                   "  local ref = dozor.monitor(p)\n"
                   "  dozor.demonitor(ref)\n"
                   "end)\n"
                   "each_allocation(function()\n"
                   "  dozor.link(p)\n"
                   "  dozor.unlink(p)\n"
                   "end)\n"
                   "dozor.send(p, 'end') dozor.sleep(10)\n");
}

static void timer_start_fails_when_out_of_memory(void **state)
{
    (void)state;
    /* A short message would reuse the block of the previous try, so each try would allocate less. */
    under_failures("local late = { ('late'):rep(100) }\n"
                   "each_allocation(function()\n"
                   "  dozor.cancel_timer(dozor.send_after(100000, dozor.self(), late))\n"
                   "end)\n");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(send_fails_when_out_of_memory),
        cmocka_unit_test(call_fails_when_out_of_memory),
        cmocka_unit_test(spawn_fails_when_out_of_memory),
        cmocka_unit_test(monitor_and_link_fail_when_out_of_memory),
        cmocka_unit_test(timer_start_fails_when_out_of_memory),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
