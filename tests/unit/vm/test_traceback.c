/* test_traceback.c - tracebacks show the user's functions and none of dozor's. */
#include "machine.h"
#include "vm/state.h"

static void dozor_functions_appear_as_built_ins(void **state)
{
    (void)state;
    machine_test("package.preload.inner = function()\n"
                 "  local text\n"
                 "  local function deepest() text = debug.traceback('why') end\n"
                 "  deepest()\n"
                 "  return text\n"
                 "end\n"
                 "local text = require 'inner'\n"
                 "local expected = ('why\\nstack traceback:\\n\\tbody:3: in function \\'deepest\\''\n"
                 "  .. '\\n\\tbody:4: in function <body:1>\\n\\t[C]: in function \\'require\\'\\n\\tbody:7: "
                 "in main chunk\\n')\n"
                 "eq(text:sub(1, #expected), expected)\n");
}

static void deep_traceback_keeps_both_ends(void **state)
{
    (void)state;
    machine_test(
        "local function down(n) if n == 0 then return debug.traceback() end return (down(n - 1)) end\n"
        "local text = (down(200))\n"
        "local _, lines = text:gsub('\\n', '')\n"
        "assert(lines < 25 and lines > 15, text) assert(text:find('\\n\\t...\\n', 1, true), text)\n"
        "assert(text:find('body:2: in main chunk\\n'), text)\n");
}

static void a_crash_names_the_line_that_failed(void **state)
{
    (void)state;
    machine_test("local b = { init = function() return 0 end, handle_call = function(m)\n"
                 "  return m.x.y end }\n"
                 "local _, e = pcall(dozor.call, dozor.spawn(b), {})\n"
                 "eq(e.reason.traceback, 'stack traceback:\\n\\tbody:2: in function <body:1>')\n");
}

static void debug_traceback_keeps_its_other_uses(void **state)
{
    (void)state;
    machine_test(
        "local t = {} eq(debug.traceback(t), t)\n"
        "local co = coroutine.create(function() dozor.now() coroutine.yield() end) coroutine.resume(co)\n"
        "local text = debug.traceback(co, 'in it')\n"
        "assert(text:find('^in it\\nstack traceback:\\n') and text:find('body:2: in function <body:2>'), "
        "text)\n"
        "eq(debug.traceback('x', 100), 'x\\nstack traceback:')\n");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(dozor_functions_appear_as_built_ins),
        cmocka_unit_test(deep_traceback_keeps_both_ends),
        cmocka_unit_test(a_crash_names_the_line_that_failed),
        cmocka_unit_test(debug_traceback_keeps_its_other_uses),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
