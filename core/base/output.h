/* output.h - writing to a descriptor whose reader may pause: a pager, a terminal after Ctrl-S, a log shipper.
 * Threads: any; concurrent writers to the same descriptor may block briefly.
 * Fails:   a failed write returns the negated errno value. */
#ifndef BASE_OUTPUT_H
#define BASE_OUTPUT_H

#include <stddef.h>
#include <sys/types.h>

/* Writes as much as the descriptor accepts without blocking. Returns the number of bytes written, or 0 if the
 * descriptor is full. A line of up to PIPE_BUF bytes is never split, so no other writer can tear it. */
ssize_t output_try(int fd, const void *data, size_t len);
/* Like output_try, but without the check for room. Use it only if output_has_reader is false. */
ssize_t output_write(int fd, const void *data, size_t len);
/* True if a write could block because of a slow reader. False for a regular file. */
bool output_has_reader(int fd);
/* True if a write would not block now. */
bool output_ready(int fd);
/* True if the last reader has closed its end. */
bool output_is_unread(int fd);
/* Waits at most `ms` for the descriptor to become writable. */
void output_wait(int fd, int ms);

#endif
