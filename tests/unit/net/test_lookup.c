/* test_lookup.c - DNS lookups, which run on other threads so that no caller blocks. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include <semaphore.h>
#include <stdatomic.h>
#include <string.h>
#include <sys/socket.h>
#include "net/lookup.h"

static void on_answer(void *ctx)
{
    sem_post(ctx);
}

static void lookup_returns_addresses_or_an_error(void **state)
{
    (void)state;
    struct lookup *l;
    const char *why = NULL;
    sem_t answered;
    sem_init(&answered, 0, 0);
    assert_int_equal(lookup_new(&l, "127.1", on_answer, &answered), 0);
    sem_wait(&answered);
    assert_true(lookup_is_done(l));
    const struct addrinfo *list = lookup_addresses(l, &why);
    assert_non_null(list);
    assert_int_equal(list->ai_family, AF_INET);
    assert_null(list->ai_next);
    lookup_delete(l);
    assert_int_equal(lookup_new(&l, "no such host", on_answer, &answered), 0);
    sem_wait(&answered);
    assert_null(lookup_addresses(l, &why));
    assert_true(strlen(why) > 0);
    lookup_delete(l);
    sem_destroy(&answered);
}

struct caller {
    atomic_bool gone;
    atomic_int late;
};

static void on_late_answer(void *ctx)
{
    struct caller *c = ctx;
    atomic_fetch_add(&c->late, atomic_load(&c->gone));
}

/* The lookup may be deleted before, during or after its thread's query. */
static void cancelled_lookup_gets_no_callback(void **state)
{
    static struct caller callers[200];
    (void)state;
    for (size_t i = 0; i < sizeof(callers) / sizeof(callers[0]); i++) {
        struct lookup *l;
        assert_int_equal(lookup_new(&l, "127.1", on_late_answer, &callers[i]), 0);
        while (i % 2 && !lookup_is_done(l))
            ;
        lookup_delete(l);
        atomic_store(&callers[i].gone, true);
    }
    for (size_t i = 0; i < sizeof(callers) / sizeof(callers[0]); i++)
        assert_int_equal(atomic_load(&callers[i].late), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(lookup_returns_addresses_or_an_error),
        cmocka_unit_test(cancelled_lookup_gets_no_callback),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
