/* log_queue.h - log lines on their way to a descriptor: whoever logs never waits for the reader.
 * Owns:    the lines pushed and not yet written, and the thread that writes them; it starts with the first line.
 * Threads: any may push.
 * Fails:   beyond LOG_QUEUE_BYTES lines are dropped and counted. */
#ifndef BASE_LOG_QUEUE_H
#define BASE_LOG_QUEUE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define LOG_QUEUE_BYTES (1u << 20)
#define LOG_KEPT_BYTES  (1u << 19)

struct buf;
struct log_queue;

/* NULL when out of memory. The descriptor is the caller's. */
struct log_queue *log_queue_new(int fd);
/* Waits until all is written, at most `ms`; false when that was too short. */
bool log_queue_wait(struct log_queue *q, unsigned ms);
/* The same before the end. Where one has waited in vain it is not done again. A thread that the reader holds up
 * ends by itself later, and writes nothing more. */
void log_queue_delete(struct log_queue *q, unsigned ms);
/* A whole line with its end. */
void log_queue_push(struct log_queue *q, const void *line, size_t len);
/* Raises the queue's limit to twice LOG_QUEUE_BYTES, for the last lines of a program. */
void log_queue_make_room(struct log_queue *q);
/* Appends the kept lines that follow the first `after` bytes ever pushed. *total is the number of bytes
 * pushed so far. At least the last LOG_KEPT_BYTES are kept. */
int log_queue_read(struct log_queue *q, uint64_t after, struct buf *out, uint64_t *total);
/* How many lines were dropped since the last answer, as soon as there is room to say so; 0 until then. */
size_t log_queue_take_dropped(struct log_queue *q);

#endif
