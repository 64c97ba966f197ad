/* test_release.c - what a dead process held in C libraries is released before its replacement starts. */
#include "../machine.h"
#include "vm/state/state.h"

/* The behaviour `holder` takes hold of `what` when it starts: it fails if the one before has not let go. */
static const char holder[] =
    "held = 0 collectgarbage 'stop'\n"
    "function hold() held = held + 1 return function() held = held - 1 end end\n"
    "kinds = {\n"
    "  userdata = function() local u = newproxy(true) getmetatable(u).__gc = hold() return u end,\n"
    "  cdata = function() return require 'ffi'.gc(require 'ffi'.new 'int[1]', hold()) end,\n"
    "  ctype = function() return require 'ffi'.metatype('struct { int x; }', { __gc = hold() })() end,\n"
    "  nothing = function() return {} end }\n"
    "dozor.behaviors.register('holder', { init = function(what) if held > 0 then error 'in use' end\n"
    "  return kinds[what]() end, handle_call = function() return 'up' end })\n";

static void send_start(struct machine *m, const char *what, uint64_t attempt, const char *name)
{
    uint8_t args[32];
    size_t len = strlen(what);
    args[0] = 0x91;
    args[1] = (uint8_t)(0xa0 | len);
    memcpy(args + 2, what, len);
    struct spawn s = {.what = SPAWN_BEHAVIOR,
                      .name = {"holder", 6},
                      .local_name = {name, name ? strlen(name) : 0},
                      .args = args,
                      .args_len = len + 2,
                      .parent = names_whereis(&m->rt.names, "parent", 6),
                      .attempt = (uint32_t)attempt};
    struct msg *msg = spawn_pack(&m->rt.nodes, &s);
    assert_int_equal(spawn_send(&m->sched.workers[1]->thread, 1, &msg, NULL), 0);
}

static struct pid start(struct machine *m, const char *what, uint64_t attempt)
{
    send_start(m, what, attempt, "h");
    machine_settle(m);
    return names_whereis(&m->rt.names, "h", 1);
}

static void resources_of_a_dead_process_are_freed_before_its_replacement_starts(void **state)
{
    (void)state;
    static const char *const kinds[] = {"userdata", "cdata", "ctype"};
    for (size_t i = 0; i < sizeof kinds / sizeof kinds[0]; i++) {
        struct machine *m = machine_new();
        machine_run(m, holder);
        for (uint64_t n = 1; n <= 3; n++) {
            assert_false(pid_is_none(start(m, kinds[i], n)));
            machine_run(m, "eq(dozor.call('h', 1), 'up') eq(held, 1) dozor.kill 'h'");
        }
        machine_run(m, "eq(held, 0)"); /* without any replacement */
        machine_delete(m);
    }
}

static void concurrent_replacements_share_garbage_collections(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    machine_run(m, holder);
    machine_run(
        m, "one = newproxy(true) started = 0 kinds.counted = function() started = started + 1 return {} end\n"
           "big = {} for i = 1, 100000 do big[i] = {} end");
    for (uint64_t n = 1; n <= 200; n++)
        send_start(m, "counted", 2, NULL);
    machine_settle(m);
    uint64_t count = machine_vm(m, 1)->collections;
    assert_in_range(count, 2, 20);
    machine_run(m, "eq(started, 200)");
    machine_delete(m);
}

static void concurrent_exits_share_garbage_collections(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    machine_run(m, holder);
    machine_run(m, "pids, files = {}, setmetatable({}, { __mode = 'v' })\n"
                   "function kinds.file() local file = io.open '/dev/null'\n"
                   "  pids[#pids + 1] = dozor.self() files[#pids] = file return { file } end\n"
                   "big = {} for i = 1, 100000 do big[i] = {} end");
    machine_run(m, "dozor.spawn('holder', { 'nothing' }, { name = 'parent' })");
    for (int n = 0; n < 200; n++)
        send_start(m, "file", 1, NULL);
    machine_settle(m);

    machine_run(
        m, "eq(#files, 200)\n"
           "dozor.spawn(function() for _, pid in ipairs(pids) do dozor.link(pid) end error 'failed' end)");
    machine_run(m, "eq(next(files), nil)");
    assert_in_range(machine_vm(m, 1)->collections, 1, 2);
    machine_delete(m);
}

static void replacement_does_not_wait_if_no_resources_are_held(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    machine_run(m, holder);
    const struct vm *vm = machine_vm(m, 1);
    struct spawn s = {.attempt = 2};
    assert_non_null(vm->own_userdata);
    assert_false(release_due(vm, &s));
    start(m, "nothing", 1);
    machine_run(m, "text = require('string.buffer').new()");
    assert_false(release_due(vm, &s));
    machine_run(m, "one = newproxy(true)");
    assert_true(release_due(vm, &s));
    s.attempt = 1; /* a first start replaces nothing */
    assert_false(release_due(vm, &s));
    machine_delete(m);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(resources_of_a_dead_process_are_freed_before_its_replacement_starts),
        cmocka_unit_test(concurrent_replacements_share_garbage_collections),
        cmocka_unit_test(concurrent_exits_share_garbage_collections),
        cmocka_unit_test(replacement_does_not_wait_if_no_resources_are_held),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
