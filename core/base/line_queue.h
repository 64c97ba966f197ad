/* line_queue.h - queues lines for a file descriptor, so that a slow reader blocks no worker.
 * Owns:    the lines that have not been written yet, and the writer thread, which starts when it is needed.
 * Threads: any.
 * Fails:   lines that find the queue full are refused, and lines whose write fails are discarded.
 *
 * A host has one queue for its log, and one for its stdout. A queued line belongs to the queue, so it is
 * written whole even if the process that printed it is killed. Only line_queue_delete can cut a line.
 *
 * The log uses line_queue_push, which leaves every write to the writer thread. Stdout uses line_queue_write,
 * whose caller does the write itself while the descriptor has room. Otherwise the writer thread takes over,
 * and the caller gets a position: the number of bytes that its lane has accepted so far. With that position,
 * line_queue_check later reports whether the lines have been written.
 *
 * Each lane keeps its order and has its own limit. The lanes alternate at line ends, so a flood in one does
 * not starve the other. */
#ifndef BASE_LINE_QUEUE_H
#define BASE_LINE_QUEUE_H

#include <stddef.h>
#include <stdint.h>

#define LINE_QUEUE_BYTES (16u << 20) /* the limit for line_queue_push */
#define LINE_LANE_BYTES  (16u << 20) /* the limit of each lane for line_queue_write */

enum line_lane {
    LANE_HOST,     /* the log, or `print` */
    LANE_PROGRAMS, /* the raw output of programs */
    LANE_COUNT,
};

enum line_status {
    LINES_WRITTEN,
    LINES_WAITING, /* queued; they are written without a further call */
    LINES_REFUSED, /* not queued */
    LINES_FAILED,  /* no longer queued, and the latest write has failed */
};

struct line_result {
    enum line_status status;
    int error;         /* with LINES_FAILED: the errno value */
    uint64_t position; /* with LINES_WAITING: the argument for line_queue_check */
};

struct buf;
struct line_queue;

/* Returns NULL when out of memory. The caller keeps ownership of the descriptor. */
struct line_queue *line_queue_new(int fd);
/* Like line_queue_new. Text in the C library's buffer for stdout is written before any later line. */
struct line_queue *line_queue_new_stdout(void);
/* Waits at most `ms` for all queued lines to be written. Returns false on timeout. */
bool line_queue_wait(struct line_queue *q, unsigned ms);
/* Waits at most `ms` for one lane's lines to be written. Gives up sooner once the reader has taken nothing
 * for `stall_ms`, which includes the time before this call. */
void line_queue_wait_for_lane(struct line_queue *q, enum line_lane lane, uint64_t ms, unsigned stall_ms);
/* Waits like line_queue_wait, then deletes the queue. Does not wait if an earlier wait timed out. If a slow
 * reader is blocking the writer thread, the thread exits later on its own and writes no more lines. */
void line_queue_delete(struct line_queue *q, unsigned ms);

/* Queues complete lines, writes as much as the descriptor accepts, and blocks for at most `block_ms` for a
 * slow reader. Refuses the lines if the lane is full. After a call has blocked in vain, calls that would
 * block are also refused until that call's lines are written, so that a stall blocks a worker only once. */
struct line_result line_queue_write(struct line_queue *q, enum line_lane lane, const void *lines, size_t len,
                                    unsigned block_ms);
/* Reports on the lines for which line_queue_write has returned LINES_WAITING. Does not wait for the reader. */
struct line_result line_queue_check(struct line_queue *q, enum line_lane lane, uint64_t position);

/* Queues one complete log line, which includes its newline. Lines that would take the queue beyond
 * LINE_QUEUE_BYTES are dropped and counted. */
void line_queue_push(struct line_queue *q, const void *line, size_t len);
/* Returns the bytes of pushed lines that are not written yet, and sets *done to the bytes that are. */
uint64_t line_queue_backlog(struct line_queue *q, uint64_t *done);
/* Raises the queue's limit to twice LINE_QUEUE_BYTES, to make room for the program's final log lines. */
void line_queue_make_room(struct line_queue *q);
/* Appends to `out` the retained lines from byte offset `after` onwards. Offsets count all bytes pushed since
 * the queue was created. Sets *total to the number of bytes pushed so far. See log_tail.h. */
int line_queue_read(struct line_queue *q, uint64_t after, struct buf *out, uint64_t *total);
/* Returns the number of dropped lines and resets that count. If the queue has no space for a line reporting
 * the count, returns 0 and leaves the count unchanged. */
size_t line_queue_take_dropped(struct line_queue *q);

#endif
