/* test_pid_string.c - a pid that its process keeps means the same as one that is formatted and parsed. */
#include "../machine.h"
#include "vm/codec/ident.h"

/* agrees(pid) -> true if the owner was found. Fails the test if a short path differs from the parser. */
static int agrees(lua_State *L)
{
    struct vm *vm = vm_state(L);
    const GCstr *s = stack_string(L, 1);
    struct pid parsed, found;
    assert_int_equal(pid_parse(&vm->shared->rt->nodes, strdata(s), s->len, &parsed), 0);
    assert_true(vm_to_pid(L, 1, &found) && pid_eq(found, parsed));
    assert_true(!ident_known(vm, L, 1, &found) || pid_eq(found, parsed));
    assert_int_equal(ident_ext_of(vm, s), ident_ext(vm, strdata(s), s->len));
    lua_pushboolean(L, pid_string_owner(vm, s) != NULL);
    return 1;
}

/* rename(id): sets the host's node id, or clears it */
static int rename_host(lua_State *L)
{
    nodes_unname_self(&vm_rt(L)->nodes);
    if (lua_isstring(L, 1))
        assert_int_equal(nodes_name_self(&vm_rt(L)->nodes, lua_tostring(L, 1)), 0);
    return 0;
}

static void pids_survive_random_exits_collections_and_node_ids(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    lua_register(vm_main(machine_vm(m, 1)), "agrees", agrees);
    lua_register(vm_main(machine_vm(m, 1)), "rename", rename_host);
    machine_run(m, "local b = { init = function() end, handle_call = function() return dozor.self() end }\n"
                   "local me, live, dead, misses = dozor.self(), {}, {}, 0\n"
                   "local ids = { 'a@127.0.0.1:1', 'a@' .. ('h'):rep(200) .. ':1' }\n"
                   "for _ = 1, 5000 do\n" /* more than the slots of a chunk, so slots are reused */
                   "  local i = math.random(50)\n"
                   "  if live[i] then\n"
                   "    local pid = dozor.call(live[i]:reverse(), 0)\n"
                   "    eq(pid:reverse(), live[i]) eq(dozor.self(), me)\n"
                   /* Long pids collide, so LuaJIT rehashes them and the few others in their chains. */
                   "    if not agrees(pid) and #pid <= 64 then misses = misses + 1 end\n"
                   "    dozor.stop(pid) dead[#dead + 1] = pid\n"
                   "    eq(agrees(dead[math.random(#dead)]), false)\n"
                   "  end\n"
                   "  live[i] = dozor.spawn(b):reverse()\n" /* only the process keeps the string */
                   "  if math.random(4) == 1 then collectgarbage 'step' end\n"
                   "  if math.random(100) == 1 then rename(ids[math.random(3)]) end\n"
                   "end\n"
                   "assert(misses < 250, misses)\n"
                   "for _, reversed in pairs(live) do dozor.stop(reversed:reverse()) end\n");
    machine_delete(m);
}

static void string_that_is_already_a_key_remains_one(void **state)
{
    (void)state;
    machine_test("local seen = {}\n"
                 "local b = { init = function(name) seen[dozor.whereis(name)] = name end }\n"
                 "for i = 1, 50 do\n"
                 "  local pid = dozor.spawn(b, { 'p' .. i }, { name = 'p' .. i })\n"
                 "  eq(seen[pid], 'p' .. i) dozor.stop(pid)\n"
                 "end\n");
}

static void finaliser_does_not_get_the_pid_of_the_running_process(void **state)
{
    (void)state;
    machine_test("local me, has_self = dozor.self(), nil\n"
                 "getmetatable(newproxy(true)).__gc = function() has_self = pcall(dozor.self) end\n"
                 "collectgarbage() collectgarbage()\n"
                 "eq(has_self, false) eq(dozor.self(), me)\n");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(pids_survive_random_exits_collections_and_node_ids),
        cmocka_unit_test(string_that_is_already_a_key_remains_one),
        cmocka_unit_test(finaliser_does_not_get_the_pid_of_the_running_process),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
