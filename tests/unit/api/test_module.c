/* test_module.c - modules and functions written in C, as Lua code requires and calls them. */
#include "hosted.h"

#include <lauxlib.h>
#include <lua.h>

static int add(void *ctx, dz_reader *args, dz_builder *result)
{
    uint32_t count;
    int64_t sum = 0, n;
    dz_reader_array(args, &count);
    for (uint32_t i = 0; i < count; i++, sum += n)
        if (!dz_reader_int(args, &n)) {
            dz_builder_string(result, "only whole numbers can be added");
            return DZ_ERROR_BAD_ARGUMENT;
        }
    *(int *)ctx += 1;
    dz_builder_int(result, sum);
    return 0;
}

static int half_a_value(void *ctx, dz_reader *args, dz_builder *result)
{
    (void)ctx;
    (void)args;
    dz_builder_array(result, 2);
    return 0;
}

static int tell(void *ctx, dz_reader *args, dz_builder *result)
{
    (void)result;
    seen_value(ctx, args);
    return 0;
}

static int push_version(lua_State *L)
{
    lua_pushliteral(L, "3.1");
    return 1;
}

static int luaopen_device(lua_State *L)
{
    static const luaL_Reg functions[] = {{"version", push_version}, {NULL, NULL}};
    lua_newtable(L);
    luaL_register(L, NULL, functions);
    return 1;
}

static int run(struct hosted *f, const char *code)
{
    assert_int_equal(dz_host_run_code(f->host, "test", code, strlen(code), 0, NULL), 0);
    return dz_host_run(f->host);
}

static void module_functions_are_callable_on_every_worker(void **state)
{
    struct hosted *f = *state;
    struct seen seen = SEEN_INIT;
    int calls = 0;
    assert_int_equal(dz_host_register_function(f->host, "math.add", add, &calls), 0);
    assert_int_equal(dz_host_register_function(f->host, "tell", tell, &seen), 0);
    assert_int_equal(dz_host_register_module(f->host, "device", luaopen_device), 0);
    assert_int_equal(run(f, "local dozor, tell, add = require 'dozor', require 'tell', require 'math.add'\n"
                            "tell(add(1, 2, 3), add(), require('device').version())\n"
                            "local ok, e = pcall(add, 1, 'x') tell(ok, e.code, e.message)\n"
                            "tell(dozor.self() == nil, nil)\n"),
                     0);
    assert_string_equal(seen.all, "{6, 0, \"3.1\"};"
                                  "{false, \"bad_argument\", \"only whole numbers can be added\"};"
                                  "{false, nil};");
    assert_int_equal(calls, 2);
}

static void incomplete_return_value_is_an_error_and_does_not_crash(void **state)
{
    struct hosted *f = *state;
    assert_int_equal(dz_host_register_function(f->host, "half", half_a_value, NULL), 0);
    assert_int_equal(run(f, "local ok, e = pcall(require 'half') require('dozor').shutdown(not ok and e.code "
                            "== 'bad_format' and 7 or 8)"),
                     7);
}

static void conflicting_and_invalid_registrations_are_rejected(void **state)
{
    struct hosted *f = *state;
    int calls;
    char name[300];
    memset(name, 'n', sizeof name);
    name[299] = 0;
    assert_int_equal(dz_host_register_function(f->host, "f", add, &calls), 0);
    assert_int_equal(dz_host_register_function(f->host, "f", add, &calls), 0);
    assert_int_equal(dz_host_register_function(f->host, "f", add, NULL), ERR_EXIST);
    assert_int_equal(dz_host_register_module(f->host, "f", luaopen_device), ERR_EXIST);
    assert_int_equal(dz_host_register_function(NULL, "g", add, NULL), ERR_ARGUMENT);
    assert_int_equal(dz_host_register_function(f->host, "g", NULL, NULL), ERR_ARGUMENT);
    assert_int_equal(dz_host_register_function(f->host, name, add, NULL), ERR_ARGUMENT);
    assert_int_equal(dz_host_register_module(NULL, "g", luaopen_device), ERR_ARGUMENT);
    assert_int_equal(dz_host_register_module(f->host, "", luaopen_device), ERR_ARGUMENT);
    assert_int_equal(dz_host_register_module(f->host, "g", NULL), ERR_ARGUMENT);
}

static void names_of_built_in_modules_are_refused(void **state)
{
    struct hosted *f = *state;
    static const char *const taken[] = {"bit",           "string",    "ffi",   "_G",         "jit.util",
                                        "string.buffer", "table.new", "dozor", "dozor.test", "dozor.core"};
    for (size_t i = 0; i < sizeof taken / sizeof taken[0]; i++) {
        assert_int_equal(dz_host_register_function(f->host, taken[i], add, NULL), ERR_EXIST);
        assert_int_equal(dz_host_register_module(f->host, taken[i], luaopen_device), ERR_EXIST);
    }
    assert_int_equal(dz_host_register_function(f->host, "dozorctl", add, NULL), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        HOSTED_NEW(module_functions_are_callable_on_every_worker),
        HOSTED_NEW(incomplete_return_value_is_an_error_and_does_not_crash),
        HOSTED_NEW(conflicting_and_invalid_registrations_are_rejected),
        HOSTED_NEW(names_of_built_in_modules_are_refused),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
