/* test_metric.c - metrics that C code defines and updates, as Lua sees them. */
#include "hosted.h"

#include <math.h>

#define LIST(...)    ((const char *const[]){__VA_ARGS__, NULL})
#define OPTIONS(...) (&(dz_metric_options){.size = sizeof(dz_metric_options), .type = __VA_ARGS__})

static dz_metric *define(struct hosted *f, const char *name, const dz_metric_options *options)
{
    dz_metric *metric;
    assert_int_equal(dz_host_define_metric(f->host, name, options, &metric), 0);
    return metric;
}

/* Runs Lua code, and then lists the cells of each series in f->heard.last. */
static void run_and_list(struct hosted *f, const char *code)
{
    char script[2048];
    snprintf(script, sizeof script,
             "local dozor, lines = require 'dozor', {}\n"
             "%s\n"
             "for _, m in ipairs(require('dozor.runtime.metrics').read()) do\n"
             "  for _, s in ipairs(m.name:find '^dozor_' and {} or m.series) do\n"
             "    local labels, cells = table.concat(s.labels, ','), table.concat(s.cells, ',')\n"
             "    lines[#lines + 1] = ('%%s(%%s)=%%s'):format(m.name, labels, cells)\n"
             "  end\n"
             "end\n"
             "dozor.cast('recorder', table.concat(lines, ' '))",
             code);
    assert_int_equal(dz_host_start(f->host), 0);
    hosted_recorder(f);
    hosted_run_script(f, script);
    seen_await(&f->heard, 1);
}

static void c_and_lua_update_the_same_series(void **state)
{
    struct hosted *f = *state;
    const dz_metric_options *by_two =
        OPTIONS(DZ_METRIC_COUNTER, .labels = LIST("a", "b"), .help = "\"Lines\"");
    dz_metric *lines = define(f, "lines_total", by_two),
              *level = define(f, "level", OPTIONS(DZ_METRIC_GAUGE));
    dz_metric *took = define(f, "took", OPTIONS(DZ_METRIC_HISTOGRAM));
    define(f, "unused", OPTIONS(DZ_METRIC_COUNTER));
    assert_ptr_equal(define(f, "lines", by_two), lines);
    assert_int_equal(dz_metric_inc(lines, 2, LIST("", "y")) || dz_metric_inc(level, 50, NULL), 0);
    assert_int_equal(dz_metric_set(level, 7, NULL) || dz_metric_inc(level, -3, NULL), 0);
    assert_int_equal(dz_metric_observe(took, 1, NULL) || dz_metric_observe(took, 20, NULL), 0);
    run_and_list(f, "dozor.metrics.counter('lines', { labels = { 'a', 'b' } }):inc { a = '', b = 'y' }\n"
                    "dozor.metrics.gauge('level'):inc()\n"
                    "dozor.metrics.histogram('took'):observe(1)\n"
                    "dozor.metrics.histogram('of_lua', { buckets = { 0.1, 2 } })\n"
                    "dozor.metrics.gauge('bare')");
    assert_string_equal(f->heard.last, "\"bare()=0 level()=5 lines(,y)=3 of_lua()=0,0,0,0 "
                                       "took()=22,0,0,0,0,0,0,0,0,0,2,0,0,0,1 unused()=0\"");
    dz_metric *other;
    define(f, "bare", OPTIONS(DZ_METRIC_GAUGE));
    define(f, "of_lua", OPTIONS(DZ_METRIC_HISTOGRAM, .buckets = (double[]){0.1, 2}, .bucket_count = 2));
    assert_int_equal(dz_host_define_metric(f->host, "of_lua", OPTIONS(DZ_METRIC_HISTOGRAM), &other),
                     ERR_EXIST);
    assert_int_equal(dz_host_define_metric(f->host, "bare", OPTIONS(DZ_METRIC_COUNTER), &other), ERR_EXIST);
    assert_int_equal(dz_host_define_metric(f->host, "lines", OPTIONS(DZ_METRIC_COUNTER), &other), ERR_EXIST);
    assert_int_equal(dz_host_define_metric(f->host, "took_sum", OPTIONS(DZ_METRIC_GAUGE), &other), ERR_EXIST);
    assert_null(other);
}

static void invalid_definitions_are_refused_and_logged(void **state)
{
    struct hosted *f = *state;
    dz_metric *metric;
    const char *names[] = {"", "9lives", "a-b", "dozor_x", NULL};
    const dz_metric_options *options[] = {
        NULL,
        &(dz_metric_options){.type = DZ_METRIC_GAUGE},
        OPTIONS(0),
        OPTIONS(DZ_METRIC_GAUGE, .labels = LIST("node")),
        OPTIONS(DZ_METRIC_GAUGE, .labels = LIST("a", "a")),
        OPTIONS(DZ_METRIC_GAUGE, .labels = LIST("a", "b", "c", "d", "e", "f", "g", "h", "i", "j", "k", "l",
                                                "m", "n", "o", "p", "q")),
        OPTIONS(DZ_METRIC_GAUGE, .max_series = 10001),
        OPTIONS(DZ_METRIC_GAUGE, .buckets = (double[]){1}, .bucket_count = 1),
        OPTIONS(DZ_METRIC_HISTOGRAM, .buckets = (double[]){2, 1}, .bucket_count = 2),
        OPTIONS(DZ_METRIC_HISTOGRAM, .bucket_count = 2),
    };
    for (size_t i = 0; i < sizeof names / sizeof names[0]; i++)
        assert_int_equal(dz_host_define_metric(f->host, names[i], OPTIONS(DZ_METRIC_GAUGE), &metric),
                         ERR_ARGUMENT);
    for (size_t i = 0; i < sizeof options / sizeof options[0]; i++)
        assert_int_equal(dz_host_define_metric(f->host, "m", options[i], &metric), ERR_ARGUMENT);
    assert_non_null(strstr(hosted_log(f), "buckets must be at most 64 ascending"));
}

static void invalid_and_excess_updates_change_nothing(void **state)
{
    struct hosted *f = *state;
    dz_metric *m = define(f, "m", OPTIONS(DZ_METRIC_COUNTER, .labels = LIST("a"), .max_series = 1));
    int results[] = {dz_metric_inc(NULL, 1, NULL),      dz_metric_inc(m, -1, LIST("x")),
                     dz_metric_inc(m, NAN, LIST("x")),  dz_metric_inc(m, 1, NULL),
                     dz_metric_inc(m, 1, LIST(NULL)),   dz_metric_set(m, 1, LIST("x")),
                     dz_metric_observe(m, 1, LIST("x"))};
    for (size_t i = 0; i < sizeof results / sizeof results[0]; i++)
        assert_int_equal(results[i], ERR_ARGUMENT);
    assert_int_equal(dz_metric_inc(m, 1, LIST("first")) || dz_metric_inc(m, 1, LIST("second")), 0);
    run_and_list(f, "");
    assert_string_equal(f->heard.last, "\"m(first)=1\"");
    assert_non_null(strstr(hosted_log(f), "has reached max_series"));
}

static void a_removed_series_frees_its_room(void **state)
{
    struct hosted *f = *state;
    dz_metric *m = define(f, "m", OPTIONS(DZ_METRIC_COUNTER, .labels = LIST("a"), .max_series = 1));
    assert_int_equal(dz_metric_remove(NULL, LIST("first")), ERR_ARGUMENT);
    assert_int_equal(dz_metric_remove(m, NULL), ERR_ARGUMENT);
    assert_int_equal(dz_metric_inc(m, 1, LIST("first")) || dz_metric_remove(m, LIST("first")), 0);
    assert_int_equal(dz_metric_inc(m, 2, LIST("second")) || dz_metric_remove(m, LIST("missing")), 0);
    run_and_list(f, "");
    assert_string_equal(f->heard.last, "\"m(second)=2\"");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        HOSTED_NEW(c_and_lua_update_the_same_series),
        HOSTED_NEW(invalid_definitions_are_refused_and_logged),
        HOSTED_NEW(invalid_and_excess_updates_change_nothing),
        HOSTED_NEW(a_removed_series_frees_its_room),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
