/* test_encode.c - what survives a message, and what is refused. */
#include "machine.h"
#include "term/term.h"
#include "vm/state.h"

/* echo(v): through a mailbox and back. */
#define ECHO_LUA "local function echo(v) dozor.send(dozor.self(), v) return (dozor.receive(0)) end\n"

static void scalars_round_trip(void **state)
{
    (void)state;
    machine_test(ECHO_LUA
                 "for _, v in ipairs { 0, 1, -1, 127, 128, -32, -33, 255, 256, 65535, 65536, -128, -129, "
                 "-32768, -32769,\n"
                 "    2^31, 2^32 - 1, 2^32, -2^31, -2^31 - 1, 2^53, -2^53, 2^53 + 2, 1e308, 0.1, 1/0, -1/0, "
                 "true, false, '', 'a\\0b\\255',\n"
                 "    ('x'):rep(31), ('x'):rep(32), ('x'):rep(255), ('x'):rep(256), ('x'):rep(70000) } do\n"
                 "  local back = echo(v)\n"
                 "  assert(back == v and type(back) == type(v), tostring(v))\n"
                 "end\n"
                 "eq(echo(nil), nil)\n"
                 "local nan = echo(0/0) assert(nan ~= nan)\n"
                 "assert(1 / echo(-1 / math.huge) == -1/0)\n"
                 "assert(1 / echo(0) == 1/0)\n");
}

static void boxed_integers_stay_boxed(void **state)
{
    (void)state;
    machine_test(ECHO_LUA "local v = echo(-9223372036854775807LL - 1LL)\n"
                          "assert(type(v) == 'cdata' and v == -9223372036854775807LL - 1LL)\n"
                          "local u = echo(18446744073709551615ULL)\n"
                          "assert(type(u) == 'cdata' and u == 18446744073709551615ULL)\n"
                          "assert(tostring(echo(5LL)) == '5LL' and tostring(echo(5ULL)) == '5ULL')\n");
}

static void table_keys_are_preserved(void **state)
{
    (void)state;
    machine_test(
        ECHO_LUA
        "for _, t in ipairs {\n"
        "  {}, {1, 2, 3}, {1, nil, 3}, {[3] = 1}, {[0] = 1, 2}, {[1.5] = 'x'}, {[true] = 1, [false] = 2}, {a "
        "= {b = {c = {}}}},\n"
        "  {1, 2, x = 3}, {[-1] = 1}, {1, 2, nil, 4, nil}, {[2] = 'b', [1] = 'a'}, {[1] = 1, [2^40] = 2} } "
        "do eq(echo(t), t) end\n"
        "local long, map = {}, {}\n"
        "for i = 1, 70000 do long[i] = i end\n"
        "for i = 1, 70000 do map['k' .. i] = i end\n"
        "local back = echo(long) assert(#back == 70000 and back[70000] == 70000)\n"
        "back = echo(map) local n = 0 for k, v in pairs(back) do n = n + 1 assert(k == 'k' .. v) end eq(n, "
        "70000)\n"
        "for n = 14, 18 do local t = {} for i = 1, n do t['k' .. i] = i end eq(echo(t), t) end\n"
        "local reversed = {} for i = 20, 1, -1 do reversed[i] = i end eq(echo(reversed), reversed)\n");
}

static void table_referenced_twice_is_copied_twice(void **state)
{
    (void)state;
    machine_test(ECHO_LUA
                 "local s = {1} local back = echo { s, s } assert(back[1] ~= back[2]) eq(back, {{1}, {1}})");
}

static void metatables_are_not_sent(void **state)
{
    (void)state;
    machine_test(
        ECHO_LUA
        "local back = echo(setmetatable({ 1 }, { __index = { x = 2 } })) eq(back.x, nil) eq(back, { 1 })");
}

static void unsendable_value_is_reported_with_its_path(void **state)
{
    (void)state;
    machine_test(
        "local function refused(v, message)\n"
        "  local err = fails('bad_message', dozor.send, dozor.self(), v)\n"
        "  eq(err.message, message) return err\n"
        "end\n"
        "local e = refused({ list = { 1, 2, { cb = print } } }, 'message.list[3].cb: a function cannot be "
        "sent')\n"
        "eq(e.path, 'message.list[3].cb')\n"
        "local _, where = pcall(function() dozor.send(dozor.self(), print) end)\n"
        "assert(tostring(where):find('^body:%d+: bad_message: message: a function'), tostring(where))\n"
        "refused(coroutine.create(print), 'message: a coroutine cannot be sent')\n"
        "refused({ ['a key'] = io.stdout }, 'message[\"a key\"]: userdata cannot be sent')\n"
        "refused({ [{}] = 1 }, 'message[a table]: a table cannot be used as a key')\n"
        "refused({ x = require('ffi').new('int[2]') }, 'message.x: cdata of this type cannot be sent')\n"
        "local cycle = { a = {} } cycle.a.b = cycle\n"
        "refused(cycle, 'message.a.b: a table that contains itself cannot be sent')\n"
        "refused({ x = dozor.NOREPLY }, 'message.x: userdata cannot be sent')\n"
        "local args = fails('bad_message', dozor.spawn, 'counter', { 1, print })\n"
        "eq(args.message, 'args[2]: a function cannot be sent')\n");
}

static void the_limits_are_64_levels_and_16_mib(void **state)
{
    (void)state;
    machine_test(ECHO_LUA
                 "local function nest(n) local t = {} for _ = 2, n do t = { t } end return t end\n"
                 "echo(nest(64))\n"
                 "local e = fails('bad_message', echo, nest(65))\n"
                 "assert(e.message:find('the value is nested more than 64 levels deep'))\n"
                 "local _, steps = e.path:gsub('%[1%]', '') eq(steps, 64)\n"
                 "local list = { a = {} } local at = list.a\n"
                 "for _ = 3, 64 do at.a = {} at = at.a end\n"
                 "at.last = {} assert(fails('bad_message', echo, list).path:find('%.a%.last$'))\n"
                 "echo(('x'):rep(16 * 1024 * 1024 - 8))\n"
                 "e = fails('bad_message', echo, ('x'):rep(16 * 1024 * 1024))\n"
                 "assert(e.message:find('larger than 16 MiB'), e.message)\n"
                 "e = fails('bad_message', echo, { a = { ('x'):rep(9 * 2^20), ('y'):rep(9 * 2^20) } })\n"
                 "assert(e.path:find('^message.a%[2%]'), e.path)\n");
}

static void pids_and_refs_round_trip_as_strings(void **state)
{
    (void)state;
    machine_test(ECHO_LUA
                 "local me = dozor.self()\n"
                 "assert(type(me) == 'string' and me:find('^<local@127.0.0.1:0/%d+%.%d+%.%d+>$'), me)\n"
                 "assert(echo(me) == me)\n"
                 "local t = echo { [me] = 1, x = me } assert(t[me] == 1 and t.x == me)\n"
                 "local ref = dozor.monitor(me) assert(ref:find('^<ref ')) assert(echo(ref) == ref)\n"
                 "for _, s in ipairs { '<>', '<a>', '<local@x>', '<ref >', '<local@127.0.0.1:0/1.2>', '<' .. "
                 "('x'):rep(300) .. '>' } do\n"
                 "  assert(echo(s) == s)\n"
                 "end\n");
}

static void nested_pids_are_encoded_as_ext_values(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    struct vm *vm = machine_vm(m, 1);
    lua_State *L = vm_main(vm);
    struct buf out;
    buf_init(&out);
    assert_int_equal(luaL_dostring(L, "return { '<b@127.0.0.1:4000/5.6.7>', k = nil }"), 0);
    encode_value(L, -1, "value", 0, &out);
    lua_settop(L, 0);
    assert_int_equal(out.data[0], 0x91);
    assert_int_equal(out.data[1], 0xc7);
    assert_int_equal(out.data[3], EXT_PID);
    assert_int_equal(out.len, 4u + out.data[2]);
    buf_fini(&out);
    machine_delete(m);
}

/* Where anything can be told, what cannot be sent is its text; that may be code of users. */
static void table_modified_during_lossy_encoding_is_safe(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    lua_State *L = vm_main(machine_vm(m, 1));
    struct buf out;
    buf_init(&out);
    for (int n = 3; n < 40; n += 12) {
        lua_pushinteger(L, n);
        lua_setglobal(L, "n");
        assert_int_equal(
            luaL_dostring(L, "local t, box = {}, newproxy(true)\n"
                             "getmetatable(box).__tostring = function()\n"
                             "  for k in pairs(t) do t[k] = nil end collectgarbage() return 'gone' end\n"
                             "for i = 1, n do t['k' .. i] = { box, i } end return t"),
            0);
        encode_value(L, -1, "value", ENCODE_LOSSY, &out);
        assert_int_equal(term_check(out.data, out.len, 0), 0);
        lua_settop(L, 0);
        buf_clear(&out);
    }
    buf_fini(&out);
    machine_delete(m);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(scalars_round_trip),
        cmocka_unit_test(boxed_integers_stay_boxed),
        cmocka_unit_test(table_keys_are_preserved),
        cmocka_unit_test(table_referenced_twice_is_copied_twice),
        cmocka_unit_test(metatables_are_not_sent),
        cmocka_unit_test(unsendable_value_is_reported_with_its_path),
        cmocka_unit_test(the_limits_are_64_levels_and_16_mib),
        cmocka_unit_test(pids_and_refs_round_trip_as_strings),
        cmocka_unit_test(nested_pids_are_encoded_as_ext_values),
        cmocka_unit_test(table_modified_during_lossy_encoding_is_safe),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
