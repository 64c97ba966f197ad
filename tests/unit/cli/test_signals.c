/* test_signals.c - how a command handles a stop signal, an immediate duplicate, and a second stop request. */
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <unistd.h>
#include <uv.h>
#include <cmocka.h>

#include "cli/signals.h"
#include "waiting.h"

struct fixture {
    uv_loop_t loop;
    uv_timer_t timer;
    struct signals signals;
    unsigned stops;
    unsigned ends;
};

static void on_stop(void *ctx)
{
    struct fixture *f = ctx;
    f->stops++;
}

static void on_end(void *ctx)
{
    struct fixture *f = ctx;
    f->ends++;
}

static void on_timer(uv_timer_t *timer)
{
    uv_stop(timer->loop);
}

static void turn_for(struct fixture *f, uint64_t ms)
{
    uv_update_time(&f->loop);
    uv_timer_start(&f->timer, on_timer, ms, 0);
    uv_run(&f->loop, UV_RUN_DEFAULT);
}

#define turn_until(f, cond) wait_stepping(cond, turn_for(f, 1))

static int open_all(void **state)
{
    static struct fixture f;
    f = (struct fixture){.signals = {.stop = on_stop, .end_at_once = on_end, .ctx = &f}};
    assert_int_equal(uv_loop_init(&f.loop), 0);
    assert_int_equal(uv_timer_init(&f.loop, &f.timer), 0);
    signals_open(&f.signals, &f.loop);
    *state = &f;
    return 0;
}

static void close_handle(uv_handle_t *handle, void *arg)
{
    (void)arg;
    uv_close(handle, NULL);
}

static int close_all(void **state)
{
    struct fixture *f = *state;
    uv_walk(&f->loop, close_handle, NULL);
    uv_run(&f->loop, UV_RUN_DEFAULT);
    signal(SIGINT, SIG_DFL);
    signal(SIGTERM, SIG_DFL);
    return uv_loop_close(&f->loop);
}

/* Sends two different signals, because the kernel may merge two pending signals of the same kind. */
static void send_twins(void)
{
    kill(getpid(), SIGTERM);
    kill(getpid(), SIGINT);
}

static void duplicate_signals_request_one_stop_with_a_time_limit(void **state)
{
    struct fixture *f = *state;
    send_twins();
    turn_until(f, f->signals.count == 2);
    assert_int_equal(f->stops, 1);
    assert_true(uv_timer_get_due_in(&f->signals.limit) <= SIGNALS_LIMIT_MS);
    turn_until(f, f->ends == 1);
    assert_true(uv_now(&f->loop) - f->signals.first_ms >= SIGNALS_LIMIT_MS);
    assert_int_equal(f->stops, 1);
}

static void second_stop_request_exits_immediately(void **state)
{
    struct fixture *f = *state;
    f->signals.delay_ms = AN_HOUR_MS;
    kill(getpid(), SIGTERM);
    turn_until(f, f->stops == 1);
    turn_for(f, SIGNALS_TWIN_MS + 20);
    kill(getpid(), SIGTERM);
    turn_until(f, f->ends == 1);
    assert_int_equal(f->stops, 1);
}

static void third_signal_exits_immediately(void **state)
{
    struct fixture *f = *state;
    f->signals.delay_ms = AN_HOUR_MS;
    send_twins();
    turn_until(f, f->signals.count == 2);
    kill(getpid(), SIGINT);
    turn_until(f, f->ends == 1);
}

/* Returns false if this thread was delayed for so long that the next signal is no longer a duplicate. */
static bool leaves_right_after_a_signal(struct fixture *f)
{
    kill(getpid(), SIGTERM);
    turn_until(f, f->stops == 1);
    signals_leave(&f->signals);
    return uv_now(&f->loop) - f->signals.first_ms < SIGNALS_TWIN_MS;
}

static void duplicate_signal_after_shutdown_is_ignored(void **state)
{
    struct fixture *f = *state;
    struct sigaction action;
    wait_stepping(leaves_right_after_a_signal(f), (close_all(state), open_all(state)));
    kill(getpid(), SIGTERM);
    assert_int_equal(f->stops, 1);
    assert_int_equal(f->ends, 0);
    sigaction(SIGTERM, NULL, &action);
    assert_true(action.sa_handler == SIG_DFL); /* the next signal terminates the program */
}

static void default_handlers_are_restored_if_no_signal_arrived(void **state)
{
    struct fixture *f = *state;
    struct sigaction action;
    signals_leave(&f->signals);
    sigaction(SIGINT, NULL, &action);
    assert_true(action.sa_handler == SIG_DFL);
    assert_int_equal(f->stops, 0);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, open_all, close_all)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(duplicate_signals_request_one_stop_with_a_time_limit),
        TEST(second_stop_request_exits_immediately),
        TEST(third_signal_exits_immediately),
        TEST(duplicate_signal_after_shutdown_is_ignored),
        TEST(default_handlers_are_restored_if_no_signal_arrived),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
