/* The queue has two buffers: `waiting` is filled while the writer thread writes `written`. */
#include "base/line_queue.h"

#include <errno.h>
#include <pthread.h>
#include <signal.h>
#include <stdint.h>
#include <string.h>
#include <time.h>

#include "base/alloc.h"
#include "base/buf.h"
#include "base/output.h"
#include "base/signal_stack.h"

#define NOTE_BYTES    512u /* room for the line that reports the number of dropped lines */
#define LOOK_EVERY_MS 100  /* how often a blocked writer checks whether the queue was abandoned */

struct line_queue {
    int fd;
    pthread_t thread;
    pthread_mutex_t lock;
    pthread_cond_t changed;
    /* The following fields are protected by `lock`, except `written`. */
    struct buf waiting;
    struct buf written;  /* used only by the writer thread */
    struct buf retained; /* the most recent lines, for `dozor logs` */
    uint64_t total;      /* number of bytes pushed so far */
    size_t dropped;
    bool has_thread;
    bool writing;
    bool late;      /* line_queue_wait has timed out */
    bool closing;   /* the writer thread exits once everything is written */
    bool abandoned; /* the writer thread is detached, and must free the queue */
};

struct line_queue *line_queue_new(int fd)
{
    pthread_condattr_t attributes;
    struct line_queue *q = mem_zalloc(1, sizeof *q);
    if (!q)
        return NULL;

    q->fd = fd;
    buf_init(&q->waiting);
    buf_init(&q->written);
    buf_init(&q->retained);
    q->waiting.limit = q->written.limit = LINE_QUEUE_BYTES;

    pthread_mutex_init(&q->lock, NULL);
    pthread_condattr_init(&attributes);
    pthread_condattr_setclock(&attributes, CLOCK_MONOTONIC);
    pthread_cond_init(&q->changed, &attributes);
    pthread_condattr_destroy(&attributes);
    return q;
}

static void free_queue(struct line_queue *q)
{
    buf_fini(&q->waiting);
    buf_fini(&q->written);
    buf_fini(&q->retained);
    pthread_cond_destroy(&q->changed);
    pthread_mutex_destroy(&q->lock);
    mem_free(q);
}

static bool is_abandoned(struct line_queue *q)
{
    pthread_mutex_lock(&q->lock);
    bool abandoned = q->abandoned;
    pthread_mutex_unlock(&q->lock);
    return abandoned;
}

/* Writing stops once the queue is abandoned, because the descriptor may then be closed and reused. */
static void write_out(struct line_queue *q)
{
    const uint8_t *at = q->written.data;
    size_t left = q->written.len;
    while (left > 0 && !is_abandoned(q)) {
        ssize_t n = output_try(q->fd, at, left);
        if (n < 0)
            return;
        if (n == 0)
            output_wait(q->fd, LOOK_EVERY_MS);
        at += n;
        left -= (size_t)n;
    }
}

static void *run(void *arg)
{
    SIGNAL_STACK(NULL);
    struct line_queue *q = arg;

    pthread_mutex_lock(&q->lock);
    for (;;) {
        while (!q->waiting.len && !q->closing)
            pthread_cond_wait(&q->changed, &q->lock);
        if (!q->waiting.len || q->abandoned)
            break;

        struct buf swap = q->written;
        q->written = q->waiting;
        q->waiting = swap;
        q->writing = true;

        pthread_mutex_unlock(&q->lock);
        write_out(q);
        buf_clear(&q->written);
        pthread_mutex_lock(&q->lock);

        q->writing = false;
        pthread_cond_broadcast(&q->changed);
    }

    bool abandoned = q->abandoned;
    pthread_mutex_unlock(&q->lock);
    if (abandoned)
        free_queue(q);
    return NULL;
}

/* The log thread blocks all signals except those of faults (signal_stack.h). */
static void start_thread(struct line_queue *q)
{
    sigset_t all, old;
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &old);
    q->has_thread = pthread_create(&q->thread, NULL, run, q) == 0;
    pthread_sigmask(SIG_SETMASK, &old, NULL);
}

/* Fallback when the writer thread cannot be created: writes as much as possible without blocking. */
static void write_without_thread(struct line_queue *q)
{
    ssize_t n = output_try(q->fd, q->waiting.data, q->waiting.len);
    if (n > 0)
        buf_consume(&q->waiting, (size_t)n);
}

static void retain(struct line_queue *q, const void *line, size_t len)
{
    if (q->retained.len > 2 * LOG_KEPT_BYTES) {
        const uint8_t *end =
            memchr(q->retained.data + LOG_KEPT_BYTES, '\n', q->retained.len - LOG_KEPT_BYTES);
        buf_consume(&q->retained, end ? (size_t)(end + 1 - q->retained.data) : q->retained.len);
    }

    /* If memory runs out, the retained lines are discarded rather than left with a gap. */
    if (buf_append(&q->retained, line, len))
        buf_clear(&q->retained);
    q->total += len;
}

int line_queue_read(struct line_queue *q, uint64_t after, struct buf *out, uint64_t *total)
{
    pthread_mutex_lock(&q->lock);
    uint64_t newer = after < q->total ? q->total - after : 0;
    size_t len = newer < q->retained.len ? (size_t)newer : q->retained.len;
    int err = buf_append(out, q->retained.data + q->retained.len - len, len);
    *total = q->total;
    pthread_mutex_unlock(&q->lock);
    return err;
}

void line_queue_push(struct line_queue *q, const void *line, size_t len)
{
    pthread_mutex_lock(&q->lock);
    retain(q, line, len);
    /* After one dropped line, later ones are dropped too, until line_queue_take_dropped resets the count. */
    if (q->dropped || buf_append(&q->waiting, line, len))
        q->dropped++;

    if (!q->has_thread)
        start_thread(q);
    if (!q->has_thread)
        write_without_thread(q);
    else if (!q->writing)
        pthread_cond_broadcast(&q->changed);
    pthread_mutex_unlock(&q->lock);
}

void line_queue_make_room(struct line_queue *q)
{
    pthread_mutex_lock(&q->lock);
    q->waiting.limit = 2 * LINE_QUEUE_BYTES;
    pthread_mutex_unlock(&q->lock);
}

size_t line_queue_take_dropped(struct line_queue *q)
{
    pthread_mutex_lock(&q->lock);
    size_t dropped = q->waiting.len + NOTE_BYTES < q->waiting.limit ? q->dropped : 0;
    if (dropped)
        q->dropped = 0;
    pthread_mutex_unlock(&q->lock);
    return dropped;
}

static struct timespec after_ms(unsigned ms)
{
    struct timespec t;
    clock_gettime(CLOCK_MONOTONIC, &t);
    t.tv_sec += ms / 1000;
    t.tv_nsec += (long)(ms % 1000) * 1000000;
    if (t.tv_nsec >= 1000000000) {
        t.tv_sec++;
        t.tv_nsec -= 1000000000;
    }
    return t;
}

bool line_queue_wait(struct line_queue *q, unsigned ms)
{
    struct timespec deadline = after_ms(ms);
    pthread_mutex_lock(&q->lock);
    while (q->has_thread && (q->waiting.len || q->writing) && !q->late)
        q->late = pthread_cond_timedwait(&q->changed, &q->lock, &deadline) == ETIMEDOUT;
    bool late = q->late;
    pthread_mutex_unlock(&q->lock);
    return !late;
}

void line_queue_delete(struct line_queue *q, unsigned ms)
{
    if (!q)
        return;
    bool written = line_queue_wait(q, ms);

    pthread_mutex_lock(&q->lock);
    bool has_thread = q->has_thread;
    pthread_t thread = q->thread;
    q->closing = true;
    q->abandoned = has_thread && !written;
    pthread_cond_broadcast(&q->changed);
    pthread_mutex_unlock(&q->lock);

    if (has_thread && !written) {
        pthread_detach(thread);
        return;
    }

    if (has_thread)
        pthread_join(thread, NULL);
    free_queue(q);
}
