/* test_decode.c - bytes into Lua values: every head, arguments, and bytes that are none. */
#include "../machine.h"
#include "vm/state/state.h"

struct input {
    const uint8_t *data;
    size_t len;
    unsigned flags;
    bool args;
    uint64_t broadcast_id;
};

static int protected_decode(lua_State *L)
{
    const struct input *in = lua_touserdata(L, 1);
    lua_settop(L, 0);
    if (in->args)
        return decode_args(L, in->data, in->len, in->flags);
    decode_value(L, in->data, in->len, in->flags);
    return 1;
}

/* The global V is the value, or N values, or the error's code. */
static int decode(struct machine *m, const char *bytes, size_t len, unsigned flags, bool args)
{
    lua_State *L = vm_main(machine_vm(m, 1));
    struct input in = {(const uint8_t *)bytes, len, flags, args, 0};
    lua_settop(L, 0);
    lua_pushcfunction(L, protected_decode);
    lua_pushlightuserdata(L, &in);
    int failed = lua_pcall(L, 1, LUA_MULTRET, 0);
    lua_pushinteger(L, lua_gettop(L));
    lua_setglobal(L, "N");
    if (lua_gettop(L) == 0)
        lua_pushnil(L);
    lua_settop(L, 1);
    lua_setglobal(L, "V");
    return failed;
}

static void decodes_to(struct machine *m, const char *bytes, size_t len, const char *expected)
{
    char body[256];
    assert_int_equal(decode(m, bytes, len, 0, false), 0);
    snprintf(body, sizeof body, "eq(V, %s)", expected);
    machine_run(m, body);
}
#define DECODES(m, bytes, expected) decodes_to(m, bytes, sizeof(bytes) - 1, expected)

static void is_malformed(struct machine *m, const char *bytes, size_t len)
{
    assert_int_not_equal(decode(m, bytes, len, 0, false), 0);
    machine_run(m, "eq(V.code, 'bad_format') eq(V.message, 'malformed message')");
}
#define MALFORMED(m, bytes) is_malformed(m, bytes, sizeof(bytes) - 1)

static void every_header_type_is_decoded(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    DECODES(m, "", "nil");
    DECODES(m, "\xc0", "nil");
    DECODES(m, "\xc2", "false");
    DECODES(m, "\xc3", "true");
    DECODES(m, "\x7f", "127");
    DECODES(m, "\xe0", "-32");
    DECODES(m, "\xcc\xff", "255");
    DECODES(m, "\xcd\xff\xff", "65535");
    DECODES(m, "\xce\xff\xff\xff\xff", "4294967295");
    DECODES(m, "\xcf\x00\x00\x00\x01\x00\x00\x00\x00", "4294967296");
    DECODES(m, "\xcf\x80\x00\x00\x00\x00\x00\x00\x00", "2^63");
    DECODES(m, "\xd0\x80", "-128");
    DECODES(m, "\xd1\x80\x00", "-32768");
    DECODES(m, "\xd2\x80\x00\x00\x00", "-2147483648");
    DECODES(m, "\xd3\xff\xff\xff\xff\xff\xff\xff\xfe", "-2");
    DECODES(m, "\xcb\x3f\xf8\x00\x00\x00\x00\x00\x00", "1.5");
    DECODES(m,
            "\xa3"
            "abc",
            "'abc'");
    DECODES(m,
            "\xd9\x03"
            "abc",
            "'abc'");
    DECODES(m,
            "\xda\x00\x03"
            "abc",
            "'abc'");
    DECODES(m,
            "\xdb\x00\x00\x00\x03"
            "abc",
            "'abc'");
    DECODES(m, "\x92\x01\x90", "{ 1, {} }");
    DECODES(m, "\xdc\x00\x02\x01\x02", "{ 1, 2 }");
    DECODES(m,
            "\x82\x01\xc3\xa1"
            "a\x81\xc2\x05",
            "{ true, a = { [false] = 5 } }");
    DECODES(m,
            "\xde\x00\x01\xa1"
            "a\x01",
            "{ a = 1 }");
    machine_delete(m);
}

static void malformed_bytes_are_rejected(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    MALFORMED(m, "\xc1");
    MALFORMED(m, "\xcd\x01");
    MALFORMED(m, "\xcc");
    MALFORMED(m, "\xa3"
                 "ab");
    MALFORMED(m, "\xdb\xff\xff\xff\xff"
                 "ab");
    MALFORMED(m, "\xdd\xff\xff\xff\xff");
    MALFORMED(m, "\xdf\xff\xff\xff\xff\x01");
    MALFORMED(m, "\x92\x01");
    MALFORMED(m, "\x81\xa1"
                 "a");
    MALFORMED(m, "\x81\xc0\x01");
    MALFORMED(m, "\x81\xcb\x7f\xf8\x00\x00\x00\x00\x00\x00\x01");
    char deep[200];
    memset(deep, 0x91, sizeof deep);
    is_malformed(m, deep, sizeof deep);
    machine_delete(m);
}

static void functions_decode_where_allowed_and_are_nil_elsewhere(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    lua_State *L = vm_main(machine_vm(m, 1));
    char term[3 + VM_FUNCTION_BYTES] = {(char)0xc7, VM_FUNCTION_BYTES, EXT_FUNCTION};
    lua_getglobal(L, "print");
    vm_function_ref(L, -1, (uint8_t *)term + 3);
    lua_pop(L, 1);
    assert_int_equal(decode(m, term, sizeof term, ENCODE_FUNCTIONS, false), 0);
    machine_run(m, "eq(V, print)");
    assert_int_equal(decode(m, term, sizeof term, 0, false), 0);
    machine_run(m, "eq(V, nil)");
    term[3 + 7] ^= 1; /* another state's */
    assert_int_equal(decode(m, term, sizeof term, ENCODE_FUNCTIONS, false), 0);
    machine_run(m, "eq(V, nil)");
    machine_delete(m);
}

static void arguments_are_pushed_one_by_one(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    assert_int_equal(decode(m, "", 0, 0, true), 0);
    machine_run(m, "eq(N, 0)");
    assert_int_equal(decode(m, "\x93\x05\xc0\xc0", 4, 0, true), 0);
    machine_run(m, "eq(N, 3) eq(V, 5)");
    assert_int_not_equal(decode(m, "\x05", 1, 0, true), 0);
    machine_run(m, "eq(V.code, 'bad_format')");
    assert_int_not_equal(decode(m, "\xdd\x00\x10\x00\x00\x01", 6, 0, true), 0);
    machine_run(m, "eq(V.code, 'bad_format')");
    static char many[3 + 9000] = "\xdc\x23\x28";
    assert_int_not_equal(decode(m, many, sizeof many, 0, true), 0);
    machine_run(m, "eq(V.code, 'too_large') eq(V.message, 'too many arguments: 9000')");
    machine_delete(m);
}

static void fast_path_decodes_only_values_that_need_no_allocation(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    struct vm *vm = machine_vm(m, 1);
    lua_State *L = vm_main(vm);
    assert_true(decode_fixed(L, vm, (const uint8_t *)"\xc0", 1));
    assert_true(decode_fixed(L, vm, (const uint8_t *)"\xc3", 1));
    assert_true(decode_fixed(L, vm, (const uint8_t *)"\x05", 1));
    assert_true(decode_fixed(L, vm, (const uint8_t *)"\xcb\x3f\xf8\x00\x00\x00\x00\x00\x00", 9));
    assert_int_equal(lua_gettop(L), 4);
    assert_true(lua_isnil(L, 1) && lua_toboolean(L, 2) && lua_tonumber(L, 3) == 5 &&
                lua_tonumber(L, 4) == 1.5);
    assert_false(decode_fixed(L, vm, (const uint8_t *)"\xa1x", 2));
    assert_false(decode_fixed(L, vm, (const uint8_t *)"\x90", 1));
    assert_false(decode_fixed(L, vm, (const uint8_t *)"\xc1", 1));
    assert_false(decode_fixed(L, vm, (const uint8_t *)"", 0));
    assert_int_equal(lua_gettop(L), 4);
    lua_settop(L, 0);
    machine_delete(m);
}

static const char pushed_in_place[] =
    "\x00\x7f\xe0\xff\xcd\x01\x00\xcd\xff\xff\xce\x00\x01\x00\x00\xce\xff\xff\xff\xff\xc2\xc3";

/* The bytes of each value above, one by one. */
static size_t length_of(const char *data)
{
    return *data == '\xcd' ? 3 : *data == '\xce' ? 5 : 1;
}

static void fast_path_pushes_the_same_values_as_the_lua_api(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    struct vm *vm = machine_vm(m, 1);
    lua_State *L = vm_main(vm);
    for (const char *at = pushed_in_place; at < pushed_in_place + sizeof pushed_in_place - 1;
         at += length_of(at)) {
        decode_message(L, vm, (const uint8_t *)at, length_of(at));
        decode_value(L, (const uint8_t *)at, length_of(at), 0);
        assert_int_equal(lua_gettop(L), 2);
        assert_int_equal(lua_type(L, 1), lua_type(L, 2));
        assert_true(lua_rawequal(L, 1, 2));
        lua_settop(L, 0);
    }
    machine_delete(m);
}

static void frequent_string_is_cached_for_the_fast_path(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    struct vm *vm = machine_vm(m, 1);
    lua_State *L = vm_main(vm);
    assert_false(decode_fixed(L, vm, (const uint8_t *)"\xa5often", 6));
    for (uint32_t i = 0; i < MISSES_PER_INSERT; i++)
        decode_message(L, vm, (const uint8_t *)"\xa5often", 6);
    lua_settop(L, 0);
    assert_true(decode_fixed(L, vm, (const uint8_t *)"\xa5often", 6));
    assert_string_equal(lua_tostring(L, 1), "often");
    assert_false(decode_fixed(L, vm, (const uint8_t *)"\xa5oftem", 6));
    assert_false(decode_fixed(L, vm, (const uint8_t *)"\xa4ofte", 5));
    assert_false(decode_fixed(L, vm, (const uint8_t *)"\xa6often", 6)); /* truncated */
    lua_settop(L, 0);
    machine_delete(m);
}

/* Decodes the string `times` times. Returns true if it can then be decoded without an allocation. */
static bool is_known(struct vm *vm, const char *text, size_t len, uint32_t times)
{
    lua_State *L = vm_main(vm);
    uint8_t bytes[1 + CACHED_STRING_MAX] = {(uint8_t)(0xa0 | len)};
    memcpy(bytes + 1, text, len);
    for (uint32_t i = 0; i < times; i++)
        decode_message(L, vm, bytes, len + 1);
    bool known = decode_fixed(L, vm, bytes, len + 1);
    if (known) {
        lua_pushlstring(L, text, len);
        assert_true(lua_rawequal(L, -1, -2));
        assert_ptr_equal(lua_topointer(L, -1), lua_topointer(L, -2));
    }
    lua_settop(L, 0);
    return known;
}

static void string_cache_compares_all_bytes(void **state)
{
    (void)state;
    static const char text[] = "abcdefghijklmnopqrstuvwxyz01234";
    struct machine *m = machine_new();
    struct vm *vm = machine_vm(m, 1);
    for (size_t len = 0; len <= CACHED_STRING_MAX; len++) {
        char other[sizeof text];
        assert_true(is_known(vm, text, len, MISSES_PER_INSERT));
        for (size_t at = 0; at < len; at++) {
            memcpy(other, text, sizeof text);
            other[at] ^= 1;
            assert_false(is_known(vm, other, len, 0));
        }
    }
    machine_delete(m);
}

/* A cached string survives garbage collections until another string takes its place in the cache. */
static void cached_string_is_pinned_until_evicted(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    struct vm *vm = machine_vm(m, 1);
    char text[16];
    uint32_t known = 0, count = 4 * STRING_CACHE_SIZE;
    for (uint32_t i = 0; i < count; i++) {
        size_t len = (size_t)snprintf(text, sizeof text, "text %u", i);
        assert_true(is_known(vm, text, len, MISSES_PER_INSERT));
        lua_gc(vm_main(vm), LUA_GCSTEP, 10);
    }
    lua_gc(vm_main(vm), LUA_GCCOLLECT, 0);
    lua_gc(vm_main(vm), LUA_GCCOLLECT, 0);
    for (uint32_t i = 0; i < count; i++)
        known += is_known(vm, text, (size_t)snprintf(text, sizeof text, "text %u", i), 0);
    assert_true(known > STRING_CACHE_SIZE / 2 && known <= STRING_CACHE_SIZE);
    machine_delete(m);
}

static int protected_broadcast(lua_State *L)
{
    const struct input *in = lua_touserdata(L, 1);
    decode_broadcast(L, vm_state(L), in->data, in->len, in->broadcast_id);
    return 1;
}

/* Decodes a list of two strings of 1,024 times `letter`, without its last `missing` bytes, into the global V.
 * A test passes different letters with one id to see which strings are reused. */
static int decode_letters(struct machine *m, uint64_t id, char letter, size_t missing)
{
    enum { HEAD = 3, STRING = HEAD + 1024 };
    uint8_t bytes[1 + 2 * STRING];
    memset(bytes, letter, sizeof bytes);
    bytes[0] = 0x92;
    memcpy(bytes + 1, "\xda\x04\x00", HEAD);
    memcpy(bytes + 1 + STRING, "\xda\x04\x00", HEAD);

    lua_State *L = vm_main(machine_vm(m, 1));
    struct input in = {.data = bytes, .len = sizeof bytes - missing, .broadcast_id = id};
    lua_pushcfunction(L, protected_broadcast);
    lua_pushlightuserdata(L, &in);
    int failed = lua_pcall(L, 1, 1, 0);
    lua_setglobal(L, "V");
    return failed;
}

static void long_strings_of_a_broadcast_are_reused_until_a_collection(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    machine_run(m, "collectgarbage() collectgarbage 'stop'");

    assert_int_equal(decode_letters(m, 1, 'a', 0), 0);
    assert_int_equal(decode_letters(m, 2, 'b', 0), 0);
    assert_int_equal(decode_letters(m, 1, 'c', 0), 0);
    machine_run(m, "eq(V, { ('a'):rep(1024), ('a'):rep(1024) }) collectgarbage()");

    assert_int_equal(decode_letters(m, 1, 'd', 0), 0);
    machine_run(m, "eq(V, { ('d'):rep(1024), ('d'):rep(1024) })");
    machine_delete(m);
}

static void broadcast_that_raised_halfway_is_completed_by_the_next_member(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    machine_run(m, "collectgarbage() collectgarbage 'stop'");

    assert_int_not_equal(decode_letters(m, 1, 'a', 1), 0);
    assert_int_equal(decode_letters(m, 1, 'b', 0), 0);
    machine_run(m, "eq(V, { ('a'):rep(1024), ('b'):rep(1024) })");
    machine_delete(m);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_header_type_is_decoded),
        cmocka_unit_test(malformed_bytes_are_rejected),
        cmocka_unit_test(functions_decode_where_allowed_and_are_nil_elsewhere),
        cmocka_unit_test(arguments_are_pushed_one_by_one),
        cmocka_unit_test(fast_path_decodes_only_values_that_need_no_allocation),
        cmocka_unit_test(fast_path_pushes_the_same_values_as_the_lua_api),
        cmocka_unit_test(frequent_string_is_cached_for_the_fast_path),
        cmocka_unit_test(string_cache_compares_all_bytes),
        cmocka_unit_test(cached_string_is_pinned_until_evicted),
        cmocka_unit_test(long_strings_of_a_broadcast_are_reused_until_a_collection),
        cmocka_unit_test(broadcast_that_raised_halfway_is_completed_by_the_next_member),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
