/* line_queue.h - queues log lines for a file descriptor, so that logging never blocks on a slow reader.
 * Owns:    the lines that have not been written yet, and the writer thread, which starts at the first push.
 * Threads: any thread may push.
 * Fails:   lines that would take the queue beyond LINE_QUEUE_BYTES are dropped and counted. */
#ifndef BASE_LINE_QUEUE_H
#define BASE_LINE_QUEUE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define LINE_QUEUE_BYTES (1u << 20)
#define LOG_KEPT_BYTES   (1u << 19)

struct buf;
struct line_queue;

/* Returns NULL when out of memory. The caller keeps ownership of the descriptor. */
struct line_queue *line_queue_new(int fd);
/* Waits at most `ms` for all queued lines to be written. Returns false on timeout. */
bool line_queue_wait(struct line_queue *q, unsigned ms);
/* Waits like line_queue_wait, then deletes the queue. Does not wait if an earlier wait timed out. If a slow
 * reader is blocking the writer thread, the thread exits later on its own and writes no more lines. */
void line_queue_delete(struct line_queue *q, unsigned ms);
/* Queues one complete line, which includes its newline. */
void line_queue_push(struct line_queue *q, const void *line, size_t len);
/* Raises the queue's limit to twice LINE_QUEUE_BYTES, to make room for the program's final log lines. */
void line_queue_make_room(struct line_queue *q);
/* Appends to `out` the retained lines from byte offset `after` onwards. Offsets count all bytes pushed since
 * the queue was created. Sets *total to the number of bytes pushed so far. The queue retains at least the
 * last LOG_KEPT_BYTES. */
int line_queue_read(struct line_queue *q, uint64_t after, struct buf *out, uint64_t *total);
/* Returns the number of dropped lines and resets that count. If the queue has no space for a line reporting
 * the count, returns 0 and leaves the count unchanged. */
size_t line_queue_take_dropped(struct line_queue *q);

#endif
