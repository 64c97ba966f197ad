/* test_lib_durable.c - values as bytes, the path of a process that starts, and messages that are kept for a while. */
#include "machine.h"

static void values_round_trip_through_bytes(void **state)
{
    (void)state;
    machine_test("local value = { 1, 'two', { three = core.self() } }\n"
                 "eq(core.unpack(core.pack(value)), value)\n"
                 "eq(fails('bad_message', core.pack, { x = print }, 'state').path, 'state.x')\n"
                 "fails('bad_format', core.unpack, 'no bytes of ours')\n"
                 "fails('bad_format', core.unpack, core.pack(1) .. core.pack(2))");
}

static void unsupervised_process_has_no_path(void **state)
{
    (void)state;
    machine_test("eq(core.start_path(), nil)\n"
                 "dozor.spawn({ init = function() eq(core.start_path(), nil) return {} end })");
}

static void held_messages_are_sent_before_a_wait_or_on_release(void **state)
{
    (void)state;
    machine_test("local me = core.self()\n"
                 "core.hold_outgoing()\n"
                 "dozor.send(me, 1) dozor.cast(me, 2)\n"
                 "eq(core.own_info().mailbox, 0)\n"
                 "eq(dozor.receive(0), 1) eq(dozor.receive(0), 2)\n"
                 "dozor.send(me, 3)\n"
                 "core.retain_outgoing(true)\n"
                 "dozor.sleep(1)\n"
                 "eq(core.own_info().mailbox, 0)\n"
                 "eq(core.flush_outgoing(), true) eq(dozor.receive(0), 3)\n"
                 "dozor.send(me, 4) eq(core.own_info().mailbox, 1)");
}

static void held_timers_start_on_release_and_can_be_cancelled(void **state)
{
    (void)state;
    machine_test("local me = core.self()\n"
                 "core.hold_outgoing()\n"
                 "local never = dozor.send_after(0, me, 'never')\n"
                 "dozor.send_after(1, me, 'now')\n"
                 "core.retain_outgoing(true)\n"
                 "dozor.sleep(5)\n"
                 "eq(core.own_info().mailbox, 0)\n"
                 "eq(dozor.cancel_timer(never), true)\n"
                 "eq(dozor.cancel_timer(never), false)\n"
                 "core.flush_outgoing()\n"
                 "eq(dozor.receive(100), 'now')\n"
                 "core.hold_outgoing()\n"
                 "dozor.send_after(0, me, 'before a wait')\n"
                 "eq(dozor.receive(100), 'before a wait')\n"
                 "core.flush_outgoing()");
}

static void held_messages_are_dropped_with_their_process(void **state)
{
    (void)state;
    machine_test("local me = core.self()\n"
                 "local pid, ref = dozor.spawn(function()\n"
                 "  core.hold_outgoing()\n"
                 "  dozor.send(me, 'never')\n"
                 "  dozor.send_after(0, me, 'never')\n"
                 "  error 'boom'\n"
                 "end, nil, { monitor = true })\n"
                 "eq(dozor.receive(1000).type, 'down') eq(dozor.receive(5), nil)");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(values_round_trip_through_bytes),
        cmocka_unit_test(unsupervised_process_has_no_path),
        cmocka_unit_test(held_messages_are_sent_before_a_wait_or_on_release),
        cmocka_unit_test(held_timers_start_on_release_and_can_be_cancelled),
        cmocka_unit_test(held_messages_are_dropped_with_their_process),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
