/* Compares a survey's walk of the heap with the plain breadth-first walk. tests/spec/memory_spec.lua tests
 * the actions that depend on the sizes. */
#include "vm/hooks/weigh.h"

#include "../machine.h"

static void note_keeper(void *ctx, struct thread *, struct proc *p)
{
    if (p->kind == &vm_kind && p->kind_index)
        *(struct proc **)ctx = p;
}

static size_t weigh(struct weighing w, struct vm *vm, const struct proc *p, size_t *queued)
{
    size_t bytes = weigh_process(&w, vm, p);
    *queued = w.count;
    weighing_fini(&w);
    return bytes;
}

static void a_survey_finds_the_same_size_with_a_short_queue_and_leaves_no_mark(void **)
{
    struct machine *m = machine_new();
    machine_run(m, "dozor.spawn({ init = function()\n"
                   "  local state = {}\n"
                   "  for i = 1, 100000 do state[i] = { 'text ' .. i, '' } end\n"
                   "  for i = 1, 100000 do state.list = { state.list } end\n"
                   "  state.waiting = coroutine.wrap(function()\n"
                   "    local open = {}\n"
                   "    coroutine.yield(function() return open end)\n"
                   "  end)\n"
                   "  state.closure = state.waiting()\n"
                   "  return state\n"
                   "end })");

    struct vm *vm = machine_vm(m, 1);
    struct proc *keeper = NULL;
    size_t queued;
    sched_each_process(m->sched.workers[1], note_keeper, &keeper);
    assert_non_null(keeper);

    size_t bytes = weigh((struct weighing){.scope = WEIGH_ALL}, vm, keeper, &queued);
    assert_true(queued > 300000);
    for (int i = 0; i < 2; i++) {
        assert_int_equal(weigh((struct weighing){.scope = WEIGH_ALL, .surveyed = vm}, vm, keeper, &queued),
                         bytes);
        assert_true(queued < 40000);
    }
    machine_delete(m);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_survey_finds_the_same_size_with_a_short_queue_and_leaves_no_mark),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
