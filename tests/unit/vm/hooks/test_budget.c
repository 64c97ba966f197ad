/* Tests a limit that follows the node, in a fake container of 1000 GiB whose usage the tests set. */
#include "vm/hooks/budget.h"

#include "../../sched/cgroup_tree.h"
#include "../machine.h"

#define GB(n)   ((size_t)(n) << 30)
#define TURN_NS (LARGE_TURN_MS * UINT64_C(1000000))
#define SCALE   (GB(1000) - GB(1000) / 32)

static const struct tree *tree;
static struct machine *machine;
static struct memory first, second;

static void set_use(unsigned gb)
{
    char text[64];
    snprintf(text, sizeof text, "anon %zu\n", GB(gb));
    put(tree, "memory.stat", text);
    headroom_forget(&machine->sched.headroom);
}

static int start(void **state)
{
    make(state);
    tree = *state;
    machine = machine_new();
    put(tree, "groups", "0::/\n");
    put(tree, "memory.max", "1073741824000\n");
    set_use(100);
    headroom_open_sized(&machine->sched.headroom, tree->groups, tree->root, GB(4000), 0);

    memory_init(&first, NULL);
    memory_init(&second, NULL);
    budget_follow_node(&first, machine->sched.workers[1]);
    budget_follow_node(&second, machine->sched.workers[2]);
    return 0;
}

static int stop(void **state)
{
    machine_delete(machine);
    return drop(state);
}

static size_t soft_limit(struct memory *h, unsigned heap_gb, unsigned node_gb)
{
    h->used = GB(heap_gb);
    set_use(node_gb);
    budget_update(h);
    return h->soft;
}

static void one_worker_may_take_all_the_free_memory(void **)
{
    assert_int_equal(soft_limit(&first, 50, 100), SCALE - GB(50));
    assert_int_equal(soft_limit(&first, 50, 600), SCALE - GB(550));
}

static void a_small_heap_takes_no_measures_on_a_well_filled_node(void **)
{
    (void)soft_limit(&first, 10, 900);
    assert_true(first.used < first.survey_bytes && first.used < budget_below_limit(&first, CROWDED_PART));

    (void)soft_limit(&first, 100, 900);
    assert_true(first.used > budget_below_limit(&first, CROWDED_PART));
}

static void freed_memory_that_stays_resident_can_be_used_again(void **)
{
    size_t limit = soft_limit(&first, 850, 900);
    assert_int_equal(soft_limit(&first, 300, 900), limit);
    assert_int_equal(soft_limit(&first, 300, 920), limit - GB(20));
    assert_true(soft_limit(&first, 300, 975) < first.used);
}

static void a_claim_counts_for_other_workers_until_it_is_used_or_released(void **)
{
    size_t limit = soft_limit(&second, 0, 100);
    budget_claim(&first, GB(100));
    assert_int_equal(first.soft, limit);
    assert_int_equal(soft_limit(&second, 0, 100), limit - GB(150));

    (void)soft_limit(&first, 60, 160);
    assert_int_equal(soft_limit(&second, 0, 160), limit - GB(150));

    budget_end_turn(&first);
    assert_int_equal(soft_limit(&second, 0, 100), limit);
}

static void a_claim_ends_with_the_decoding_although_the_turn_goes_on(void **)
{
    static const uint8_t list[] = {0x91, 0x01};
    struct vm *vm = first.worker->thread.vm;
    size_t limit = soft_limit(&second, 0, 100);
    budget_follow_node(&vm->memory, first.worker);

    budget_claim(&vm->memory, GB(100));
    decode_message(vm->L, vm, list, sizeof list);
    assert_int_equal(soft_limit(&second, 0, 100), limit);

    budget_claim(&vm->memory, GB(100));
    lua_pop(vm->L, 1 + decode_args(vm->L, list, sizeof list, 0));
    assert_int_equal(soft_limit(&second, 0, 100), limit);
}

static void the_claim_of_a_replaced_worker_ends(void **)
{
    static struct worker replacement;
    size_t limit = soft_limit(&second, 0, 100);
    budget_claim(&first, GB(100));

    machine->sched.workers[1] = &replacement;
    size_t after = soft_limit(&second, 0, 100);
    machine->sched.workers[1] = first.worker;
    assert_int_equal(after, limit);
}

/* A clock that advances by 100 ms each time it is read. */
static uint64_t read_fast_clock(void *)
{
    return machine->now_ns += 100000000;
}

static void a_large_block_waits_if_it_does_not_fit_beside_another(void **)
{
    machine->env.now_ns = read_fast_clock;
    uint64_t began_ns = machine->now_ns;
    budget_await_room(&first, GB(200));
    assert_int_equal(first.worker->announcement.expected_bytes, GB(600));
    assert_int_equal(soft_limit(&second, 0, 100), SCALE - GB(100)); /* a guess lowers no limit */

    machine->sched.options.workers = 16; /* workers without a large block do not matter */
    budget_await_room(&second, GB(100));
    machine->sched.options.workers = MACHINE_WORKERS;
    assert_true(machine->now_ns - began_ns < TURN_NS); /* the node has room for two such blocks */

    budget_end_turn(&second);
    budget_await_room(&second, GB(200));
    assert_true(machine->now_ns - began_ns >= TURN_NS);

    budget_end_turn(&first);
    assert_int_equal(first.worker->announcement.expected_bytes, 0);
}

#define BUDGET_TEST(name) cmocka_unit_test_setup_teardown(name, start, stop)

int main(void)
{
    const struct CMUnitTest tests[] = {
        BUDGET_TEST(one_worker_may_take_all_the_free_memory),
        BUDGET_TEST(a_small_heap_takes_no_measures_on_a_well_filled_node),
        BUDGET_TEST(freed_memory_that_stays_resident_can_be_used_again),
        BUDGET_TEST(a_claim_counts_for_other_workers_until_it_is_used_or_released),
        BUDGET_TEST(a_claim_ends_with_the_decoding_although_the_turn_goes_on),
        BUDGET_TEST(the_claim_of_a_replaced_worker_ends),
        BUDGET_TEST(a_large_block_waits_if_it_does_not_fit_beside_another),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
