#include "../base/check.h"
#include <stdio.h>
#include <string.h>
#include "base/err.h"
#include "cluster/detector.h"

static const struct detector_settings settings = {500, 1500, 3000, 10000};

struct trace {
    struct detector d;
    char text[1024];
    bool over;
};

static void start(struct trace *t)
{
    memset(t, 0, sizeof *t);
    detector_start(&t->d, 1000);
}

static void tick(struct trace *t, uint64_t now)
{
    static const char *const names[] = {
        [DETECTOR_SUSPECT] = "suspect", [DETECTOR_RECOVERED] = "recovered",
        [DETECTOR_PROBE] = "probe",     [DETECTOR_DOWN] = "down",
        [DETECTOR_REFUSED] = "refused", [DETECTOR_UNREACHABLE] = "unreachable",
    };
    enum detector_verdict v;
    while (!t->over && (v = detector_tick(&t->d, &settings, now)) != DETECTOR_NOTHING) {
        size_t len = strlen(t->text);
        snprintf(t->text + len, sizeof t->text - len, "%u %s;", (unsigned)now, names[v]);
        t->over = v == DETECTOR_DOWN || v == DETECTOR_REFUSED || v == DETECTOR_UNREACHABLE;
    }
}

/* Advances the time from `from` to `to`, and ticks the detector whenever a tick is due. */
static void run(struct trace *t, uint64_t from, uint64_t to)
{
    for (uint64_t now = from; now <= to && !t->over;) {
        tick(t, now);
        uint64_t next = detector_next(&t->d, &settings);
        now = next > now ? next : now + 1;
    }
}

static void silent_peer_becomes_suspect_and_then_down(void **state)
{
    struct trace t;
    (void)state;
    start(&t);
    run(&t, 1000, 9000);
    assert_string_equal(t.text, "2500 suspect;2500 probe;3000 probe;3500 probe;4000 down;");
}

static void signs_of_life_keep_a_peer_up(void **state)
{
    struct trace t;
    (void)state;
    start(&t);
    for (uint64_t now = 1500; now < 20000; now += 500) {
        detector_received(&t.d, now);
        tick(&t, now + 400);
    }
    assert_string_equal(t.text, "");
}

static void suspect_peer_recovers_when_heard_again(void **state)
{
    struct trace t;
    (void)state;
    start(&t);
    run(&t, 1000, 3200);
    detector_received(&t.d, 3300);
    run(&t, 3300, 4700);
    assert_string_equal(t.text, "2500 suspect;2500 probe;3000 probe;3300 recovered;");
}

static void closed_link_makes_the_peer_suspect_until_it_reconnects(void **state)
{
    struct trace t;
    (void)state;
    start(&t);
    detector_closed(&t.d, false);
    tick(&t, 1200);
    detector_resumed(&t.d, 1500);
    tick(&t, 1500);
    assert_string_equal(t.text, "1200 suspect;1200 probe;1500 recovered;");
}

static void refused_reconnect_marks_the_peer_down_immediately(void **state)
{
    struct trace t;
    (void)state;
    start(&t);
    detector_closed(&t.d, false);
    detector_closed(&t.d, true);
    assert_int_equal(detector_next(&t.d, &settings), 0);
    tick(&t, 1001);
    assert_string_equal(t.text, "1001 refused;");
}

static void a_peer_that_others_hear_is_unreachable_only_after_ten_seconds(void **state)
{
    struct trace t;
    (void)state;
    start(&t);
    run(&t, 1000, 2600);
    for (uint64_t now = 2700; now < 11000 && !t.over; now += 500) {
        detector_reached(&t.d, now - 100);
        tick(&t, now);
    }
    t.text[0] = 0;
    run(&t, 11000, 12000);
    assert_string_equal(t.text, "11000 unreachable;");
}

static void peer_is_down_only_if_no_other_node_hears_it(void **state)
{
    struct trace t;
    (void)state;
    start(&t);
    run(&t, 1000, 2600);
    detector_reached(&t.d, 2600);
    t.text[0] = 0;
    run(&t, 2600, 5599);
    assert_null(strstr(t.text, "down"));
    run(&t, 5600, 6000);
    assert_non_null(strstr(t.text, "5600 down;"));
}

static void local_pause_does_not_count_as_peer_silence(void **state)
{
    struct trace t;
    (void)state;
    start(&t);
    detector_stalled(&t.d, 60000, 61000);
    tick(&t, 61000);
    assert_string_equal(t.text, "");
    run(&t, 61000, 70000);
    assert_non_null(strstr(t.text, "64000 down;"));
}

static void an_older_sign_of_life_changes_nothing(void **state)
{
    struct trace t;
    (void)state;
    start(&t);
    detector_received(&t.d, 900);
    assert_int_equal(t.d.received_ms, 1000);
    detector_stalled(&t.d, 500, 2000);
    detector_received(&t.d, 1200);
    assert_int_equal(t.d.adjusted_ms, 1500);
}

static void inconsistent_timeouts_are_rejected(void **state)
{
    const char *why;
    struct detector_settings s = settings;
    (void)state;
    assert_int_equal(detector_check(&s, &why), 0);
    assert_null(why);
    s.heartbeat_ms = 5;
    assert_int_equal(detector_check(&s, &why), ERR_CONFIG);
    s = settings;
    s.down_ms = 1500;
    assert_int_equal(detector_check(&s, &why), ERR_CONFIG);
    assert_string_equal(why, "down_after_ms must be greater than suspect_after_ms");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(silent_peer_becomes_suspect_and_then_down),
        cmocka_unit_test(signs_of_life_keep_a_peer_up),
        cmocka_unit_test(suspect_peer_recovers_when_heard_again),
        cmocka_unit_test(closed_link_makes_the_peer_suspect_until_it_reconnects),
        cmocka_unit_test(refused_reconnect_marks_the_peer_down_immediately),
        cmocka_unit_test(a_peer_that_others_hear_is_unreachable_only_after_ten_seconds),
        cmocka_unit_test(peer_is_down_only_if_no_other_node_hears_it),
        cmocka_unit_test(local_pause_does_not_count_as_peer_silence),
        cmocka_unit_test(an_older_sign_of_life_changes_nothing),
        cmocka_unit_test(inconsistent_timeouts_are_rejected),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
