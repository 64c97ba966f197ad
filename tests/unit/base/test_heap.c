#include "base/heap.h"

#include "base/hash.h"
#include "check.h"
#include "seed.h"

#define NODES 500
#define STEPS 20000

struct model {
    struct heap heap;
    struct heap_node nodes[NODES];
    uint64_t pushed[NODES]; /* 0: not in the heap */
    uint64_t now;
    uint32_t count;
};

/* Returns the node with the lowest key. Ties go to the node that was pushed first. */
static struct heap_node *model_top(struct model *m)
{
    int best = -1;
    for (int i = 0; i < NODES; i++)
        if (m->pushed[i] && (best < 0 || m->nodes[i].key < m->nodes[best].key ||
                             (m->nodes[i].key == m->nodes[best].key && m->pushed[i] < m->pushed[best])))
            best = i;
    return best < 0 ? NULL : &m->nodes[best];
}

static void check_places(const struct model *m)
{
    assert_int_equal(m->heap.count, m->count);
    for (uint32_t i = 0; i < m->heap.count; i++)
        assert_int_equal(m->heap.nodes[i]->place, i);
}

static void model_push(struct model *m, uint32_t i, uint64_t key)
{
    assert_int_equal(heap_push(&m->heap, &m->nodes[i], key), 0);
    m->pushed[i] = ++m->now;
    m->count++;
}

static void model_out(struct model *m, const struct heap_node *n)
{
    m->pushed[n - m->nodes] = 0;
    m->count--;
    assert_false(heap_holds(n));
}

static void model_init(struct model *m)
{
    heap_init(&m->heap);
    for (int i = 0; i < NODES; i++)
        heap_node_init(&m->nodes[i]);
}

static void random_step(struct model *m, uint64_t random, bool grow)
{
    uint32_t i = (uint32_t)(random >> 32) % NODES;
    assert_int_equal(heap_holds(&m->nodes[i]), m->pushed[i] != 0);
    if (m->pushed[i] && random % 4) {
        heap_remove(&m->heap, &m->nodes[i]);
        model_out(m, &m->nodes[i]);
    } else if (!m->pushed[i] && (grow || random % 3 == 0)) {
        model_push(m, i, (random >> 8) % 64);
    } else {
        struct heap_node *expected = model_top(m);
        assert_ptr_equal(heap_pop(&m->heap), expected);
        if (expected)
            model_out(m, expected);
    }
}

static void heap_matches_the_reference_model(void **state)
{
    (void)state;
    struct model m = {.now = 0};
    uint64_t seed = test_seed(21);
    model_init(&m);
    for (int step = 0; step < STEPS; step++) {
        random_step(&m, hash_random(&seed), (step / 2000) % 2 == 0);
        if (step % 53 == 0) {
            assert_ptr_equal(heap_top(&m.heap), model_top(&m));
            check_places(&m);
        }
    }
    while (m.count > 0) {
        struct heap_node *expected = model_top(&m);
        assert_ptr_equal(heap_pop(&m.heap), expected);
        model_out(&m, expected);
    }
    assert_null(heap_pop(&m.heap));
    heap_fini(&m.heap);
}

static void equal_times_pop_in_insertion_order(void **state)
{
    (void)state;
    struct model m = {.now = 0};
    model_init(&m);
    for (uint32_t i = 0; i < NODES; i++)
        model_push(&m, (i * 7) % NODES, 5);
    for (uint32_t i = 0; i < NODES; i++)
        assert_ptr_equal(heap_pop(&m.heap), &m.nodes[(i * 7) % NODES]);
    heap_fini(&m.heap);
}

static void operations_on_an_empty_heap_are_safe(void **state)
{
    (void)state;
    struct heap h;
    struct heap_node n;
    heap_init(&h);
    heap_node_init(&n);
    assert_null(heap_top(&h));
    assert_null(heap_pop(&h));
    heap_remove(&h, &n);
    assert_false(heap_holds(&n));
    heap_fini(&h);
}

static void extreme_times_keep_their_order(void **state)
{
    (void)state;
    struct heap h;
    struct heap_node n[3];
    const uint64_t keys[3] = {UINT64_MAX, 0, UINT64_MAX - 1};
    heap_init(&h);
    for (int i = 0; i < 3; i++) {
        heap_node_init(&n[i]);
        assert_int_equal(heap_push(&h, &n[i], keys[i]), 0);
    }
    assert_ptr_equal(heap_pop(&h), &n[1]);
    assert_ptr_equal(heap_pop(&h), &n[2]);
    assert_ptr_equal(heap_pop(&h), &n[0]);
    heap_fini(&h);
}

static void destroying_a_heap_detaches_its_nodes(void **state)
{
    (void)state;
    struct heap h;
    struct heap_node n;
    heap_init(&h);
    heap_node_init(&n);
    assert_int_equal(heap_push(&h, &n, 1), 0);
    heap_fini(&h);
    assert_false(heap_holds(&n));
    assert_int_equal(heap_push(&h, &n, 2), 0);
    assert_ptr_equal(heap_top(&h), &n);
    heap_fini(&h);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(heap_matches_the_reference_model),
        cmocka_unit_test(equal_times_pop_in_insertion_order),
        cmocka_unit_test(operations_on_an_empty_heap_are_safe),
        cmocka_unit_test(extreme_times_keep_their_order),
        cmocka_unit_test(destroying_a_heap_detaches_its_nodes),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
