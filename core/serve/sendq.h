/* sendq.h - the send queue of a connection: the output that its socket has not accepted yet.
 * Owns:    the parts of the queue, their references to chunks, their share of serve_options.unsent, and the
 *          descriptor of a queued file.
 * Threads: one at a time; performs no I/O, except for closing the file.
 * Fails:   the functions that add to the queue may return ERR_NOMEM.
 *
 * A connection builds the output of a turn in one buffer, and offers that buffer to the socket. Usually the
 * socket accepts everything, and the queue stays empty. Otherwise the rest is added to the queue in parts. A
 * large push becomes a reference to a chunk (chunk.h), which other connections may share. All output between
 * two such pushes becomes one private part. A long string at the end of a reply, the *tail*, becomes a chunk
 * too, and stays in its message.
 *
 * A part is at first waiting. It is then either consumed by a write that succeeds at once, or pinned for an
 * asynchronous write. A pinned part is neither moved nor freed until sendq_release_pinned.
 *
 * One part may be a range of a file. The bytes of that range take no memory. The parts after that range are
 * *blocked*: they count as waiting, but are not offered to the socket (sendq_list_waiting, sendq_pin) until
 * the file has been sent. */
#ifndef SERVE_SENDQ_H
#define SERVE_SENDQ_H

#include <sys/uio.h>
#include "base/buf.h"
#include "base/list.h"
#include "proc/message.h"
#include "serve/options.h"

#define SENDQ_SHARED_BYTES  4096u /* a push of at least this size is stored in a chunk */
#define SENDQ_PART_OVERHEAD 80u   /* the memory of a part, its allocation and its iovec in a write */

struct sendq_range {
    size_t from, to;
};

struct sendq_file {
    int fd;
    uint64_t at, end; /* the unsent range */
};

struct sendq {
    struct serve_options *options;
    struct list pinned;  /* the oldest parts */
    struct list waiting; /* the parts after the pinned ones */
    size_t waiting_count;
    size_t waiting_bytes; /* excluding `offset` */
    size_t offset;        /* bytes of the first waiting part that have been sent */
    size_t memory;        /* the size of all parts, as if no chunk were shared */
    struct part *file;    /* NULL, or the waiting part that is a file */

    /* The large pushes in the buffer that the next sendq_add receives. */
    struct sendq_range newest_mark; /* `to` is 0 if there are none */
    struct buf older_marks;         /* oldest first; only a second mark allocates it */
};

/* The options must outlive the queue. */
void sendq_init(struct sendq *q, struct serve_options *options);
void sendq_fini(struct sendq *q);

static inline bool sendq_is_empty(const struct sendq *q)
{
    return q->memory == 0;
}

/* Notes that this range of the output buffer is one push. Does nothing if the push is small. */
void sendq_mark_push(struct sendq *q, size_t from, size_t to);
/* Adds the output after its first `sent` bytes, which must be 0 unless the queue is empty. Always frees the
 * buffer and forgets its marks. After a failure, the end of the output is missing from the queue. */
int sendq_add(struct sendq *q, struct buf *out, size_t sent);
/* Adds `len` bytes that are inside the message, except for the first `sent`, which must be 0 unless the queue is
 * empty. May take the message, even if it fails. */
int sendq_add_tail(struct sendq *q, struct msg **take, const char *bytes, size_t len, size_t sent);

/* Adds a range of a file. The range must not be empty, and the queue must not contain a file yet. Takes
 * ownership of the descriptor, even on failure. */
int sendq_add_file(struct sendq *q, struct sendq_file file);

/* Returns the queued file if that file is the first waiting part, and otherwise NULL. */
const struct sendq_file *sendq_next_file(const struct sendq *q);
/* Removes `len` bytes, which have been sent, from the start of the file's range. Closes the file if the range
 * is then empty. */
void sendq_consume_file(struct sendq *q, size_t len);
/* Like sendq_consume_file, for bytes that have been read from the file into the buffer `take` but not yet
 * sent. On success, the buffer is inserted into the queue just before the file. */
int sendq_add_piece(struct sendq *q, struct buf *take);

/* Lists the waiting parts in `out`, except for the blocked parts, and returns the number listed. `out` must
 * have room for `waiting_count` elements. */
size_t sendq_list_waiting(const struct sendq *q, struct iovec *out);
/* Removes the first `len` waiting bytes, which must not be blocked. */
void sendq_consume(struct sendq *q, size_t len);
/* Removes all waiting parts, and closes the queued file if there is one. */
void sendq_drop_waiting(struct sendq *q);
/* Pins the waiting parts that are not blocked. */
void sendq_pin(struct sendq *q);
void sendq_release_pinned(struct sendq *q);

/* True if the queue is larger than the part of max_unsent_total_bytes that is still free. A chunk takes room
 * from the total only once, but counts fully towards the size of each queue that refers to it. The longest
 * queues therefore exceed their share first, and leave room for the clients that keep reading. */
bool sendq_exceeds_share(const struct sendq *q);

#endif
