/* test_check.c - `dozor check`: valid files, and the message for each kind of mistake. */
#include "command.h"

static int setup(void **state)
{
    *state = command_new(&cli_check);
    return 0;
}

static void good(struct command *c, const char *text, const char *what)
{
    files_write(&c->files, "file.lua", text);
    expect_run(c, "~/file.lua", 0);
    expect_text(c->captured.out, what);
    assert_string_equal(c->captured.err, "");
}

static void bad(struct command *c, const char *text, const char *why)
{
    files_write(&c->files, "file.lua", text);
    expect_run(c, "~/file.lua", EXIT_FAILED);
    expect_text(c->captured.err, why);
    expect_text(c->captured.err, "file.lua");
    assert_string_equal(c->captured.out, "");
}

static void each_kind_of_file_is_recognized(void **state)
{
    struct command *c = *state;
    good(c, "return { init = function() end, handle_call = function() end, version = 2, jit = false }",
         "ok (behaviour)");
    good(c, "return { children = { { id = 'a', behavior = 'cache' } } }", "ok (supervisor spec)");
    good(c, "return { strategy = 'simple_one_for_one', child_template = { behavior = 'cache' } }",
         "ok (supervisor spec)");
    files_write(&c->files, "m.lua", "");
    good(c, "return { nodes = { { id = 'a@127.0.0.1:1001', script = 'm.lua' } } }", "ok (cluster config)");
    good(c, "return function(n) return { children = {} } end", "function; not called");
}

static void operation_with_the_name_of_a_callback_gets_a_warning(void **state)
{
    struct command *c = *state;
    files_write(&c->files, "plan.lua",
                "return require('dozor').entity { upgrade = print, terminate = print }");
    expect_run(c, "~/plan.lua", 0);
    expect_text(c->captured.err, "plan.lua: warning: the method 'upgrade' is an operation");
    expect_text(c->captured.err, "plan.lua: warning: the method 'terminate' is an operation");
    good(c, "return require('dozor').entity({ upgrade = print }, { upgrade = print, version = 2 })",
         "ok (behaviour)");
}

static void field_without_its_unit_gets_a_hint(void **state)
{
    struct command *c = *state;
    bad(c, "return { children = { { id = 'a', behavior = 'b', start_timeout = 1 } } }", "start_timeout_ms");
}

static void script_is_compiled_but_not_run(void **state)
{
    struct command *c = *state;
    good(c, "#!/usr/bin/env -S dozor run\nprint 'ran' require('dozor').spawn('x') error 'ran' -- the end",
         "script; compiled but not run");
    good(c, "", "script; compiled but not run");
    bad(c, "print 'x' )", "unexpected symbol near ')'");
}

static void callback_names_and_types_are_checked(void **state)
{
    struct command *c = *state;
    bad(c, "return { init = 5 }", "init must be a function, got a number");
    bad(c, "return { init = function() end, version = 'one' }", "version must be a number, got a string");
    bad(c, "return { init = function() end, jit = 1 }", "jit must be a boolean, got a number");
    bad(c, "return { handle_call = function() end }", "init must be a function, got no value");
    bad(c, "return { init = function() end, handle_cal = function() end }", "did you mean 'handle_call'?");
    bad(c, "return { init = function() end, handle_everything = function() end }",
        "unknown callback 'handle_everything'; the handlers are handle_call, handle_cast and handle_info");
    bad(c, "return { init = function() end, terminat = function() end }", "did you mean 'terminate'?");
    bad(c, "return { init = function() end, durabel = true }", "did you mean 'durable'?");
}

static void behavior_may_have_extra_functions_and_values(void **state)
{
    struct command *c = *state;
    good(c,
         "return { init = function() end, terminate = function() end, terminates = function() end, limit = 5 "
         "}",
         "ok");
}

static void spec_error_names_the_invalid_field(void **state)
{
    struct command *c = *state;
    bad(c, "return { children = { { id = 'a', behavior = 'b', restrat = 'permanent' } } }", "invalid_spec: ");
    expect_text(c->captured.err, "restrat");
    bad(c, "return { children = { { id = 'a' } } }", "a");
    bad(c, "return { strategy = 'one_for_none', children = {} }", "one_for_none");
    bad(c, "return { children = { { id = 'a', behavior = 'b' }, { id = 'a', behavior = 'b' } } }",
        "duplicate_child");
}

static void functions_are_accepted_where_a_spec_allows_them(void **state)
{
    struct command *c = *state;
    good(c,
         "return { node_selector = function() end, children = { { id = 'a', start = function() end },"
         " { id = 'b', behavior = { init = function() end } } } }",
         "ok (supervisor spec)");
}

static void a_config_is_checked_with_its_supervisors(void **state)
{
    struct command *c = *state;
    bad(c, "return { nodes = { { id = 'a@127.0.0.1:1', skript = 'x' } } }", "did you mean 'script'?");
    bad(c,
        "return { nodes = { { id = 'a@127.0.0.1:1' } }, supervisors = { { children = {} }, { childern = {} } "
        "} }",
        "supervisors[2]: ");
}

static void config_errors_that_up_would_reject_are_reported(void **state)
{
    struct command *c = *state;
    bad(c, "return { nodes = { { id = 'a@127.0.0.1:1' }, { id = 'b@127.0.0.1:2', script = 'none.lua' } } }",
        "/none.lua: No such file or directory");
    expect_text(c->captured.err, "nodes[2].script: ");
    bad(c, "return { nodes = { { id = 'a@127.0.0.1:1', script = '/nowhere/none.lua' } } }",
        ": /nowhere/none.lua: No such");
    bad(c, "return { nodes = { { id = 'a@127.0.0.1:1' } }, behaviors = { '.', 'none' } }",
        "/none: No such file or directory");
    expect_text(c->captured.err, "behaviors[2]: ");
    bad(c, "return { nodes = { { id = 'a@127.0.0.1:1', behaviors = { '/dev/null' } } } }",
        "nodes[1].behaviors[1]: /dev/null is not");
    bad(c, "return { nodes = { { id = 'a@127.0.0.1:1' }, { id = 'b@127.0.0.1:1' } } }",
        "is already used by nodes[1]");
    bad(c, "return { cluster = { attributes = { f = print } }, nodes = { { id = 'a@127.0.0.1:1' } } }",
        "cluster.attributes.f: a function cannot be sent");
    bad(c, "return { nodes = { { id = 'a@127.0.0.1:1', attributes = { { f = print } } } } }",
        "a function cannot be sent");
    bad(c,
        "return { nodes = { { id = 'a@127.0.0.1:1' } },"
        " supervisors = { { children = { { id = 'x', start = print } } } } }",
        "start: a function cannot be sent");
    bad(c, "require('dozor').spawn 'x' return { nodes = { { id = 'a@127.0.0.1:1' } } }",
        "dozor.spawn needs a running host");
}

static void any_other_value_is_a_module(void **state)
{
    struct command *c = *state;
    good(c, "return 5", "ok (module");
    good(c, "assert(... == 'file') return { x = 1, out = io.stdout }", "ok (module");
    good(c, "local M = {} M.__index = M function M.nodes() end function M.children() end return M",
         "ok (module");
    good(c, "legacy = {} return legacy", "ok (module");
    good(c, "return setmetatable({}, { __index = error })", "ok (module");
}

static void verdict_on_a_module_points_out_a_similar_field(void **state)
{
    struct command *c = *state;
    good(c, "return { childern = {} }", "did you mean 'children'?");
    good(c, "return { handel_call = print }", "did you mean 'handle_call'?");
}

static void spec_that_cannot_be_encoded_is_rejected(void **state)
{
    struct command *c = *state;
    bad(c, "return { children = coroutine.create(function() end) }", "a coroutine cannot be sent");
    bad(c, "local t = {} t.children = { t } return t", "contains itself");
}

static void error_in_the_file_is_reported_with_its_line(void **state)
{
    struct command *c = *state;
    bad(c, "return {", "file.lua:1:");
    bad(c, "local function f() error('boom') end\nreturn f()", "file.lua:1: boom");
    expect_text(c->captured.err, "stack traceback");
}

static void missing_file_is_named_in_the_error(void **state)
{
    struct command *c = *state;
    expect_run(c, "~/nowhere.lua", EXIT_FAILED);
    expect_text(c->captured.err, "nowhere.lua: cannot read the file");
}

static void all_files_are_checked_and_any_error_fails_the_command(void **state)
{
    struct command *c = *state;
    files_write(&c->files, "good.lua", "return { init = function() end }");
    files_write(&c->files, "bad.lua", "return { init = 1 }");
    expect_run(c, "~/bad.lua ~/good.lua ~/bad.lua", EXIT_FAILED);
    expect_text(c->captured.out, "good.lua: ok (behaviour)");
}

static void usage_errors_are_distinguished_from_help(void **state)
{
    struct command *c = *state;
    expect_run(c, "", EXIT_USAGE);
    expect_text(c->captured.err, "missing file");
    expect_run(c, "--hlep", EXIT_USAGE);
    expect_text(c->captured.err, "did you mean --help?");
    expect_run(c, "--help", 0);
    expect_text(c->captured.out, "usage: dozor check [OPTION...] FILE.lua|DIR...");
}

static void modules_beside_the_file_are_found(void **state)
{
    struct command *c = *state;
    files_write(&c->files, "beside.lua", "return { x = function() end }");
    good(c, "local b = require 'beside' return { init = b.x }", "ok (behaviour)");
}

/* At load time, a file may use the parts of dozor that need no process, just as it may in a host. */
static void file_may_call_host_independent_functions_while_loading(void **state)
{
    struct command *c = *state;
    good(c,
         "local dozor = require 'dozor'\n"
         "local started, log = dozor.now(), dozor.log.info\n"
         "local config = dozor.json.decode('{\"limit\": 3}')\n"
         "return { init = function() return config.limit end, started = started }",
         "ok (behaviour)");
}

static void file_cannot_call_process_functions_while_loading(void **state)
{
    struct command *c = *state;
    bad(c, "local dozor = require 'dozor' dozor.send('x', 1) return { init = function() end }", "dozor.send");
    bad(c, "local dozor = require 'dozor' dozor.spawn('x') return { init = function() end }", "dozor.spawn");
}

static void assignment_to_a_global_is_rejected_with_its_name(void **state)
{
    struct command *c = *state;
    bad(c, "counter = 0\nreturn { init = function() end }", "file.lua:1: ");
    expect_text(c->captured.err, "global 'counter'");
    bad(c, "local M = { init = function() end }\nfunction helper() end\nreturn M", "global 'helper'");
    good(c, "local M = { init = function() total = 0 end } return M", "ok");
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, command_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(each_kind_of_file_is_recognized),
        TEST(operation_with_the_name_of_a_callback_gets_a_warning),
        TEST(field_without_its_unit_gets_a_hint),
        TEST(script_is_compiled_but_not_run),
        TEST(callback_names_and_types_are_checked),
        TEST(behavior_may_have_extra_functions_and_values),
        TEST(spec_error_names_the_invalid_field),
        TEST(functions_are_accepted_where_a_spec_allows_them),
        TEST(a_config_is_checked_with_its_supervisors),
        TEST(config_errors_that_up_would_reject_are_reported),
        TEST(any_other_value_is_a_module),
        TEST(verdict_on_a_module_points_out_a_similar_field),
        TEST(spec_that_cannot_be_encoded_is_rejected),
        TEST(error_in_the_file_is_reported_with_its_line),
        TEST(missing_file_is_named_in_the_error),
        TEST(all_files_are_checked_and_any_error_fails_the_command),
        TEST(usage_errors_are_distinguished_from_help),
        TEST(modules_beside_the_file_are_found),
        TEST(file_may_call_host_independent_functions_while_loading),
        TEST(file_cannot_call_process_functions_while_loading),
        TEST(assignment_to_a_global_is_rejected_with_its_name),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
