/* test_timing.c - requests are counted under their own route and duration. */
#include "../base/check.h"

#include "serve/timing.h"

static uint64_t now_ns(void *ctx)
{
    (void)ctx;
    return 20000000000u;
}

static void pipelined_requests_keep_their_start_and_route(void **state)
{
    (void)state;
    struct metrics all;
    struct timings *t = NULL;
    struct env env = {.now_ns = now_ns};
    struct rt rt = {.env = &env};
    struct thread thread = {.rt = &rt};
    metrics_init(&all);
    struct metric *requests = timing_define(&all);
    struct series *a = timing_series(requests, "s", "a", 1), *b = timing_series(requests, "s", "b", 1);
    for (uint64_t n = 7; n <= 11; n++)
        timing_begin(&t, &thread, 7, &(struct timing){.number = n, .began_ns = n * 1000000000u, .series = a});
    timing_set_route(t, 8, b, "b");
    timing_set_route(t, 99, b, "b");
    for (uint64_t n = 7; n <= 11; n++) {
        thread.index = (uint32_t)n;
        timing_end(t, &thread, n, n == 8 ? 503 : 200);
    }
    assert_true(metrics_get(a, 1) == 4 && metrics_get(a, 4) == 0 && metrics_get(b, 4) == 1);
    assert_float_equal(metrics_get(a, 5), 13 + 11 + 10 + 9, 1e-6);
    assert_true(metrics_get(b, requests->spec.cells - 1) == 1); /* 12 s is beyond the last bound */
    timings_delete(t, &thread);
    metrics_fini(&all);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(pipelined_requests_keep_their_start_and_route),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
