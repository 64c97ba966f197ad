/* test_tracer.c - sampling, and the limits of spans and of their queue. spec/export_spec.lua decodes the spans. */
#include "../base/check.h"

#include <stdlib.h>
#include <string.h>
#include "proc/tracer.h"

struct scene {
    struct env env;
    struct rt rt;
    struct thread thread;
};

static void begin(struct scene *s, const char *sampler)
{
    setenv("OTEL_EXPORTER_OTLP_ENDPOINT", "http://127.0.0.1:1", 1);
    setenv("OTEL_TRACES_SAMPLER", sampler, 1);
    setenv("OTEL_TRACES_SAMPLER_ARG", "0.25", 1);
    env_system(&s->env);
    s->rt = (struct rt){.env = &s->env, .tracer = tracer_from_environment(NULL)};
    s->thread = (struct thread){.rt = &s->rt};
}

static unsigned count_sampled(struct scene *s, const struct trace *parent, bool is_trusted)
{
    unsigned count = 0;
    for (int i = 0; i < 10000; i++) {
        struct trace *trace = tracer_begin_request(&s->thread, parent, is_trusted);
        count += tracer_records(&s->rt, trace);
        trace_unref(trace);
    }
    return count;
}

static void a_stranger_cannot_choose_to_be_sampled(void **state)
{
    (void)state;
    static const uint64_t lowest_id[] = {0, 1};
    struct scene s;
    begin(&s, "parentbased_traceidratio");
    struct trace *parent = trace_new(lowest_id, 1, TRACE_SAMPLED, NULL, 0);
    assert_in_range(count_sampled(&s, NULL, false), 2000, 3000);
    assert_in_range(count_sampled(&s, parent, false), 2000, 3000);
    assert_int_equal(count_sampled(&s, parent, true), 10000);
    trace_unref(parent);
    tracer_delete(s.rt.tracer);
}

static void a_full_queue_counts_the_spans_that_it_drops(void **state)
{
    (void)state;
    enum { SPANS = 2500 };
    char text[1000] = "";
    struct scene s;
    struct span_batch batch;
    begin(&s, "always_on");
    memset(text, 'x', sizeof text - 1);
    struct trace *trace = tracer_begin_trace(&s.thread);
    for (int i = 0; i < SPANS; i++) {
        struct span *span = span_begin(trace, 0, SPAN_INTERNAL, env_now_ns(&s.env));
        for (int n = 0; n < 20; n++) /* more than a span has room for */
            span_add_string(span, text, text);
        span_set_name(span, text, text);
        span_end(&s.thread, span, text);
    }
    uint64_t dropped = 0, taken = 0, batches = 0;
    do {
        dropped += tracer_take(s.rt.tracer, &batch);
        taken += batch.count;
        batches++;
        assert_true(batch.bytes.len <= TRACER_BATCH_BYTES);
        buf_fini(&batch.bytes);
    } while (batch.is_full);
    assert_int_equal(batches, TRACER_BATCHES);
    assert_true(dropped > 0 && dropped + taken == SPANS);
    trace_unref(trace);
    tracer_delete(s.rt.tracer);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_stranger_cannot_choose_to_be_sampled),
        cmocka_unit_test(a_full_queue_counts_the_spans_that_it_drops),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
