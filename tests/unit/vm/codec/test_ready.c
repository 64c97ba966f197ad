/* test_ready.c - ready copies between real processes. tests/fuzz/short_paths.c compares them with decoded values. */
#include "../machine.h"
#include "vm/codec/ready.h"

static uint32_t count_copies(struct machine *m)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < READY_PLACES; i++)
        count += machine_vm(m, 1)->ready.messages[i] != NULL;
    return count;
}

static void backlog_longer_than_the_cache_arrives_as_it_was_sent(void **state)
{
    (void)state;
    machine_test("local flat, nested = {}, { {} }\n"
                 "for i = 1, 3000 do\n"
                 "  flat.n, nested[1][1] = i, i\n"
                 "  dozor.send(dozor.self(), flat) dozor.send(dozor.self(), nested)\n"
                 "end\n"
                 "collectgarbage()\n"
                 "for i = 1, 3000 do eq(dozor.receive(), { n = i }) eq(dozor.receive(), { { i } }) end\n");
}

static void cache_recovers_from_messages_that_were_never_received(void **state)
{
    struct machine *m = machine_new();
    (void)state;
    machine_run(m, "for i = 1, 2000 do dozor.send(dozor.self(), { lost = i }) end");
    assert_int_equal(count_copies(m), READY_PLACES);

    machine_run(m, "local me = dozor.self()\n"
                   "local function echo(msg) dozor.send(me, msg) end\n"
                   "local pid = dozor.spawn { init = function() end, handle_cast = echo }\n"
                   "for i = 1, 10000 do dozor.cast(pid, { n = i }) eq(dozor.receive(), { n = i }) end\n"
                   "dozor.stop(pid)\n");
    assert_int_equal(count_copies(m), 0);
    machine_delete(m);
}

static void value_that_needs_much_memory_gets_no_copy(void **state)
{
    struct machine *m = machine_new();
    (void)state;
    machine_run(
        m, "local emptied, tables = { kept = true }, {}\n"
           "for i = 1, 100 do emptied['k' .. i] = i end\n"
           "for i = 1, 100 do emptied['k' .. i] = nil end\n"
           "for i = 1, 16 do tables[i] = {} end\n"
           "for _, v in ipairs { emptied, tables, ('x'):rep(600) } do dozor.send(dozor.self(), v) end\n");
    assert_int_equal(count_copies(m), 0);
    machine_delete(m);
}

static void copies_are_collected_although_nothing_else_allocates(void **state)
{
    (void)state;
    machine_test("local me, msg, before = dozor.self(), { n = 1 }, collectgarbage 'count'\n"
                 "for _ = 1, 200000 do dozor.send(me, msg) dozor.receive() end\n"
                 "assert(collectgarbage 'count' < before + 10000)\n");
}

static void receive_filter_cannot_change_a_message_that_it_rejects(void **state)
{
    (void)state;
    machine_test("dozor.send(dozor.self(), { n = 1 })\n"
                 "dozor.send(dozor.self(), { n = 2 })\n"
                 "dozor.receive(1000, function(msg) msg.seen = true return msg.n == 2 end)\n"
                 "eq(dozor.receive(), { n = 1 })\n");
}

static void *refuse_tables(void *vm, void *p, size_t old_size, size_t new_size)
{
    if (new_size != sizeof(GCtab))
        return vm_alloc(vm, p, old_size, new_size);
    lua_setallocf(vm_main(vm), vm_alloc, vm);
    return NULL;
}

static int fail_next_table(lua_State *L)
{
    lua_setallocf(L, refuse_tables, vm_state(L));
    return 0;
}

static void send_whose_copy_runs_out_of_memory_delivers_nothing(void **state)
{
    struct machine *m = machine_new();
    (void)state;
    lua_register(vm_main(machine_vm(m, 1)), "fail_next_table", fail_next_table);
    machine_run(m, "local me, send, lost = dozor.self(), dozor.send, { n = 0 }\n"
                   "for i = 1, 2 do\n"
                   "  send(me, { n = i }) eq(dozor.receive(), { n = i })\n"
                   "  fail_next_table() eq((pcall(send, me, lost)), false)\n"
                   "end\n");
    assert_non_null(machine_vm(m, 1)->ready.copying);
    machine_delete(m);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(backlog_longer_than_the_cache_arrives_as_it_was_sent),
        cmocka_unit_test(cache_recovers_from_messages_that_were_never_received),
        cmocka_unit_test(value_that_needs_much_memory_gets_no_copy),
        cmocka_unit_test(copies_are_collected_although_nothing_else_allocates),
        cmocka_unit_test(receive_filter_cannot_change_a_message_that_it_rejects),
        cmocka_unit_test(send_whose_copy_runs_out_of_memory_delivers_nothing),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
