/* test_eval.c - a Lua file run by itself: what it gave, as a term, or why it gave nothing. */
#include <unistd.h>
#include "machine.h"
#include "term/term.h"
#include "vm/eval.h"

struct result {
    int err;
    enum eval_kind kind;
    char value[512];
    char message[4096];
};

/* Evaluates the text as a file of its own. */
static struct result eval(const char *text)
{
    struct result r = {.kind = EVAL_SPEC};
    struct buf out, message;
    char path[] = "/tmp/dozor-eval-XXXXXX";
    int fd = mkstemp(path);
    assert_true(fd >= 0);
    assert_int_equal(write(fd, text, strlen(text)), strlen(text));
    close(fd);
    buf_init(&out);
    buf_init(&message);
    r.err = eval_file(path, NULL, &r.kind, &out, &message);
    if (!r.err) {
        assert_int_equal(term_check(out.data, out.len, TERM_ALLOW_FUNCTIONS), 0);
        assert_int_equal(message.len, 0);
        term_print(out.data, out.len, r.value, sizeof r.value);
    }
    snprintf(r.message, sizeof r.message, "%.*s", (int)message.len, message.data ? (char *)message.data : "");
    buf_fini(&out);
    buf_fini(&message);
    unlink(path);
    return r;
}

/* The value is placed in a cluster config, which is encoded as it is. */
static void gives(const char *code, const char *value)
{
    char text[256], expected[256];
    snprintf(text, sizeof text, "return { nodes = %s }", code);
    snprintf(expected, sizeof expected, "{nodes = %s}", value);
    struct result r = eval(text);
    assert_string_equal(r.message, "");
    assert_int_equal(r.err, 0);
    assert_int_equal(r.kind, EVAL_CONFIG);
    assert_string_equal(r.value, expected);
}

static void refuses(const char *text, int err, const char *message)
{
    struct result r = eval(text);
    assert_int_equal(r.err, err);
    if (!strstr(r.message, message))
        fail_msg("%s", r.message);
}

static void plain_values_become_terms(void **state)
{
    (void)state;
    gives("5", "5");
    gives("'text'", "\"text\"");
    gives("{ 1, 2.5, true }", "{1, 2.5, true}");
    gives("{ a = { b = { 1 } } }", "{a = {b = {1}}}");
    gives("{ [3] = 'x' }", "{[3] = \"x\"}");
    gives("{}", "{}");
}

static void behavior_is_recognized_by_its_callbacks_and_its_problems_are_listed(void **state)
{
    (void)state;
    struct result r = eval("return { init = function() end, version = 1, [1] = 'ignored' }");
    assert_int_equal(r.kind, EVAL_BEHAVIOR);
    assert_string_equal(r.value, "{}");
    r = eval("return { handle_cast = 5 }");
    assert_int_equal(r.kind, EVAL_BEHAVIOR);
    assert_non_null(strstr(r.value, "handle_cast must be a function, got a number"));
    assert_non_null(strstr(r.value, "init must be a function, got no value"));
    assert_int_equal(eval("return { terminate = 1, children = {} }").kind, EVAL_SPEC);
    r = eval("return function() end");
    assert_int_equal(r.kind, EVAL_FUNCTION);
    assert_string_equal(r.value, "nil");
}

static void source_may_be_an_expression_or_a_chunk_that_returns_data(void **state)
{
    static const struct {
        const char *code, *value;
        int err;
    } all[] = {
        {"{ a = 1 + 1 }", "{a = 2}", 0},
        {"local n = 3 return { n, init = n }", "{[1] = 3, init = 3}", 0},
        {"", "nil", 0},
        {"{ a = }", "lua:1: unexpected symbol", ERR_SCRIPT},
        {"error('no', 0)", "no", ERR_SCRIPT},
        {"{ f = print }", "value.f: a function cannot be sent", ERR_MESSAGE},
        {"print", "value: a function cannot be sent", ERR_MESSAGE},
    };
    (void)state;
    for (size_t i = 0; i < sizeof all / sizeof all[0]; i++) {
        struct buf out, message;
        char text[256];
        buf_init(&out);
        buf_init(&message);
        assert_int_equal(eval_text(all[i].code, strlen(all[i].code), &out, &message), all[i].err);
        if (all[i].err)
            snprintf(text, sizeof text, "%.*s", (int)message.len, (const char *)message.data);
        else
            term_print(out.data, out.len, text, sizeof text);
        if (!strstr(text, all[i].value))
            fail_msg("%s gave %s", all[i].code, text);
        buf_fini(&out);
        buf_fini(&message);
    }
}

static void functions_are_references_in_specs_and_refused_in_configs(void **state)
{
    (void)state;
    struct result r = eval("return { children = { { start = print, behavior = { init = print } } } }");
    assert_int_equal(r.err, 0);
    assert_non_null(strstr(r.value, "start = "));
    refuses("return { nodes = { { start = print } } }", ERR_SCRIPT,
            "nodes[1].start: a function cannot be sent to the nodes");
}

static void unencodable_value_is_reported_with_its_path(void **state)
{
    (void)state;
    refuses("return { nodes = { b = { 1, io.stdout } } }", ERR_MESSAGE,
            "value.nodes.b[2]: userdata cannot be sent");
    refuses("return { nodes = coroutine.create(print) }", ERR_MESSAGE,
            "value.nodes: a coroutine cannot be sent");
    refuses("return { nodes = { [{}] = 1 } }", ERR_MESSAGE,
            "value.nodes[a table]: a table cannot be used as a key");
    refuses("local t = {} t.nodes = t return t", ERR_MESSAGE, "value.nodes: a table that contains itself");
}

static void failing_script_reports_the_location(void **state)
{
    (void)state;
    refuses("return {", ERR_SCRIPT, ":1: ");
    refuses("\n\nerror('deliberate') return 1", ERR_SCRIPT, ":3: deliberate");
    refuses("error('traced') return 1", ERR_SCRIPT, "stack traceback");
    refuses("error({ message = 'in a table' }) return 1", ERR_SCRIPT, "in a table");
    refuses("error(setmetatable({}, { __tostring = function() return 'told' end })) return 1", ERR_SCRIPT,
            "told");
    refuses("error({}) return 1", ERR_SCRIPT, "{}");
    refuses("error({ a = 1 }) return 1", ERR_SCRIPT, "{ a = 1 }");
}

static void missing_file_is_an_error(void **state)
{
    (void)state;
    enum eval_kind kind;
    struct buf out, message;
    buf_init(&out);
    buf_init(&message);
    assert_int_equal(eval_file("/nowhere/x.lua", NULL, &kind, &out, &message), ERR_IO);
    assert_int_equal(out.len, 0);
    assert_memory_equal(message.data, "/nowhere/x.lua: cannot read the file", message.len);
    buf_fini(&out);
    buf_fini(&message);
}

static void file_can_call_only_host_independent_dozor_functions(void **state)
{
    (void)state;
    struct result r = eval("local d = require 'dozor' local f = d.log.info f 'told to nobody'\n"
                           "return { init = function() f() end, limit = d.json.decode('[5]')[1] }");
    assert_string_equal(r.message, "");
    assert_int_equal(r.kind, EVAL_BEHAVIOR);
    refuses("require('dozor').supervisor.start {} return {}", ERR_SCRIPT,
            ":1: dozor.supervisor.start needs a running host");
    assert_int_equal(eval("local d = require 'dozor' return { nodes = { d.node() } }").kind, EVAL_CONFIG);
}

static void a_script_is_compiled_and_not_run(void **state)
{
    (void)state;
    assert_int_equal(eval("#!/usr/bin/env dozor\nerror 'ran'").kind, EVAL_SCRIPT);
    assert_int_equal(eval("").kind, EVAL_SCRIPT);
}

static void cycle_between_specs_is_reported(void **state)
{
    (void)state;
    refuses("local d = require 'dozor' local spec = { children = { { id = 'a', supervisor = 's' } } }\n"
            "d.behaviors.register('s', spec) return spec",
            ERR_SCRIPT, "these specs start each other in a cycle");
}

static void a_value_too_large_for_a_term_is_refused(void **state)
{
    (void)state;
    refuses("return { nodes = ('x'):rep(17 * 2^20) }", ERR_MESSAGE,
            "value.nodes: the value is larger than 16 MiB");
}

static void modules_beside_the_file_are_found(void **state)
{
    (void)state;
    char dir[] = "/tmp/dozor-eval-dir-XXXXXX", path[64], module[64];
    struct buf out, message;
    enum eval_kind kind;
    assert_non_null(mkdtemp(dir));
    snprintf(path, sizeof path, "%s/main.lua", dir);
    snprintf(module, sizeof module, "%s/beside.lua", dir);
    FILE *f = fopen(path, "w");
    fputs("return { nodes = require('beside').n }", f);
    fclose(f);
    f = fopen(module, "w");
    fputs("return { n = 7 }", f);
    fclose(f);
    buf_init(&out);
    buf_init(&message);
    assert_int_equal(eval_file(path, NULL, &kind, &out, &message), 0);
    assert_int_equal(out.data[out.len - 1], 7);
    buf_fini(&out);
    buf_fini(&message);
    unlink(path);
    unlink(module);
    rmdir(dir);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(plain_values_become_terms),
        cmocka_unit_test(behavior_is_recognized_by_its_callbacks_and_its_problems_are_listed),
        cmocka_unit_test(source_may_be_an_expression_or_a_chunk_that_returns_data),
        cmocka_unit_test(functions_are_references_in_specs_and_refused_in_configs),
        cmocka_unit_test(unencodable_value_is_reported_with_its_path),
        cmocka_unit_test(failing_script_reports_the_location),
        cmocka_unit_test(missing_file_is_an_error),
        cmocka_unit_test(file_can_call_only_host_independent_dozor_functions),
        cmocka_unit_test(a_script_is_compiled_and_not_run),
        cmocka_unit_test(cycle_between_specs_is_reported),
        cmocka_unit_test(a_value_too_large_for_a_term_is_refused),
        cmocka_unit_test(modules_beside_the_file_are_found),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
