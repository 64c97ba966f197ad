/* test_coroutine.c - the pool: an idle process has no coroutine, a waiting one has its own, and a bounded
 * number stays. */
#include "../machine.h"
#include "vm/state/state.h"

static uint32_t coroutines(struct vm *vm)
{
    uint32_t n = 0;
    list_each_safe(&vm->cos, it)
    {
        n++;
    }
    return n;
}

static void idle_processes_own_no_coroutine(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    struct vm *vm = machine_vm(m, 1);
    machine_run(m, "local b = { init = function() return {} end } for i = 1, 500 do dozor.spawn(b) end");
    assert_true(coroutines(vm) <= 4);
    assert_int_equal(coroutines(vm), vm->pooled);
    machine_delete(m);
}

static void waiting_process_owns_a_coroutine_and_64_are_pooled_afterwards(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    struct vm *vm = machine_vm(m, 1);
    machine_run(m, "for i = 1, 200 do dozor.spawn(function() dozor.receive() end, nil, { name = 'p' .. i }) "
                   "end dozor.sleep(1)");
    assert_true(coroutines(vm) >= 200);
    machine_run(m, "for i = 1, 200 do dozor.send('p' .. i, 1) end dozor.sleep(1) eq(dozor.registered(), {})");
    assert_int_equal(vm->pooled, VM_POOL);
    assert_int_equal(coroutines(vm), VM_POOL);
    machine_delete(m);
}

static void crashed_or_killed_process_leaves_no_coroutine_outside_the_pool(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    struct vm *vm = machine_vm(m, 1);
    machine_run(
        m, "for i = 1, 50 do dozor.spawn(function() error('x') end) end\n"
           "for i = 1, 50 do dozor.kill(dozor.spawn(function() dozor.receive() end)) end dozor.sleep(1)");
    assert_true(coroutines(vm) <= 4);
    assert_int_equal(coroutines(vm), vm->pooled);
    machine_delete(m);
}

static void exiting_process_returns_its_coroutine_to_the_pool(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    struct vm *vm = machine_vm(m, 1);
    machine_run(m, "for i = 1, 20 do dozor.spawn(function() dozor.receive() dozor.exit() end, nil, "
                   "{ name = 'p' .. i }) end dozor.sleep(1)");
    uint32_t before = coroutines(vm);
    machine_run(m, "for i = 1, 20 do dozor.send('p' .. i, 1) end dozor.sleep(1) eq(dozor.registered(), {})");
    assert_true(before >= 20 && vm->pooled >= before);
    machine_delete(m);
}

static void returned_coroutine_is_cleared_and_reused_first(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    struct vm *vm = machine_vm(m, 1);
    struct proc p = {.kind = &vm_kind};
    struct co *co = co_get(vm, &p);
    assert_non_null(co);
    assert_ptr_equal(p.kind_data, co);
    co->held = msg_new_copy(MSG_SEND, (const uint8_t *)"\xc0", 1);
    co->msg = msg_new_copy(MSG_CAST, (const uint8_t *)"\xc0", 1);
    co->phase = PHASE_CAST;
    co->refused = true;
    co->proc = NULL;
    co_put(vm, co);
    assert_null(co->held);
    assert_null(co->msg);
    assert_false(co->refused);
    assert_int_equal(co->phase, PHASE_NONE);
    assert_ptr_equal(co_get(vm, &p), co);
    co_drop(vm, co);
    assert_null(p.kind_data);
    machine_delete(m);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(idle_processes_own_no_coroutine),
        cmocka_unit_test(waiting_process_owns_a_coroutine_and_64_are_pooled_afterwards),
        cmocka_unit_test(crashed_or_killed_process_leaves_no_coroutine_outside_the_pool),
        cmocka_unit_test(exiting_process_returns_its_coroutine_to_the_pool),
        cmocka_unit_test(returned_coroutine_is_cleared_and_reused_first),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
