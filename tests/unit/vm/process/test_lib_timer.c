/* test_lib_timer.c - the clocks, send_interval and send_after: to pids, to names as they are when it fires, and
 * to other nodes. */
#include "../machine.h"

static void timers_fire_once_and_can_be_cancelled(void **state)
{
    (void)state;
    machine_test("local me = dozor.self() dozor.register('me')\n"
                 "local t0 = dozor.now()\n"
                 "dozor.send_after(30, 'me', 'b') dozor.send_after(10, me, { 'a' }) local c = "
                 "dozor.send_after(20, me, 'c')\n"
                 "eq(dozor.cancel_timer(c), true) eq(dozor.cancel_timer(c), false)\n"
                 "eq(dozor.receive(100), { 'a' }) eq(dozor.now() - t0, 10) eq(dozor.receive(100), 'b') "
                 "eq(dozor.now() - t0, 30)\n"
                 "dozor.send_after(5, 'nobody', 1) dozor.send_after(0, me, 0) eq(dozor.receive(10), 0)\n"
                 "eq(dozor.cancel_timer(dozor.send_after('infinity', me, 1)), true)\n"
                 "dozor.send_after(1e6, me, 'left over')\n");
}

static void clocks_come_from_the_host(void **state)
{
    (void)state;
    machine_test("local t = dozor.now() dozor.sleep(7) eq(dozor.now() - t, 7)\n"
                 "eq(core.wall_ms() - core.now(), 1700000000000)\n");
}

static void full_mailbox_drops_a_timer_message(void **state)
{
    (void)state;
    machine_test("local got = 0\n"
                 "local pid = dozor.spawn({ init = function() end, handle_info = function() got = got + 1 "
                 "end }, nil, { mailbox_limit = 2 })\n"
                 "for i = 1, 5 do dozor.send_after(10, pid, i) end\n"
                 "dozor.sleep(20) eq(got, 2) eq(dozor.alive(pid), true)\n");
}

struct sent {
    int count;
    char name[64];
    char node[64];
    bool refuse;
};

static int wire_named(void *ctx, struct thread *t, const char *node, size_t node_len, const char *name,
                      size_t name_len, struct msg **msg)
{
    struct sent *s = ctx;
    (void)t;
    if (s->refuse)
        return ERR_NOCONNECTION;
    s->count++;
    snprintf(s->name, sizeof s->name, "%.*s", (int)name_len, name);
    snprintf(s->node, sizeof s->node, "%.*s", (int)node_len, node);
    msg_free(*msg);
    *msg = NULL;
    return 0;
}

static struct pid everybody(void *ctx, const char *name, size_t len)
{
    struct pid *pid = ctx;
    (void)name;
    (void)len;
    return *pid;
}

static void timer_for_a_remote_name_sends_over_the_network(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    struct sent s = {.count = 0};
    m->rt.ports.remote = &s;
    m->rt.ports.wire_named = wire_named;
    machine_run(m, "dozor.send_after(10, { name = 'x', node = 'b@127.0.0.1:4000' }, 1) dozor.sleep(20)");
    assert_int_equal(s.count, 1);
    assert_string_equal(s.name, "x");
    assert_string_equal(s.node, "b@127.0.0.1:4000");
    s.refuse = true;
    machine_run(m, "dozor.send_after(10, { name = 'x', node = 'b@127.0.0.1:4000' }, 1) dozor.sleep(20)");
    m->rt.ports.wire_named = NULL;
    machine_run(m, "dozor.send_after(10, { name = 'x', node = 'b@127.0.0.1:4000' }, 1) dozor.sleep(20)");
    assert_int_equal(s.count, 1);
    machine_delete(m);
}

static void timer_falls_back_to_a_global_name(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    struct pid owner = PID_NONE;
    m->rt.ports.remote = &owner;
    m->rt.ports.global_whereis = everybody;
    machine_run(m, "dozor.spawn(function() GOT = dozor.receive() end, nil, { name = 'owner' })");
    owner = names_whereis(&m->rt.names, "owner", 5);
    machine_run(m, "dozor.send_after(10, 'anyone', 'found') dozor.sleep(20) eq(GOT, 'found')");
    machine_delete(m);
}

static void pending_timers_are_freed_with_their_lua_state(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    machine_run(m, "for i = 1, 100 do dozor.send_after(1e6 + i, dozor.self(), ('x'):rep(1000)) end\n"
                   "eq(core.cancel_timer(dozor.send_after(1e6, 'x', 1)), true)");
    machine_delete(m);
}

/* The clock jumps as if the worker had been blocked. */
static void late_interval_skips_ticks_and_keeps_its_phase(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    machine_run(m, "TIMES = {} local began = dozor.now()\n"
                   "dozor.spawn({ init = function() dozor.send_interval(100, 'tick') end,\n"
                   "  handle_info = function() table.insert(TIMES, dozor.now() - began) end })");
    m->now_ns += 350 * UINT64_C(1000000);
    machine_run(m, "dozor.sleep(200) eq(TIMES, { 350, 400, 500 })");
    machine_delete(m);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(timers_fire_once_and_can_be_cancelled),
        cmocka_unit_test(clocks_come_from_the_host),
        cmocka_unit_test(full_mailbox_drops_a_timer_message),
        cmocka_unit_test(timer_for_a_remote_name_sends_over_the_network),
        cmocka_unit_test(timer_falls_back_to_a_global_name),
        cmocka_unit_test(late_interval_skips_ticks_and_keeps_its_phase),
        cmocka_unit_test(pending_timers_are_freed_with_their_lua_state),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
