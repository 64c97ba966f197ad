/* test_error.c - error tables: what they say, where they were raised, and what becomes of one from elsewhere.
 */
#include "../machine.h"
#include "vm/state/state.h"

/* boom(kind, value): raises as the core does. */
static int boom(lua_State *L)
{
    switch ((int)lua_tointeger(L, 1)) {
    case 1:
        return vm_raise(L, ERR_TIMEOUT, "%s took %d ms", "it", 5);
    case 2:
        return vm_raise_argument(L, "value", "something else", 2);
    default:
        return vm_raise_argument(L, "value", "something else", 0);
    }
}

static struct machine *booming(void)
{
    struct machine *m = machine_new();
    lua_State *L = vm_main(machine_vm(m, 1));
    lua_pushcfunction(L, boom);
    lua_setglobal(L, "boom");
    return m;
}

static void an_error_has_a_code_a_message_and_the_callers_line(void **state)
{
    (void)state;
    struct machine *m = booming();
    machine_run(m, "local e = fails('timeout', function()\n"
                   "  boom(1) end)\n"
                   "eq(e.code, 'timeout') eq(e.message, 'it took 5 ms') eq(e.where, 'body:2')\n"
                   "eq(tostring(e), 'body:2: timeout: it took 5 ms')\n"
                   "\n");
    machine_delete(m);
}

static void offending_value_is_shown_in_lua_syntax(void **state)
{
    (void)state;
    struct machine *m = booming();
    machine_run(
        m, "local function got(...)\n"
           "  local ok, e = pcall(boom, ...)\n"
           "  eq(e.argument, 'value') eq(e.expected, 'something else')\n"
           "  eq(e.message, 'value must be something else, got ' .. e.got)\n"
           "  return e.got\n"
           "end\n"
           "eq(got(2, 'text'), '\"text\"') eq(got(2, 1.5), '1.5') eq(got(2, -3), '-3') eq(got(2, true), "
           "'true')\n"
           "eq(got(2, false), 'false') eq(got(2, nil), 'nil') eq(got(2), 'no value') eq(got(3, 'x'), 'no "
           "value')\n"
           "eq(got(2, {}), 'a table') eq(got(2, print), 'a function') eq(got(2, io.stdout), 'a userdata')\n"
           "eq(got(2, coroutine.create(print)), 'a thread')\n"
           "eq(got(2, ('x'):rep(64)), '\"' .. ('x'):rep(64) .. '\"') eq(got(2, ('x'):rep(65)), 'a string')\n"
           "\n");
    machine_delete(m);
}

static void an_error_raised_outside_of_any_script_has_no_line(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    lua_State *L = vm_main(machine_vm(m, 1));
    vm_push_error(L, ERR_NOPROC, "nobody");
    lua_getfield(L, -1, "where");
    assert_true(lua_isnil(L, -1));
    lua_getfield(L, -2, "code");
    assert_string_equal(lua_tostring(L, -1), "noproc");
    assert_true(lua_getmetatable(L, -3));
    lua_settop(L, 0);
    error_push_where(L);
    assert_string_equal(lua_tostring(L, -1), "");
    lua_settop(L, 0);
    machine_delete(m);
}

static void non_table_error_is_raised_unchanged(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    struct slot *slot;
    struct buf b;
    struct build build;
    machine_run(m,
                "dozor.spawn(function() local ok, e = pcall(dozor.call, 'server', 1) GOT = { ok, e } end)\n"
                "dozor.spawn(function() local q = dozor.receive() FROM = q.from dozor.receive() end, nil, { "
                "name = 'server' })\n"
                "dozor.spawn(function() local ok, e = pcall(dozor.call, 'server', 1) GOT = { ok, e } end, "
                "nil, { name = 'asker' })");
    machine_settle(m);
    slot = table_find(&m->rt.table, names_whereis(&m->rt.names, "asker", 5));
    assert_non_null(slot->proc->wait);
    buf_init(&b);
    build_init(&build, &b);
    build_cstring(&build, "just text");
    proc_send_failure(&m->sched.workers[1]->thread, PID_NONE, slot->proc->pid, slot->proc->wait->ref, b.data,
                      b.len);
    buf_fini(&b);
    machine_settle(m);
    machine_run(m, "eq(GOT, { false, 'just text' })");
    machine_delete(m);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(an_error_has_a_code_a_message_and_the_callers_line),
        cmocka_unit_test(offending_value_is_shown_in_lua_syntax),
        cmocka_unit_test(an_error_raised_outside_of_any_script_has_no_line),
        cmocka_unit_test(non_table_error_is_raised_unchanged),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
