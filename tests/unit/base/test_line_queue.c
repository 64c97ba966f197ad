/* test_line_queue.c - a log whose reader stalls, either temporarily or forever. */
#include "base/line_queue.h"

#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "base/env.h"
#include "base/log.h"
#include "base/output.h"
#include "check.h"
#include "waiting.h"

static void fill(int fd)
{
    char text[4096];
    memset(text, '.', sizeof text);
    while (output_try(fd, text, sizeof text) > 0)
        ;
}

static uint64_t now_ms(void)
{
    struct timespec t;
    clock_gettime(CLOCK_MONOTONIC, &t);
    return (uint64_t)t.tv_sec * 1000 + (uint64_t)t.tv_nsec / 1000000;
}

static void closing_waits_for_queued_lines(void **state)
{
    (void)state;
    int ends[2];
    char text[64] = "";
    assert_int_equal(pipe(ends), 0);
    struct line_queue *q = line_queue_new(ends[1]);
    line_queue_push(q, "one\n", 4);
    line_queue_push(q, "two\n", 4);
    line_queue_delete(q, AN_HOUR_MS);
    assert_int_equal(read(ends[0], text, sizeof text - 1), 8);
    assert_string_equal(text, "one\ntwo\n");
    close(ends[0]);
    close(ends[1]);
}

static void empty_queue_closes_immediately(void **state)
{
    (void)state;
    line_queue_delete(line_queue_new(-1), AN_HOUR_MS);
    line_queue_delete(NULL, AN_HOUR_MS);
}

static void stalled_reader_blocks_no_writer(void **state)
{
    (void)state;
    int ends[2];
    assert_int_equal(pipe(ends), 0);
    fill(ends[1]);
    struct line_queue *q = line_queue_new(ends[1]);
    uint64_t began = now_ms();
    line_queue_push(q, "lost\n", 5);
    line_queue_delete(q, 50);
    assert_true(now_ms() - began >=
                50); /* nothing reads the pipe, so a blocked writer would never get here */
    close(ends[0]);  /* this also unblocks the log thread */
    close(ends[1]);
}

static void first_line_after_a_stall_reports_the_number_dropped(void **state)
{
    (void)state;
    int ends[2];
    static char text[4 * LINE_QUEUE_BYTES];
    char line[1000];
    struct env env;
    struct log log;
    struct log_fd to = {.env = &env};
    assert_int_equal(pipe(ends), 0);
    fill(ends[1]);
    env_system(&env);
    to.fd = ends[1];
    to.queue = line_queue_new(ends[1]);
    log_init_fd(&log, &to, LOG_INFO);
    memset(line, 'x', sizeof line - 1);
    line[sizeof line - 1] = '\0';
    size_t sent = 3 * LINE_QUEUE_BYTES / sizeof line;
    for (size_t i = 0; i < sent; i++)
        log_info(&log, line, NULL);
    /* Resume reading until there is room for another line. */
    size_t got = 0, dropped = 0;
    while (got < 2 * LINE_QUEUE_BYTES && !dropped) {
        ssize_t n = read(ends[0], text + got, 65536);
        assert_true(n > 0);
        got += (size_t)n;
        text[got] = '\0';
        log_info(&log, "back", NULL);
        const char *told =
            strstr(text, "log lines were dropped because the log's reader was too slow lines=");
        if (told)
            assert_int_equal(sscanf(strrchr(told, '=') + 1, "%zu", &dropped), 1);
    }
    assert_in_range(dropped, 1, sent + 100);
    close(ends[0]);
    line_queue_delete(to.queue, AN_HOUR_MS);
    close(ends[1]);
}

static void fatal_error_is_written_even_if_the_queue_is_full(void **state)
{
    (void)state;
    int ends[2];
    static char text[4 * LINE_QUEUE_BYTES];
    char line[1000];
    struct env env;
    struct log log;
    struct log_fd to = {.env = &env};
    assert_int_equal(pipe(ends), 0);
    fill(ends[1]);
    env_system(&env);
    to.fd = ends[1];
    to.queue = line_queue_new(ends[1]);
    log_init_fd(&log, &to, LOG_INFO);
    memset(line, 'x', sizeof line - 1);
    line[sizeof line - 1] = '\0';
    for (size_t i = 0; i < 3 * LINE_QUEUE_BYTES / sizeof line; i++)
        log_info(&log, line, NULL);
    log_fd_failure(&to, "the reason", ""); /* also reports the dropped lines */
    size_t got = 0;
    do {
        ssize_t n = read(ends[0], text + got, 65536);
        assert_true(n > 0);
        got += (size_t)n;
        text[got] = '\0';
    } while (got < sizeof text - 65537 &&
             !strstr(text + (got > 70000 ? got - 70000 : 0), "dozor: the reason\n"));
    assert_non_null(strstr(text, "lines were dropped"));
    assert_non_null(strstr(text, "dozor: the reason\n"));
    close(ends[0]);
    line_queue_delete(to.queue, AN_HOUR_MS);
    close(ends[1]);
}

int main(void)
{
    signal(SIGPIPE, SIG_IGN);
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(closing_waits_for_queued_lines),
        cmocka_unit_test(empty_queue_closes_immediately),
        cmocka_unit_test(stalled_reader_blocks_no_writer),
        cmocka_unit_test(first_line_after_a_stall_reports_the_number_dropped),
        cmocka_unit_test(fatal_error_is_written_even_if_the_queue_is_full),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
