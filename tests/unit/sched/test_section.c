/* test_section.c - locking a thread out of the core while it repeatedly enters and leaves. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>
#include <pthread.h>
#include <sched.h>

#include "sched/section.h"

#define ROUNDS 50

static void nested_enter_and_leave_restore_the_previous_state(void **state)
{
    (void)state;
    struct section s = {0};
    assert_true(section_is_empty(&s));
    assert_false(section_enter(&s));
    assert_true(section_enter(&s));
    section_leave(&s, true);
    assert_false(section_is_empty(&s));
    section_leave(&s, false);
    assert_true(section_is_empty(&s));
    assert_false(section_is_closed(&s));
}

/* `first` and `second` are equal whenever no thread is inside the section. */
struct visitor {
    struct section section;
    uint64_t first, second;
    _Atomic uint64_t visits;
};

static void *come_and_go(void *arg)
{
    struct visitor *v = arg;
    for (;;) {
        bool before = section_enter(&v->section);
        *(volatile uint64_t *)&v->first += 1;
        *(volatile uint64_t *)&v->second += 1;
        section_leave(&v->section, before);
        atomic_fetch_add_explicit(&v->visits, 1, memory_order_relaxed);
    }
    return NULL;
}

static void no_thread_enters_a_closed_and_empty_section(void **state)
{
    (void)state;
    static struct visitor visitors[ROUNDS]; /* static, because their threads stay blocked forever */
    section_prepare();
    for (int i = 0; i < ROUNDS; i++) {
        struct visitor *v = &visitors[i];
        pthread_t thread;
        assert_int_equal(pthread_create(&thread, NULL, come_and_go, v), 0);
        pthread_detach(thread);
        while (atomic_load(&v->visits) < 100)
            sched_yield();
        section_close(&v->section);
        while (!section_is_empty(&v->section))
            sched_yield();
        uint64_t first = v->first;
        assert_int_equal(v->second, first);
        for (int j = 0; j < 10; j++)
            sched_yield();
        assert_int_equal(v->first, first);
        assert_int_equal(v->second, first);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(nested_enter_and_leave_restore_the_previous_state),
        cmocka_unit_test(no_thread_enters_a_closed_and_empty_section),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
