#include "proc/rt.h"

#include "stepped_runtime.h"

static void a_task(struct thread *t, void *arg)
{
    stepped_note(arg, "task on %u", t->index);
}

static void a_task_runs_on_the_thread_it_was_posted_to(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    stepped_init(&runtime);
    thread_post_must(&runtime.threads[0], 2, a_task, &runtime);
    thread_post_must(&runtime.threads[1], 1, a_task, &runtime);
    stepped_expect(&runtime, ""); /* a task never runs synchronously */
    stepped_turn(&runtime);
    stepped_expect(&runtime, "task on 1;task on 2;");
    stepped_fini(&runtime);
}

static void a_copying_task(struct thread *t, void *arg)
{
    struct stepped_runtime *runtime;
    memcpy(&runtime, arg, sizeof runtime);
    stepped_note(runtime, "%s on %u", (const char *)arg + sizeof runtime, t->index);
}

static void task_can_carry_an_inline_argument(void **state)
{
    (void)state;
    struct stepped_runtime runtime, *at = &runtime;
    char bytes[sizeof at + 5];
    stepped_init(&runtime);
    memcpy(bytes, &at, sizeof at);
    memcpy(bytes + sizeof at, "copy", 5);
    assert_int_equal(thread_post_copy(&runtime.threads[0], 2, a_copying_task, bytes, sizeof bytes), 0);
    memset(bytes, 0, sizeof bytes);
    stepped_turn(&runtime);
    stepped_expect(&runtime, "copy on 2;");
    /* A task that never runs is freed with the thread's inbox. */
    assert_int_equal(thread_post_copy(&runtime.threads[0], 2, a_copying_task, "", 1), 0);
    struct mpsc_node *node = mpsc_pop(&runtime.inbox[2]);
    assert_non_null(node);
    msg_free(container_of(node, struct msg, node));
    stepped_fini(&runtime);
}

static void refs_are_unique(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    stepped_init(&runtime);
    uint64_t last = 0;
    for (int i = 0; i < 100; i++) {
        uint64_t ref = rt_next_ref(&runtime.rt);
        assert_true(ref > last);
        last = ref;
    }
    stepped_fini(&runtime);
}

static void all_common_exit_reasons_are_preallocated(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    char text[64];
    stepped_init(&runtime);
    for (int i = 0; i < REASON_COUNT; i++) {
        assert_non_null(runtime.rt.reasons[i]);
        assert_int_equal(term_check(runtime.rt.reasons[i]->data, runtime.rt.reasons[i]->len, 0), 0);
    }
    struct blob *b = runtime.rt.reasons[REASON_NODE_DOWN];
    term_reason_text(b->data, b->len, text, sizeof text);
    assert_string_equal(text, "node_down");
    stepped_fini(&runtime);
}

static void two_hosts_get_different_host_ids(void **state)
{
    (void)state;
    struct env env;
    struct rt a, b;
    env_system(&env);
    assert_int_equal(rt_init(&a, &env, NULL), 0);
    assert_int_equal(rt_init(&b, &env, NULL), 0);
    uint64_t one = nodes_get(&a.nodes, 0)->host_id, other = nodes_get(&b.nodes, 0)->host_id;
    assert_true(one != other);
    assert_true(one < 1ull << 53 && other < 1ull << 53);
    rt_fini(&a);
    rt_fini(&b);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_task_runs_on_the_thread_it_was_posted_to),
        cmocka_unit_test(task_can_carry_an_inline_argument),
        cmocka_unit_test(refs_are_unique),
        cmocka_unit_test(all_common_exit_reasons_are_preallocated),
        cmocka_unit_test(two_hosts_get_different_host_ids),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
