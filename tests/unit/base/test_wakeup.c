/* test_wakeup.c - callbacks that other threads request on an event loop. */
#include "base/wakeup.h"

#include <fcntl.h>
#include <pthread.h>
#include <sys/resource.h>

#include "check.h"

#define SENDERS 4
#define EACH    5000

struct counter {
    struct wakeup wakeup; /* must be the first member */
    uv_loop_t loop;
    _Atomic int sent;
    int seen; /* the value of `sent` at the last callback */
    int callbacks;
};

static void count(struct wakeup *w)
{
    struct counter *c = (struct counter *)w;
    c->seen = atomic_load_explicit(&c->sent, memory_order_relaxed);
    c->callbacks++;
}

static void open_counter(struct counter *c, void (*callback)(struct wakeup *w))
{
    assert_int_equal(uv_loop_init(&c->loop), 0);
    assert_int_equal(wakeup_init(&c->wakeup, &c->loop, callback), 0);
}

static void close_counter(struct counter *c)
{
    int fd = c->wakeup.fd;
    uv_close((uv_handle_t *)&c->wakeup.poll, NULL);
    assert_int_equal(uv_run(&c->loop, UV_RUN_DEFAULT), 0);
    wakeup_fini(&c->wakeup);

    assert_int_equal(fcntl(fd, F_GETFD), -1);
    assert_int_equal(uv_loop_close(&c->loop), 0);
}

static void sends_before_a_callback_share_it(void **state)
{
    (void)state;
    struct counter c = {0};
    open_counter(&c, count);

    wakeup_send(&c.wakeup);
    wakeup_send(&c.wakeup);
    uv_run(&c.loop, UV_RUN_NOWAIT);
    uv_run(&c.loop, UV_RUN_NOWAIT);
    assert_int_equal(c.callbacks, 1);

    close_counter(&c);
}

static void count_and_send(struct wakeup *w)
{
    count(w);
    wakeup_send(w);
}

static void a_send_during_the_callback_causes_another(void **state)
{
    (void)state;
    struct counter c = {0};
    open_counter(&c, count_and_send);

    wakeup_send(&c.wakeup);
    for (int i = 1; i <= 3; i++) {
        uv_run(&c.loop, UV_RUN_NOWAIT);
        assert_int_equal(c.callbacks, i);
    }

    close_counter(&c);
}

static void *send_many(void *arg)
{
    struct counter *c = arg;
    for (int i = 0; i < EACH; i++) {
        atomic_fetch_add_explicit(&c->sent, 1, memory_order_relaxed);
        wakeup_send(&c->wakeup);
    }
    return NULL;
}

/* The loop would block for ever if a send were lost. */
static void a_callback_follows_the_last_send_of_every_thread(void **state)
{
    (void)state;
    struct counter c = {0};
    pthread_t threads[SENDERS];
    open_counter(&c, count);

    for (int i = 0; i < SENDERS; i++)
        assert_int_equal(pthread_create(&threads[i], NULL, send_many, &c), 0);
    while (c.seen < SENDERS * EACH)
        uv_run(&c.loop, UV_RUN_ONCE);
    for (int i = 0; i < SENDERS; i++)
        pthread_join(threads[i], NULL);

    close_counter(&c);
}

static void a_lack_of_descriptors_leaves_nothing_to_close(void **state)
{
    (void)state;
    struct counter c = {0};
    struct rlimit usual;
    assert_int_equal(uv_loop_init(&c.loop), 0);
    assert_int_equal(getrlimit(RLIMIT_NOFILE, &usual), 0);

    assert_int_equal(setrlimit(RLIMIT_NOFILE, &(struct rlimit){0, usual.rlim_max}), 0);
    int err = wakeup_init(&c.wakeup, &c.loop, count);
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &usual), 0);

    assert_int_equal(err, UV_EMFILE);
    assert_int_equal(uv_loop_close(&c.loop), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(sends_before_a_callback_share_it),
        cmocka_unit_test(a_send_during_the_callback_causes_another),
        cmocka_unit_test(a_callback_follows_the_last_send_of_every_thread),
        cmocka_unit_test(a_lack_of_descriptors_leaves_nothing_to_close),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
