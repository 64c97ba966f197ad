/* test_turn.c - what turns log and leave behind. tests/spec/calls_spec.lua tests handlers and their results.
 * */
#include "../machine.h"
#include "vm/state/state.h"

static void remaining_processes_are_freed_with_the_lua_state(void **state)
{
    (void)state;
    machine_test(
        "local server = { init = function() end, handle_call = function() dozor.sleep(100) end }\n"
        "for i = 1, 10 do dozor.spawn(server) dozor.spawn(function() dozor.receive() end) end\n"
        "local pid = dozor.spawn(server) dozor.spawn(function() dozor.call(pid, 'sleep', 'infinity') end)\n"
        "dozor.send_after(1e9, pid, 'never')\n");
}

static void missing_handler_is_reported_once(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    machine_run(m, "local deaf = { init = function() end }\n"
                   "for i = 1, 3 do local pid = dozor.spawn(deaf) dozor.cast(pid, 1) dozor.cast(pid, 2) "
                   "dozor.send(pid, 3)\n"
                   "  dozor.monitor(pid) dozor.stop(pid) end");
    const char *casts = strstr(m->logged, "no handle_cast"), *sends = strstr(m->logged, "no handle_info");
    assert_true(casts && sends);
    assert_null(strstr(casts + 1, "no handle_cast"));
    assert_null(strstr(sends + 1, "no handle_info"));
    machine_delete(m);
}

static void process_description_names_its_behavior(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    machine_run(m, "local pid = dozor.spawn('cache') eq(dozor.info(pid).behavior, 'cache')\n"
                   "eq(dozor.info(dozor.spawn { init = function() end }).behavior, '(table)')\n"
                   "local i = dozor.info(dozor.spawn(function() dozor.receive() end))\n"
                   "eq(i.behavior, nil) assert(i.memory_bytes > dozor.info(pid).memory_bytes)");
    assert_string_equal(vm_kind.name, "lua");
    machine_delete(m);
}

static void handler_error_ends_the_process_and_fails_the_call(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    machine_run(
        m, "local ended\n"
           "local b = { init = function() end, handle_call = function() error('boom') end,\n"
           "  terminate = function(r) ended = r.message end }\n"
           "for i = 1, 9 do\n"
           "  local pid = dozor.spawn(b)\n"
           "  local e = fails('call_failed', dozor.call, pid, i < 9 and i or { text = 'the ninth' })\n"
           "  assert(e.reason.message:find('boom')) assert(ended:find('boom')) eq(dozor.alive(pid), false)\n"
           "end\n");
    assert_non_null(strstr(m->logged, "message=1"));
    assert_non_null(strstr(m->logged, "the ninth"));
    machine_delete(m);
}

static void call_that_ends_a_time_slice_is_handled_before_its_caller_gives_way(void **state)
{
    (void)state;
    machine_test("local sent, handled, turns = 0, 0, 0\n"
                 "local pid = dozor.spawn { init = function() end, handle_call = function(msg, _, from)\n"
                 "  handled = handled + 1\n"
                 "  if msg.fails then return dozor.reply_error(from, { code = 'no' }) end\n"
                 "  return msg.reply\n"
                 "end }\n"
                 "local other = dozor.spawn(function()\n"
                 "  while dozor.receive() do turns = turns + (sent == handled and 1 or 1000) end\n"
                 "end)\n"
                 "for i, msg in ipairs { {}, { reply = 7 }, { reply = { 'x' } }, { reply = 1LL }, { fails = "
                 "true } } do\n"
                 "  dozor.send(other, true)\n"
                 "  for _ = 1, 200 do\n"
                 "    sent = sent + 1\n"
                 "    if msg.fails then fails('no', dozor.call, pid, msg) else eq(dozor.call(pid, msg), "
                 "msg.reply) end\n"
                 "    eq(core.last_callee(), pid)\n"
                 "  end\n"
                 "  eq(turns, i)\n"
                 "end\n");
}

static void caller_that_is_killed_while_it_gives_way_does_not_go_on(void **state)
{
    (void)state;
    machine_test(
        "local pid = dozor.spawn { init = function() end, handle_call = function(msg) return { msg } end }\n"
        "local replies, at_kill = 0, nil\n"
        "local caller, ref = dozor.spawn(function()\n"
        "  dozor.send(dozor.receive(), 'begun')\n"
        "  while true do replies = replies + dozor.call(pid, 1)[1] end\n"
        "end, nil, { monitor = true })\n"
        "dozor.send(caller, dozor.self())\n"
        "dozor.receive()\n"
        "at_kill = replies\n"
        "dozor.kill(caller)\n"
        "eq(dozor.receive(1000, { ref = ref }).reason, 'killed')\n"
        "eq(at_kill > 0, true) eq(replies, at_kill) eq(dozor.call(pid, 2), { 2 })\n");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(remaining_processes_are_freed_with_the_lua_state),
        cmocka_unit_test(missing_handler_is_reported_once),
        cmocka_unit_test(process_description_names_its_behavior),
        cmocka_unit_test(handler_error_ends_the_process_and_fails_the_call),
        cmocka_unit_test(call_that_ends_a_time_slice_is_handled_before_its_caller_gives_way),
        cmocka_unit_test(caller_that_is_killed_while_it_gives_way_does_not_go_on),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
