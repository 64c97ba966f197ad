/* One thread at a time writes, and it releases the lock for the system call. That thread is a caller of
 * line_queue_write or the writer thread; `fd_state` says who may be next:
 *
 *     FD_READY --any thread begins a write--> FD_BUSY --the write finds no room--> FD_FULL
 *              <------the write returns------         <--the writer thread retries--
 */
#include "base/line_queue.h"

#include <pthread.h>
#include <signal.h>
#include <stdint.h>
#include <stdio.h>
#include <stdio_ext.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "base/alloc.h"
#include "base/buf.h"
#include "base/log_tail.h"
#include "base/output.h"
#include "base/signal_stack.h"

#define NOTE_BYTES      512u /* room for the line that reports the number of dropped lines */
#define LOOK_EVERY_MS   100  /* how often a blocked writer checks whether the queue was abandoned */
#define BUSY_WAIT_MS    2u   /* how long callers wait for another thread's write, which is usually brief */
#define BURST_WRITES    4u
#define BURST_PAUSE_NS  500000
#define MAX_SPARE_BYTES (2u << 20) /* a larger buffer is freed once it is empty */

enum fd_state { FD_READY, FD_BUSY, FD_FULL };

enum fd_kind {
    KIND_UNKNOWN,
    KIND_FILE,   /* always has room, which saves a poll for each line */
    KIND_POLLED, /* may have a slow reader */
};

enum queue_state {
    QUEUE_OPEN,
    QUEUE_CLOSING,   /* the writer thread must exit, and is joined */
    QUEUE_ABANDONED, /* the writer thread is detached, and must free the queue */
};

/* New lines are appended to `waiting` while `batch` is being written. */
struct lane {
    struct buf waiting, batch;
    size_t batch_done; /* the number of bytes of `batch` that have been written */
    uint64_t queued;   /* the position after the last line */
    uint64_t done;     /* the position up to which lines have been written or discarded */
    uint64_t overdue;  /* the position of the last lines for which a caller has blocked in vain */
};

struct line_queue {
    int fd;
    FILE *stream; /* the C library's stream for `fd`, or NULL */
    pthread_mutex_t lock;
    pthread_cond_t write_ended;
    pthread_cond_t has_work; /* wakes the writer thread */

    /* The following fields are protected by `lock`. While the state is FD_BUSY, the writing thread uses
     * `fd_kind` and the current lane's batch without it. */
    struct lane lanes[LANE_COUNT];
    enum line_lane current; /* the lane that is written next */
    enum queue_state state;
    enum fd_state fd_state;
    enum fd_kind fd_kind;
    int error;                /* the errno value of the latest write, or 0 */
    uint64_t full_since_ms;   /* since when the reader has taken nothing; 0 if the latest write found room */
    uint64_t busy_until_ms;   /* when callers stop waiting for the current write; 0 until one waits */
    unsigned blocked_callers; /* the threads that wait in write_up_to */
    pthread_t thread;
    bool has_thread;
    bool is_late; /* line_queue_wait has timed out */

    /* Only the log uses these. */
    struct log_tail tail;
    size_t push_limit;
    size_t dropped;
};

struct line_queue *line_queue_new(int fd)
{
    pthread_condattr_t attributes;
    struct line_queue *q = mem_zalloc(1, sizeof *q);
    if (!q)
        return NULL;

    q->fd = fd;
    q->fd_kind = KIND_POLLED;
    q->push_limit = LINE_QUEUE_BYTES;
    log_tail_init(&q->tail);
    for (int i = 0; i < LANE_COUNT; i++) {
        buf_init(&q->lanes[i].waiting);
        buf_init(&q->lanes[i].batch);
    }

    pthread_mutex_init(&q->lock, NULL);
    pthread_cond_init(&q->has_work, NULL);
    pthread_condattr_init(&attributes);
    pthread_condattr_setclock(&attributes, CLOCK_MONOTONIC);
    pthread_cond_init(&q->write_ended, &attributes);
    pthread_condattr_destroy(&attributes);
    return q;
}

struct line_queue *line_queue_new_stdout(void)
{
    struct line_queue *q = line_queue_new(STDOUT_FILENO);
    if (!q)
        return NULL;

    q->stream = stdout;
    q->fd_kind = KIND_UNKNOWN; /* the program may still redirect stdout before the first line */
    return q;
}

static void free_queue(struct line_queue *q)
{
    for (int i = 0; i < LANE_COUNT; i++) {
        buf_fini(&q->lanes[i].waiting);
        buf_fini(&q->lanes[i].batch);
    }
    log_tail_fini(&q->tail);

    pthread_cond_destroy(&q->write_ended);
    pthread_cond_destroy(&q->has_work);
    pthread_mutex_destroy(&q->lock);
    mem_free(q);
}

static uint64_t now_ms(void)
{
    struct timespec t;
    clock_gettime(CLOCK_MONOTONIC, &t);
    return (uint64_t)t.tv_sec * 1000 + (uint64_t)t.tv_nsec / 1000000;
}

/* Returns the time at which at least `ms` have passed, although now_ms rounds down. */
static uint64_t deadline_after(uint64_t ms)
{
    return ms ? now_ms() + ms + 1 : 0;
}

/* Waits for a write to end. Returns false if the deadline comes first. */
static bool wait_for_write(struct line_queue *q, uint64_t deadline_ms)
{
    struct timespec t = {.tv_sec = (time_t)(deadline_ms / 1000),
                         .tv_nsec = (long)(deadline_ms % 1000) * 1000000};
    return now_ms() < deadline_ms && pthread_cond_timedwait(&q->write_ended, &q->lock, &t) == 0;
}

static bool has_lines(const struct lane *l)
{
    return l->done < l->queued;
}

static bool is_empty(const struct line_queue *q)
{
    return !has_lines(&q->lanes[LANE_HOST]) && !has_lines(&q->lanes[LANE_PROGRAMS]);
}

/* Returns false when out of memory. */
static bool append(struct lane *l, const void *lines, size_t len)
{
    if (buf_append(&l->waiting, lines, len))
        return false;

    l->queued += len;
    return true;
}

/* ---------------------------------------------------------------------------------------------- writing -- */

static void switch_lanes(struct line_queue *q)
{
    q->current = q->current == LANE_HOST ? LANE_PROGRAMS : LANE_HOST;
}

/* Returns the lane that is written next, with lines in its batch. */
static struct lane *next_lane(struct line_queue *q)
{
    if (!has_lines(&q->lanes[q->current]))
        switch_lanes(q);

    struct lane *l = &q->lanes[q->current];
    if (l->batch.len == 0) {
        struct buf empty = l->batch;
        l->batch = l->waiting;
        l->waiting = empty;
    }
    return l;
}

/* Writes some of the lane's batch, without the lock. Returns like output_try. */
static ssize_t write_from_batch(struct line_queue *q, const struct lane *l)
{
    if (q->fd_kind == KIND_UNKNOWN)
        q->fd_kind = output_has_reader(q->fd) ? KIND_POLLED : KIND_FILE;

    /* Flush the text that io.write has buffered before starting a new batch, to preserve the order. */
    if (q->stream && l->batch_done == 0 && __fpending(q->stream) > 0) {
        if (!output_ready(q->fd))
            return 0;
        fflush(q->stream);
    }

    const uint8_t *rest = l->batch.data + l->batch_done;
    size_t len = l->batch.len - l->batch_done;
    return q->fd_kind == KIND_FILE ? output_write(q->fd, rest, len) : output_try(q->fd, rest, len);
}

/* Removes `len` bytes from the batch of the current lane. At a line end, the other lane is next. */
static void consume(struct line_queue *q, struct lane *l, size_t len)
{
    l->done += len;
    l->batch_done += len;
    if (l->batch.data[l->batch_done - 1] == '\n')
        switch_lanes(q);
    if (l->batch_done < l->batch.len)
        return;

    l->batch_done = l->batch.len = 0;
    if (l->batch.cap > MAX_SPARE_BYTES) {
        buf_fini(&l->batch);
        buf_init(&l->batch);
    }
}

/* Attempts one write, for which it releases the lock. The queue must have lines, and must not be FD_BUSY. */
static void write_once(struct line_queue *q)
{
    struct lane *l = next_lane(q);
    q->fd_state = FD_BUSY;
    q->busy_until_ms = 0;

    pthread_mutex_unlock(&q->lock);
    ssize_t n = write_from_batch(q, l);
    pthread_mutex_lock(&q->lock);
    pthread_cond_broadcast(&q->write_ended);

    if (n == 0) {
        q->fd_state = FD_FULL;
        if (!q->full_since_ms)
            q->full_since_ms = now_ms();
        return;
    }

    /* A failed write discards the rest of the batch. */
    q->fd_state = FD_READY;
    q->full_since_ms = 0;
    q->error = n < 0 ? (int)-n : 0;
    consume(q, l, n < 0 ? l->batch.len - l->batch_done : (size_t)n);
}

/* How often the writer thread has emptied the queue in one millisecond. */
struct burst {
    uint64_t ms;
    unsigned count;
};

/* Waking the writer thread costs more than formatting a line. During a burst it therefore sleeps briefly, without
 * the lock, and then writes many lines at once. A line outside a burst is not delayed. */
static void pause_in_burst(struct line_queue *q, struct burst *burst)
{
    uint64_t ms = now_ms();
    *burst = (struct burst){ms, ms == burst->ms ? burst->count + 1 : 1};
    if (burst->count < BURST_WRITES)
        return;

    pthread_mutex_unlock(&q->lock);
    nanosleep(&(struct timespec){.tv_nsec = BURST_PAUSE_NS}, NULL);
    pthread_mutex_lock(&q->lock);
}

/* Writing stops once the queue is abandoned, because the descriptor may then be closed and reused. */
static void *run_writer(void *arg)
{
    SIGNAL_STACK(NULL);
    struct line_queue *q = arg;
    struct burst burst = {0};

    pthread_mutex_lock(&q->lock);
    while (q->state == QUEUE_OPEN) {
        if (q->fd_state == FD_BUSY || is_empty(q)) {
            pthread_cond_wait(&q->has_work, &q->lock);
            continue;
        }

        write_once(q);
        if (q->fd_state == FD_FULL) {
            pthread_mutex_unlock(&q->lock);
            output_wait(q->fd, LOOK_EVERY_MS);
            pthread_mutex_lock(&q->lock);
        } else if (is_empty(q)) {
            pause_in_burst(q, &burst);
        }
    }

    bool is_abandoned = q->state == QUEUE_ABANDONED;
    pthread_mutex_unlock(&q->lock);
    if (is_abandoned)
        free_queue(q);
    return NULL;
}

/* The writer thread blocks all signals except those of faults (signal_stack.h). */
static void start_thread(struct line_queue *q)
{
    sigset_t all, old;
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &old);
    q->has_thread = pthread_create(&q->thread, NULL, run_writer, q) == 0;
    pthread_sigmask(SIG_SETMASK, &old, NULL);
}

/* Leaves the remaining lines to the writer thread, unless another thread is about to continue with them. */
static void hand_over(struct line_queue *q)
{
    bool will_be_continued = q->fd_state == FD_BUSY || (q->fd_state == FD_READY && q->blocked_callers > 0);
    if (is_empty(q) || will_be_continued)
        return;

    if (!q->has_thread)
        start_thread(q);

    if (q->has_thread)
        pthread_cond_signal(&q->has_work);
    else
        write_once(q); /* no thread can be created, so each call writes what the descriptor accepts */
}

/* ----------------------------------------------------------------------------------------------- stdout -- */

/* Returns until when a caller that must not block waits for another thread's write. All callers share this
 * deadline, so a write that hangs delays them only once. */
static uint64_t busy_deadline(struct line_queue *q)
{
    if (!q->busy_until_ms)
        q->busy_until_ms = deadline_after(BUSY_WAIT_MS);
    return q->busy_until_ms;
}

/* Writes until the lane has reached `position`, or the descriptor has been full for too long. */
static struct line_result write_up_to(struct line_queue *q, struct lane *l, uint64_t position,
                                      unsigned block_ms)
{
    uint64_t deadline_ms = deadline_after(block_ms);
    bool has_time = true;
    while (l->done < position && has_time) {
        if (q->fd_state == FD_READY) {
            write_once(q);
            continue;
        }

        hand_over(q);
        bool waits_briefly = block_ms == 0 && q->fd_state == FD_BUSY;
        q->blocked_callers++;
        has_time = wait_for_write(q, waits_briefly ? busy_deadline(q) : deadline_ms);
        q->blocked_callers--;
    }
    hand_over(q);

    if (l->done < position)
        return (struct line_result){.status = LINES_WAITING, .position = position};
    return (struct line_result){.status = q->error ? LINES_FAILED : LINES_WRITTEN, .error = q->error};
}

struct line_result line_queue_write(struct line_queue *q, enum line_lane lane, const void *lines, size_t len,
                                    unsigned block_ms)
{
    struct lane *l = &q->lanes[lane];
    struct line_result result = {.status = LINES_REFUSED};
    pthread_mutex_lock(&q->lock);

    bool is_full = l->queued - l->done >= LINE_LANE_BYTES;
    bool would_block_again = block_ms > 0 && l->done < l->overdue;
    if (!is_full && !would_block_again && append(l, lines, len))
        result = write_up_to(q, l, l->queued, block_ms);

    if (block_ms > 0 && result.status == LINES_WAITING)
        l->overdue = result.position;
    pthread_mutex_unlock(&q->lock);
    return result;
}

struct line_result line_queue_check(struct line_queue *q, enum line_lane lane, uint64_t position)
{
    pthread_mutex_lock(&q->lock);
    struct line_result result = write_up_to(q, &q->lanes[lane], position, 0);
    pthread_mutex_unlock(&q->lock);
    return result;
}

/* ---------------------------------------------------------------------------------------------- the log -- */

int line_queue_read(struct line_queue *q, uint64_t after, struct buf *out, uint64_t *total)
{
    pthread_mutex_lock(&q->lock);
    int err = log_tail_read(&q->tail, after, out);
    *total = q->tail.total;
    pthread_mutex_unlock(&q->lock);
    return err;
}

void line_queue_push(struct line_queue *q, const void *line, size_t len)
{
    struct lane *l = &q->lanes[LANE_HOST];
    pthread_mutex_lock(&q->lock);
    log_tail_add(&q->tail, line, len);

    /* After one dropped line, later ones are dropped too, until line_queue_take_dropped resets the count. */
    if (q->dropped || l->waiting.len + len > q->push_limit || !append(l, line, len))
        q->dropped++;

    hand_over(q);
    pthread_mutex_unlock(&q->lock);
}

uint64_t line_queue_backlog(struct line_queue *q, uint64_t *done)
{
    pthread_mutex_lock(&q->lock);
    *done = q->lanes[LANE_HOST].done;
    uint64_t backlog = q->lanes[LANE_HOST].queued - *done;
    pthread_mutex_unlock(&q->lock);
    return backlog;
}

void line_queue_make_room(struct line_queue *q)
{
    pthread_mutex_lock(&q->lock);
    q->push_limit = 2 * LINE_QUEUE_BYTES;
    pthread_mutex_unlock(&q->lock);
}

size_t line_queue_take_dropped(struct line_queue *q)
{
    pthread_mutex_lock(&q->lock);
    size_t dropped = q->lanes[LANE_HOST].waiting.len + NOTE_BYTES < q->push_limit ? q->dropped : 0;
    if (dropped)
        q->dropped = 0;
    pthread_mutex_unlock(&q->lock);
    return dropped;
}

/* --------------------------------------------------------------------------------------------- the exit -- */

void line_queue_wait_for_lane(struct line_queue *q, enum line_lane lane, uint64_t ms, unsigned stall_ms)
{
    uint64_t deadline_ms = deadline_after(ms);
    pthread_mutex_lock(&q->lock);
    while (has_lines(&q->lanes[lane])) {
        uint64_t stalled_at_ms = (q->full_since_ms ? q->full_since_ms : now_ms()) + stall_ms;
        if (!wait_for_write(q, stalled_at_ms < deadline_ms ? stalled_at_ms : deadline_ms))
            break;
    }
    pthread_mutex_unlock(&q->lock);
}

bool line_queue_wait(struct line_queue *q, unsigned ms)
{
    uint64_t deadline_ms = deadline_after(ms);
    pthread_mutex_lock(&q->lock);
    while (q->has_thread && !is_empty(q) && !q->is_late)
        q->is_late = !wait_for_write(q, deadline_ms);
    bool is_late = q->is_late;
    pthread_mutex_unlock(&q->lock);
    return !is_late;
}

void line_queue_delete(struct line_queue *q, unsigned ms)
{
    if (!q)
        return;
    bool written = line_queue_wait(q, ms);

    pthread_mutex_lock(&q->lock);
    bool has_thread = q->has_thread;
    pthread_t thread = q->thread;
    q->state = written ? QUEUE_CLOSING : QUEUE_ABANDONED;
    pthread_cond_signal(&q->has_work);
    pthread_mutex_unlock(&q->lock);

    if (has_thread && !written) {
        pthread_detach(thread);
        return;
    }

    if (has_thread)
        pthread_join(thread, NULL);
    free_queue(q);
}
