/* test_line_queue.c - a log and a stdout whose reader is slow, has stalled or has gone. */
#include "base/line_queue.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <pthread.h>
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

    /* Resume reading until the report arrives. It follows the pipe's contents, the batch that is being
     * written and the waiting lines, which together can exceed twice LINE_QUEUE_BYTES. */
    size_t got = 0, dropped = 0;
    while (got < 3 * LINE_QUEUE_BYTES && !dropped) {
        ssize_t n = read(ends[0], text + got, 65536);
        assert_true(n > 0);
        got += (size_t)n;
        text[got] = '\0';
        log_info(&log, "back", NULL);
        const char *told = strstr(text + (got > 70000 ? got - 70000 : 0),
                                  "log lines were dropped because the log's reader was too slow lines=");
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

/* ----------------------------------------------------------------------------------------------- stdout -- */

#define WRITERS         8
#define LINES_OF_WRITER 300

/* A queue for a pipe that holds one page. */
struct piped {
    struct line_queue *q;
    int read_fd, write_fd;
};

static struct piped open_piped(void)
{
    int ends[2];
    assert_int_equal(pipe(ends), 0);
    assert_true(fcntl(ends[1], F_SETPIPE_SZ, PIPE_BUF) > 0);
    return (struct piped){.q = line_queue_new(ends[1]), .read_fd = ends[0], .write_fd = ends[1]};
}

/* Closes the reader first, which ends the queue's wait for any remaining lines. */
static void close_piped(struct piped *p)
{
    if (p->read_fd >= 0)
        close(p->read_fd);
    line_queue_delete(p->q, AN_HOUR_MS);
    close(p->write_fd);
}

static struct line_result write_text(struct piped *p, enum line_lane lane, const char *text,
                                     unsigned block_ms)
{
    return line_queue_write(p->q, lane, text, strlen(text), block_ms);
}

/* Reads one line byte by byte, without the dots of `fill`. */
static const char *read_line(struct piped *p)
{
    static char line[4 * PIPE_BUF];
    size_t len = 0;
    do {
        assert_true(len < sizeof line - 1);
        assert_int_equal(read(p->read_fd, line + len, 1), 1);
        len += line[len] != '.';
    } while (len == 0 || line[len - 1] != '\n');

    line[len] = '\0';
    return line;
}

static void caller_writes_at_once_if_there_is_room(void **state)
{
    (void)state;
    struct piped p = open_piped();
    assert_int_equal(write_text(&p, LANE_HOST, "one\n", 0).status, LINES_WRITTEN);

    assert_int_equal(fcntl(p.read_fd, F_SETFL, O_NONBLOCK), 0);
    assert_string_equal(read_line(&p), "one\n");
    close_piped(&p);
}

struct writer {
    struct line_queue *q;
    pthread_t thread;
    int id, refused;
};

/* Every tenth line is too long for one write. */
static int padding_of(int number)
{
    return number % 10 == 0 ? 2 * PIPE_BUF : 20;
}

static void *write_numbered_lines(void *arg)
{
    struct writer *w = arg;
    char line[4 * PIPE_BUF];
    for (int i = 0; i < LINES_OF_WRITER; i++) {
        int len = snprintf(line, sizeof line, "%d %d %0*d\n", w->id, i, padding_of(i), 0);
        enum line_lane lane = w->id % 2 ? LANE_PROGRAMS : LANE_HOST;
        unsigned block_ms = w->id < WRITERS / 2 ? 0 : AN_HOUR_MS;
        w->refused += line_queue_write(w->q, lane, line, (size_t)len, block_ms).status == LINES_REFUSED;
    }
    return NULL;
}

static void slow_reader_gets_whole_lines_in_the_order_of_each_writer(void **state)
{
    (void)state;
    struct piped p = open_piped();
    struct writer writers[WRITERS];
    for (int id = 0; id < WRITERS; id++) {
        writers[id] = (struct writer){.q = p.q, .id = id};
        assert_int_equal(pthread_create(&writers[id].thread, NULL, write_numbered_lines, &writers[id]), 0);
    }

    FILE *reader = fdopen(dup(p.read_fd), "r");
    char small_buffer[128], line[4 * PIPE_BUF], expected[sizeof line];
    int next[WRITERS] = {0};
    setvbuf(reader, small_buffer, _IOFBF, sizeof small_buffer);
    for (int i = 0; i < WRITERS * LINES_OF_WRITER; i++) {
        assert_non_null(fgets(line, sizeof line, reader));
        int id = line[0] - '0';
        assert_in_range(id, 0, WRITERS - 1);
        snprintf(expected, sizeof expected, "%d %d %0*d\n", id, next[id], padding_of(next[id]), 0);
        assert_string_equal(line, expected);
        next[id]++;
    }

    for (int id = 0; id < WRITERS; id++) {
        pthread_join(writers[id].thread, NULL);
        assert_int_equal(writers[id].refused, 0);
    }
    fclose(reader);
    close_piped(&p);
}

static void waiting_line_is_written_without_a_further_call(void **state)
{
    (void)state;
    struct piped p = open_piped();
    fill(p.write_fd);
    struct line_result result = write_text(&p, LANE_HOST, "one\n", 0);
    assert_int_equal(result.status, LINES_WAITING);
    assert_int_equal(line_queue_check(p.q, LANE_HOST, result.position).status, LINES_WAITING);

    assert_string_equal(read_line(&p), "one\n");
    assert_true(line_queue_wait(p.q, AN_HOUR_MS));
    assert_int_equal(line_queue_check(p.q, LANE_HOST, result.position).status, LINES_WRITTEN);
    close_piped(&p);
}

static void flood_in_one_lane_does_not_starve_the_other(void **state)
{
    (void)state;
    struct piped p = open_piped();
    char flood[PIPE_BUF];
    snprintf(flood, sizeof flood, "%0*d\n", PIPE_BUF - 2, 0);
    fill(p.write_fd);
    for (int i = 0; i < 10; i++)
        assert_int_equal(write_text(&p, LANE_PROGRAMS, flood, 0).status, LINES_WAITING);
    assert_int_equal(write_text(&p, LANE_HOST, "printed\n", 0).status, LINES_WAITING);

    assert_string_equal(read_line(&p), flood);
    assert_string_equal(read_line(&p), "printed\n");
    close_piped(&p);
}

static void stalled_reader_blocks_callers_only_once(void **state)
{
    (void)state;
    struct piped p = open_piped();
    fill(p.write_fd);
    uint64_t began = now_ms();
    assert_int_equal(write_text(&p, LANE_HOST, "late\n", 20).status, LINES_WAITING);
    assert_true(now_ms() - began >= 20);
    assert_int_equal(write_text(&p, LANE_HOST, "refused\n", AN_HOUR_MS).status, LINES_REFUSED);
    assert_int_equal(write_text(&p, LANE_HOST, "patient\n", 0).status, LINES_WAITING);

    assert_string_equal(read_line(&p), "late\n");
    assert_string_equal(read_line(&p), "patient\n");
    assert_true(line_queue_wait(p.q, AN_HOUR_MS));
    assert_int_equal(write_text(&p, LANE_HOST, "again\n", AN_HOUR_MS).status, LINES_WRITTEN);
    close_piped(&p);
}

static void full_lane_refuses_lines_and_leaves_the_other_open(void **state)
{
    (void)state;
    static char line[LINE_LANE_BYTES / 16];
    struct piped p = open_piped();
    line[sizeof line - 1] = '\n';
    fill(p.write_fd);
    for (int i = 0; i < 16; i++)
        assert_int_equal(line_queue_write(p.q, LANE_PROGRAMS, line, sizeof line, 0).status, LINES_WAITING);

    assert_int_equal(write_text(&p, LANE_PROGRAMS, "one\n", 0).status, LINES_REFUSED);
    assert_int_equal(write_text(&p, LANE_HOST, "one\n", 0).status, LINES_WAITING);
    close_piped(&p);
}

static void wait_for_a_lane_gives_up_a_stalled_reader(void **state)
{
    (void)state;
    struct piped p = open_piped();
    fill(p.write_fd);
    uint64_t position = write_text(&p, LANE_PROGRAMS, "one\n", 0).position;

    line_queue_wait_for_lane(p.q, LANE_HOST, AN_HOUR_MS, AN_HOUR_MS);
    line_queue_wait_for_lane(p.q, LANE_PROGRAMS, 10, AN_HOUR_MS);
    line_queue_wait_for_lane(p.q, LANE_PROGRAMS, AN_HOUR_MS, 20);
    assert_int_equal(line_queue_check(p.q, LANE_PROGRAMS, position).status, LINES_WAITING);
    close_piped(&p);
}

static void closed_reader_fails_waiting_and_later_lines(void **state)
{
    (void)state;
    struct piped p = open_piped();
    fill(p.write_fd);
    uint64_t position = write_text(&p, LANE_PROGRAMS, "one\n", 0).position;
    close(p.read_fd);
    p.read_fd = -1;

    line_queue_wait_for_lane(p.q, LANE_PROGRAMS, AN_HOUR_MS, AN_HOUR_MS);
    struct line_result results[] = {line_queue_check(p.q, LANE_PROGRAMS, position),
                                    write_text(&p, LANE_HOST, "two\n", AN_HOUR_MS)};
    for (int i = 0; i < 2; i++) {
        assert_int_equal(results[i].status, LINES_FAILED);
        assert_int_equal(results[i].error, EPIPE);
    }
    close_piped(&p);
}

static void write_to_a_pipe_ends_at_a_line_end(void **state)
{
    (void)state;
    struct piped p = open_piped();
    char lines[6001];
    snprintf(lines, sizeof lines, "%02999d\n%02999d\n", 1, 2);
    assert_int_equal(output_try(p.write_fd, lines, 6000), 3000);
    close_piped(&p);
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
        cmocka_unit_test(caller_writes_at_once_if_there_is_room),
        cmocka_unit_test(slow_reader_gets_whole_lines_in_the_order_of_each_writer),
        cmocka_unit_test(waiting_line_is_written_without_a_further_call),
        cmocka_unit_test(flood_in_one_lane_does_not_starve_the_other),
        cmocka_unit_test(stalled_reader_blocks_callers_only_once),
        cmocka_unit_test(full_lane_refuses_lines_and_leaves_the_other_open),
        cmocka_unit_test(wait_for_a_lane_gives_up_a_stalled_reader),
        cmocka_unit_test(closed_reader_fails_waiting_and_later_lines),
        cmocka_unit_test(write_to_a_pipe_ends_at_a_line_end),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
