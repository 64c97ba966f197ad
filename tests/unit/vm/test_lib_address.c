/* test_lib_address.c - the primitives under addresses and leases. tests/spec/address_spec.lua tests the whole. */
#include "machine.h"

static void a_call_is_not_sent_without_a_route_or_with_options(void **state)
{
    (void)state;
    machine_test("eq({ core.call(dozor.address('rooms', 'tea'), 1) }, { nil, false })\n"
                 "eq({ core.call(core.self(), 1, {}) }, { nil, false })");
}

static void a_call_by_address_fails_with_noproc_if_its_handler_never_began(void **state)
{
    (void)state;
    machine_test("local pid = dozor.spawn { init = function() end, handle_cast = function()\n"
                 "  dozor.sleep(5) dozor.exit 'normal' end }\n"
                 "dozor.cast(pid, 1)\n"
                 "core.call_with(pid, 1, 1000, false, true)\n"
                 "fails('noproc', core.result)");
}

static void a_process_without_a_record_refuses_request_ids(void **state)
{
    (void)state;
    machine_test(
        "local echo = dozor.spawn { init = function() end, handle_call = function(m) return m end }\n"
        "local plain = dozor.spawn(function() dozor.receive() end)\n"
        "fails('bad_argument', dozor.call, echo, 1, { id = 'a' })\n"
        "fails('bad_argument', dozor.call, plain, 1, { id = 'a' })\n"
        "eq(dozor.call(echo, 1, {}), 1)");
}

static void a_guarded_process_neither_begins_nor_resumes_a_turn_without_a_lease(void **state)
{
    (void)state;
    machine_test("local steps = 0\n"
                 "local pid = dozor.spawn { init = function() core.guard(0) end,\n"
                 "  handle_call = function() steps = steps + 1 return steps end,\n"
                 "  handle_cast = function() dozor.sleep(20) steps = steps + 10 end }\n"
                 "core.set_lease(0)\n"
                 "fails('timeout', dozor.call, pid, 1, 10)\n"
                 "eq({ steps, dozor.info(pid).status }, { 0, 'paused' })\n"
                 "core.set_lease(core.boot_ms() + 10)\n"
                 "dozor.cast(pid, 1)\n"
                 "dozor.sleep(100)\n"
                 "eq(steps, 1)\n"
                 "core.set_lease 'infinity'\n"
                 "eq(dozor.call(pid, 1), 12)");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_call_is_not_sent_without_a_route_or_with_options),
        cmocka_unit_test(a_call_by_address_fails_with_noproc_if_its_handler_never_began),
        cmocka_unit_test(a_process_without_a_record_refuses_request_ids),
        cmocka_unit_test(a_guarded_process_neither_begins_nor_resumes_a_turn_without_a_lease),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
