/* test_lib_wait.c - receive, sleep, await, and where one may not wait. */
#include "machine.h"

static void receive_takes_the_oldest_or_the_first_that_matches(void **state)
{
    (void)state;
    machine_test(
        "local me = dozor.self()\n"
        "for i = 1, 5 do dozor.send(me, i) end\n"
        "eq(dozor.receive(0, function(m) return m == 3 end), 3)\n"
        "eq(dozor.receive(0, function(m) return m > 3 end), 4)\n"
        "eq(dozor.receive(0), 1)\n"
        "local m, why = dozor.receive(10, function(x) return x == 99 end) eq(m, nil) eq(why, 'timeout')\n"
        "eq(dozor.receive(0), 2) eq(dozor.receive(0), 5)\n"
        "m, why = dozor.receive(0) eq(m, nil) eq(why, 'timeout')\n"
        "local t = dozor.now() m, why = dozor.receive(50) eq(why, 'timeout') assert(dozor.now() - t >= 50)\n"
        "dozor.send_after(20, me, 'x') dozor.send_after(30, me, 'y')\n"
        "eq(dozor.receive(100, function(v) return v == 'y' end), 'y') eq(dozor.receive(0), 'x')\n"
        "dozor.send(me, nil) m, why = dozor.receive(0) eq(m, nil) eq(why, nil)\n");
}

static void a_behaviours_receive_never_takes_calls_or_casts(void **state)
{
    (void)state;
    machine_test("local me = dozor.self()\n"
                 "local pid = dozor.spawn { init = function() return {} end,\n"
                 "  handle_cast = function(msg) dozor.send(me, { 'cast', msg, (dozor.receive(50)) }) end,\n"
                 "  handle_info = function(msg) dozor.send(me, { 'info', msg }) end }\n"
                 "dozor.cast(pid, 1) dozor.cast(pid, 2) dozor.send(pid, 'a')\n"
                 "eq(dozor.receive(500), { 'cast', 1, 'a' }) eq(dozor.receive(500), { 'cast', 2 })\n");
}

static void waiting_is_refused_where_lua_cannot_wait(void **state)
{
    (void)state;
    machine_test(
        SERVER
        "local pid = dozor.spawn(server)\n"
        "local e = fails('cannot_wait', table.sort, { 1, 2, 3 }, function() dozor.call(pid, 'get') end)\n"
        "eq(e.call, 'call')\n"
        "e = fails('cannot_wait', string.gsub, 'abc', '.', function() dozor.sleep(1) end) eq(e.call, "
        "'sleep')\n"
        "fails('cannot_wait', table.sort, { 1, 2, 3 }, function()\n"
        "  local co = coroutine.wrap(function() dozor.call(pid, 'get') end) co() end)\n"
        "table.sort({ 3, 2, 1 }, function(a, b) dozor.cast(pid, 'inc') return a < b end)\n"
        "assert(dozor.call(pid, 'get') > 0)\n");
}

static void await_suspends_until_done(void **state)
{
    (void)state;
    machine_test("local a, b, c = dozor.await(function(done) done(1, nil, 3) done(4) end) eq({ a, b, c }, { "
                 "[1] = 1, [3] = 3 })\n"
                 "local finish\n"
                 "dozor.spawn(function() dozor.sleep(20) finish('later') end)\n"
                 "eq(dozor.await(function(done) finish = done end), 'later')\n"
                 "fails('timeout', dozor.await, function() end, 10)\n"
                 "local late fails('timeout', dozor.await, function(done) late = done end, 10) late(1)\n"
                 "eq(dozor.await(function(done) done(2) end), 2)\n");
}

static void invalid_timeout_is_rejected_at_the_call_site(void **state)
{
    (void)state;
    machine_test("local time = 'milliseconds (a number >= 0) or \"infinity\"'\n"
                 "wrong('ms', time, 'nil', function() dozor.sleep(nil) end)\n"
                 "wrong('ms', time, '-0.5', function() dozor.sleep(-0.5) end)\n"
                 "wrong('ms', time, '\"long\"', function() dozor.sleep('long') end)\n"
                 "wrong('timeout_ms', time, 'true', function() dozor.receive(true) end)\n"
                 "wrong('timeout_ms', time, '\"soon\"', function() dozor.receive('soon', print) end)\n"
                 "wrong('match', 'a function', '5', function() dozor.receive(0, 5) end)\n"
                 "wrong('fn', 'a function', 'no value', function() dozor.await() end)\n"
                 "wrong('timeout_ms', time, '-1', function() dozor.await(function() end, -1) end)\n");
}

static void a_wait_that_is_refused_names_the_call(void **state)
{
    (void)state;
    machine_test(
        "for name, f in pairs { sleep = function() dozor.sleep(1) end, receive = function() dozor.receive(1) "
        "end,\n"
        "    call = function() dozor.call('x', 1) end, spawn = function() dozor.spawn('counter') end,\n"
        "    await = function() dozor.await(function() end) end, stop = function() dozor.stop(dozor.self()) "
        "end } do\n"
        "  if name ~= 'stop' then\n"
        "    local e = fails('cannot_wait', table.sort, { 1, 2 }, f)\n"
        "    eq(e.call, name)\n"
        "    assert(e.message:find('inside table.sort, string.gsub, a finaliser'), e.message)\n"
        "  end\n"
        "end\n");
}

static void coroutine_resumed_where_waiting_is_impossible_gets_the_error(void **state)
{
    (void)state;
    machine_test(
        "local inner\n"
        "table.sort({ 1, 2 }, function()\n"
        "  local co = coroutine.create(function() inner = { pcall(dozor.sleep, 1) } inner[3] = { "
        "pcall(dozor.receive, 1) } end)\n"
        "  coroutine.resume(co)\n"
        "  return false\n"
        "end)\n"
        "eq(inner[1], false) eq(inner[2].code, 'cannot_wait') eq(inner[3][2].code, 'cannot_wait')\n");
}

static void notifications_and_calls_are_received_as_tables(void **state)
{
    (void)state;
    machine_test(
        "local me = dozor.self()\n"
        "dozor.trap_exit(true)\n"
        "local pid, ref = dozor.spawn(function() dozor.receive() dozor.exit { code = 'odd' } end, nil, { "
        "link = true, monitor = true })\n"
        "dozor.send(pid, 1) dozor.sleep(1)\n"
        "local down, exit = dozor.receive(0, function(m) return m.type == 'down' end), dozor.receive(0)\n"
        "eq(down, { type = 'down', pid = pid, ref = ref, reason = { code = 'odd' } })\n"
        "eq(exit, { type = 'exit', pid = pid, reason = { code = 'odd' } })\n"
        "local reply\n"
        "dozor.spawn(function() reply = dozor.call(me, 'q') end) dozor.sleep(1)\n"
        "local q = dozor.receive(0, function(m) return m.type == 'call' end)\n"
        "eq(q.message, 'q') dozor.reply(q.from, 'a') dozor.sleep(1) eq(reply, 'a')\n");
}

static void a_match_that_raises_leaves_the_message(void **state)
{
    (void)state;
    machine_test("local me = dozor.self()\n"
                 "dozor.send(me, 1) dozor.send(me, 2)\n"
                 "assert(not pcall(dozor.receive, 0, function() error('in match') end))\n"
                 "eq(dozor.receive(0), 1)\n"
                 "eq(dozor.receive(0, function(m) dozor.receive(0) return false end), nil)\n"
                 "eq((dozor.receive(0)), nil)\n");
}

static void nested_receive_inside_match_may_take_the_examined_message(void **state)
{
    (void)state;
    machine_test("local me = dozor.self()\n"
                 "for i = 1, 3 do dozor.send(me, i) end\n"
                 "local seen = {}\n"
                 "eq(dozor.receive(0, function(m) seen[#seen + 1] = m if m == 1 then dozor.receive(0) end "
                 "return m == 3 end), 3)\n"
                 "eq(dozor.receive(0), 2) eq((dozor.receive(0)), nil)\n");
}

static void small_and_large_replies_arrive_unchanged(void **state)
{
    (void)state;
    machine_test("local pid = dozor.spawn { init = function() end, handle_call = function(m) dozor.sleep(1) "
                 "return m end }\n"
                 "for _, v in ipairs { 1, 1.5, true, false, 'text', { 1, { a = 2 } }, ('x'):rep(100000) } do "
                 "eq(dozor.call(pid, v), v) end\n"
                 "eq(dozor.call(pid, nil), nil)\n"
                 "local me = dozor.self()\n"
                 "for _, v in ipairs { 1, false, 'text', { 1 } } do\n"
                 "  dozor.send_after(1, me, v) eq(dozor.receive(10), v)\n"
                 "end\n"
                 "dozor.send_after(1, me, nil) eq({ dozor.receive(10) }, {})\n");
}

static void timeout_fires_once_and_timely_messages_are_kept(void **state)
{
    (void)state;
    machine_test("local me = dozor.self()\n"
                 "local t = dozor.now()\n"
                 "eq({ dozor.receive(30) }, { [2] = 'timeout' }) eq(dozor.now() - t, 30)\n"
                 "dozor.send_after(10, me, 'in time') eq(dozor.receive('infinity'), 'in time')\n"
                 "t = dozor.now() dozor.sleep(0) eq(dozor.now() - t < 2, true)\n"
                 "fails('timeout', dozor.await, function() end, 0)\n");
}

static void wait_primitives_return_nothing_when_no_wait_is_pending(void **state)
{
    (void)state;
    machine_test("eq({ core.result() }, {}) eq({ core.received() }, {}) eq(core.take_seen(), false)\n"
                 "eq({ core.take() }, { nil, false }) eq(core.look(), false)\n"
                 "core.await_wake(dozor.self(), 99) core.await_wake('no pid', 1) "
                 "core.await_wake('<b@127.0.0.1:4000/5.1.1>', 1)\n");
}

static void event_wakes_only_its_waiter(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    machine_run(m, "dozor.spawn(function() core.await_park(core.await_token()) core.result() GOT = true end, "
                   "nil, { name = 'p' })\n"
                   "dozor.spawn(function() dozor.sleep('infinity') end, nil, { name = 'q' }) dozor.sleep(1)");
    struct vm *vm = machine_vm(m, 1);
    struct pid p = names_whereis(&m->rt.names, "p", 1), q = names_whereis(&m->rt.names, "q", 1);
    uint64_t token = ((struct co *)table_find(&m->rt.table, p)->proc->kind_data)->token;
    vm_wake(vm, p, token + 1);
    vm_wake(machine_vm(m, 2), p, token);
    vm_wake(vm, q, token);
    vm_wake(vm, (struct pid){0, 4000, 1}, token);
    machine_settle(m);
    assert_non_null(table_find(&m->rt.table, p)->proc->wait);
    vm_wake(vm, p, token);
    machine_settle(m);
    machine_run(m, "eq(GOT, true) eq(dozor.whereis('p'), nil) eq(dozor.info('q').status, 'waiting')");
    machine_delete(m);
}

static void waiting_fails_outside_a_process(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    lua_State *L = vm_main(machine_vm(m, 1));
    if (luaL_dostring(
            L, "for _, name in ipairs { 'sleep', 'call', 'wait_message', 'await_token', 'await_park', "
               "'spawn' } do\n"
               "  local e = fails('cannot_wait', core[name], 1)\n"
               "  assert(e.message:find('was not called from a process'), e.message)\n"
               "end\n"
               "for _, name in ipairs { 'receive', 'take', 'look', 'result', 'received', 'take_seen' } do\n"
               "  local ok, e = pcall(core[name], 1)\n"
               "  assert(not ok and (e.code == 'noproc' or e.code == 'cannot_wait'), name)\n"
               "end\n"
               "\n"))
        fail_msg("%s", lua_tostring(L, -1));
    machine_delete(m);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(receive_takes_the_oldest_or_the_first_that_matches),
        cmocka_unit_test(a_behaviours_receive_never_takes_calls_or_casts),
        cmocka_unit_test(waiting_is_refused_where_lua_cannot_wait),
        cmocka_unit_test(await_suspends_until_done),
        cmocka_unit_test(invalid_timeout_is_rejected_at_the_call_site),
        cmocka_unit_test(a_wait_that_is_refused_names_the_call),
        cmocka_unit_test(coroutine_resumed_where_waiting_is_impossible_gets_the_error),
        cmocka_unit_test(notifications_and_calls_are_received_as_tables),
        cmocka_unit_test(a_match_that_raises_leaves_the_message),
        cmocka_unit_test(nested_receive_inside_match_may_take_the_examined_message),
        cmocka_unit_test(small_and_large_replies_arrive_unchanged),
        cmocka_unit_test(timeout_fires_once_and_timely_messages_are_kept),
        cmocka_unit_test(wait_primitives_return_nothing_when_no_wait_is_pending),
        cmocka_unit_test(event_wakes_only_its_waiter),
        cmocka_unit_test(waiting_fails_outside_a_process),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
