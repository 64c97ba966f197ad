/* test_exit.c - the hooks that run when a process ends. tests/spec/exit_spec.lua tests terminate and exit
 * reasons. */
#include "../machine.h"
#include "vm/state/state.h"

static void count(struct vm *vm, void *arg)
{
    (void)vm;
    ++*(int *)arg;
}

static void hooks_run_once_when_their_process_ends(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    struct pid pid = machine_waiting(m);
    int ran = 0;
    assert_int_equal(vm_at_end(machine_vm(m, 1), pid, count, &ran), 0);
    machine_run(m, "dozor.kill('p') dozor.sleep(1)");
    assert_int_equal(ran, 1);
    machine_delete(m);
}

struct noted {
    char *at;
    char name;
};

static void note(struct vm *vm, void *arg)
{
    struct noted *n = arg;
    (void)vm;
    n->at[strlen(n->at)] = n->name;
}

static void hooks_run_in_the_order_they_were_given(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    struct pid pid = machine_waiting(m);
    struct vm *vm = machine_vm(m, 1);
    char order[8] = "";
    struct noted hooks[] = {{order, 'a'}, {order, 'b'}, {order, 'c'}};
    for (int i = 0; i < 3; i++)
        assert_int_equal(vm_at_end(vm, pid, note, &hooks[i]), 0);
    machine_run(m, "dozor.kill('p')");
    assert_string_equal(order, "abc");
    assert_null(vm_process(vm, pid));
    assert_null(vm_process(vm, PID_NONE));
    machine_delete(m);
}

static void hook_of_a_remaining_process_runs_when_the_lua_state_closes(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    int ran = 0;
    assert_int_equal(vm_at_end(machine_vm(m, 1), machine_waiting(m), count, &ran), 0);
    assert_null(vm_process(machine_vm(m, 2), names_whereis(&m->rt.names, "p", 1)));
    machine_delete(m);
    assert_int_equal(ran, 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(hooks_run_once_when_their_process_ends),
        cmocka_unit_test(hooks_run_in_the_order_they_were_given),
        cmocka_unit_test(hook_of_a_remaining_process_runs_when_the_lua_state_closes),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
