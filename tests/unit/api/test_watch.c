/* test_watch.c - dz_context_watch_fd, in plain and in durable processes. */
#include "ledger.h"

#include <sys/socket.h>

#define PLAIN   "<@plain/a>"
#define DURABLE "<@ledgers/a>"

/* With one worker, all processes share one table of descriptors. */
static int setup(void **state)
{
    dz_process supervisor;
    ledger_setup_with(state, 1);
    const char *spec = "{ name = \"plain\", children = { { id = \"a\", behavior = \"tally\" } } }";
    return hosted_supervise(*state, spec, &supervisor);
}

static int watch(struct hosted *f, const char *address, int fd, unsigned events)
{
    char message[80];
    snprintf(message, sizeof message, "{ op = \"watch\", fd = %d, events = %u }", fd, events);
    return (int)call_number(f, address, message);
}

/* Waits for the next message, which must be the only one since the last check. */
static void expect_ready(struct hosted *f, int fd, bool readable, bool writable)
{
    char expected[80];
    snprintf(expected, sizeof expected, "\"ready %d %d %d\";", fd, readable, writable);
    seen_await(&f->heard, 1);
    assert_string_equal(f->heard.all, expected);
    seen_clear(&f->heard);
}

static void a_watch_gives_one_message_unless_it_is_replaced_or_cancelled(void **state)
{
    struct hosted *f = *state;
    const char *addresses[] = {PLAIN, DURABLE};
    for (int i = 0; i < 2; i++) {
        int pair[2], other[2];
        assert_true(socketpair(AF_UNIX, SOCK_STREAM, 0, pair) == 0 && pipe(other) == 0);
        assert_int_equal(watch(f, addresses[i], pair[0], DZ_READABLE), 0);
        assert_int_equal(watch(f, addresses[i], pair[0], DZ_READABLE | DZ_WRITABLE), 0);
        expect_ready(f, pair[0], false, true);
        assert_int_equal(watch(f, addresses[i], pair[0], DZ_READABLE), 0);
        assert_int_equal(write(pair[1], "x", 1), 1);
        expect_ready(f, pair[0], true, false);
        assert_int_equal(watch(f, addresses[i], pair[1], DZ_READABLE) || watch(f, addresses[i], pair[1], 0),
                         0);
        assert_int_equal(write(pair[0], "x", 1), 1);
        assert_int_equal(watch(f, addresses[i], other[0], DZ_READABLE), 0);
        close(other[1]);
        expect_ready(f, other[0], true, false);
        close(pair[0]), close(pair[1]), close(other[0]);
    }
}

static void a_descriptor_is_free_again_when_its_process_ends_or_it_is_closed(void **state)
{
    struct hosted *f = *state;
    int first[2], second[2];
    assert_true(pipe(first) == 0 && pipe(second) == 0);
    assert_int_equal(watch(f, PLAIN, first[0], DZ_READABLE), 0);
    assert_int_equal(watch(f, DURABLE, first[0], DZ_READABLE), ERR_SOCKETBUSY);
    assert_int_equal(call_with(f, PLAIN, "{ op = \"crash\" }", NULL, NULL), ERR_CALLFAILED);
    assert_int_equal(watch(f, DURABLE, first[0], DZ_READABLE), 0);
    assert_int_equal(call_with(f, DURABLE, "{ op = \"crash\" }", NULL, NULL), ERR_CALLFAILED);
    assert_int_equal(watch(f, PLAIN, first[0], DZ_READABLE), 0);
    assert_int_equal(dup2(second[0], first[0]),
                     first[0]); /* closes the watched pipe, and reuses its number */
    assert_int_equal(watch(f, DURABLE, first[0], DZ_READABLE), 0);
    assert_int_equal(write(second[1], "x", 1), 1);
    expect_ready(f, first[0], true, false);
    close(first[0]), close(first[1]), close(second[0]), close(second[1]);
}

static void a_file_is_always_ready_and_a_closed_descriptor_is_refused(void **state)
{
    struct hosted *f = *state;
    assert_int_equal(watch(f, PLAIN, f->log, DZ_READABLE), 0);
    expect_ready(f, f->log, true, false);
    assert_int_equal(watch(f, PLAIN, f->log, 4), ERR_ARGUMENT);
    assert_int_equal(watch(f, PLAIN, -1, DZ_READABLE), ERR_ARGUMENT);
    assert_int_equal(watch(f, PLAIN, INT32_MAX, DZ_READABLE), ERR_ARGUMENT);
}

static bool two_are_alive(struct hosted *f)
{
    (void)f;
    return ledgers_alive == 2;
}

static bool one_is_alive(struct hosted *f)
{
    (void)f;
    return ledgers_alive == 1;
}

static void a_unit_sleeps_only_without_a_watch(void **state)
{
    struct hosted *f = *state;
    int fds[2];
    const char *spec =
        "{ name = \"naps\", child_template = { behavior = \"ledger\" }, idle_timeout_ms = 20 }";
    assert_true(pipe(fds) == 0 && start_shared(f, spec, NULL) == 0);
    assert_int_equal(watch(f, "<@naps/watching>", fds[0], DZ_READABLE), 0);
    call_number(f, "<@naps/idle>", "{}");
    hosted_until(f, two_are_alive); /* PLAIN and the unit that is watching */
    close(fds[1]);
    expect_ready(f, fds[0], true, false);
    hosted_until(f, one_is_alive);
    close(fds[0]);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, ledger_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_watch_gives_one_message_unless_it_is_replaced_or_cancelled),
        TEST(a_descriptor_is_free_again_when_its_process_ends_or_it_is_closed),
        TEST(a_file_is_always_ready_and_a_closed_descriptor_is_refused),
        TEST(a_unit_sleeps_only_without_a_watch),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
