/* test_encode.c - the bytes that the encoder writes. tests/spec/values_spec.lua tests what survives a
 * message. */
#include "../machine.h"
#include "term/term.h"
#include "vm/state/state.h"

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
        cmocka_unit_test(nested_pids_are_encoded_as_ext_values),
        cmocka_unit_test(table_modified_during_lossy_encoding_is_safe),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
