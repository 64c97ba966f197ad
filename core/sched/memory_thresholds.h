/* memory_thresholds.h - the thresholds at which a node or a worker reacts to its memory use, with the reason
 * for each threshold. sched/headroom.c applies the thresholds to the node and its servers, and
 * vm/hooks/budget.h applies them to a worker.
 *
 * A name that ends in _PART is a divisor: 8 means an eighth. The *scale* is worker_memory_mb if that option
 * is set, and otherwise the node's limit minus its reserve. The percentages below say how much of the node's
 * limit is in use. */
#ifndef SCHED_MEMORY_THRESHOLDS_H
#define SCHED_MEMORY_THRESHOLDS_H

/* --- how much of the scale is still free --- */

/* The reserve is this part of the node's limit, so it begins at 97 %. The reserve covers what the workers
 * allocate between two readings, and any memory that is not counted. */
#define RESERVE_PART 32u
/* The minimum size of the reserve. A small node needs this minimum, because its threads fill pages as fast as
 * those of a large node. */
#define RESERVE_LEAST_BYTES (8u << 20)
/* When only this part of the scale is free (85 % of the node's limit is in use), a worker surveys its heap,
 * and a server stops accepting connections and reading ahead. Both measures start this early because they
 * need time to take effect. */
#define SHORT_PART 8u
/* If only this part of the scale is free after a garbage collection (73 % of the node's limit is in use), a
 * worker puts children to sleep, and may refuse work. The gap between this threshold and SHORT_PART leaves
 * room for garbage, so that surveys are rare. */
#define CROWDED_PART 4u
/* Children are put to sleep until this part of the scale is free, so that one survey makes room for many
 * other children to wake up. */
#define RELIEVED_PART 2u
/* When only this part of the node's limit is free (87.5 % is in use), a server refuses input and drops
 * output. These measures lose requests, so they begin later than the measures that only delay requests. */
#define REFUSING_PART 8u

/* --- what is too small to matter ---
 * A healthy node may use most of its memory permanently, so a high percentage alone triggers no measure. */

/* If worker_memory_mb is set, a behaviour or a message that is smaller than this part of that limit is never
 * blamed for a shortage, and never refused. */
#define SMALL_PART 8u
/* Without worker_memory_mb, a behaviour or a message that is smaller than this part of the free memory is
 * never blamed for a shortage, and never refused. A worker whose whole heap is that small takes no measures,
 * because the heap could still double twice. */
#define SMALL_FREE_PART 4u
/* Even if no memory is free, a size below this part of the worker's share of the scale counts as small. The
 * sum of these sizes over all workers fits into the reserve. A size below SMALL_LEAST_BYTES always counts as
 * small, because dozor's own modules take half of that amount. */
#define SMALL_SHARE_PART  32u
#define SMALL_LEAST_BYTES (2u << 20)
/* On a node that is short of memory, an idle worker collects its garbage if its heap is larger than this. */
#define IDLE_LEAST_BYTES (2 * SMALL_LEAST_BYTES)
/* A server whose buffers are below this part of the limit is not the cause of a shortage. */
#define BUFFERS_PART 32u
/* The memory that a connection can use while its server is saving memory. It covers the connection's two
 * processes, one request and one short read. */
#define CONNECTION_BYTES 8192u
#define SHORT_READ_BYTES 4096u
/* SO_SNDBUF of a connection while its server saves memory. The kernel doubles the value, and the doubled size
 * is enough for a typical response. */
#define SMALL_SOCKET_BYTES 16384
/* Linux's default size of a socket's receive buffer. A client that is sending fills that buffer whenever the
 * connection's worker is late, and the node cannot prevent this. A server therefore counts the whole buffer
 * as used in advance. */
#define RECEIVE_WINDOW_BYTES (128u << 10)
/* Together, the receive buffers count for at most this part of the limit, because thousands of clients do not
 * all fill their buffers at once. With this cap, a node that uses only half of its memory refuses no
 * client. */
#define RECEIVE_WINDOWS_PART 3u

/* --- large blocks --- */

/* A block is large if it exceeds both this size and the worker's step (see STEP_PART). Smaller blocks fit
 * into the reserve. */
#define LARGE_LEAST_BYTES (1u << 20)
/* A large string has this many copies before the turn that creates it ends: in a buffer, as a string, and in
 * a message. */
#define LARGE_COPIES 3u
/* The longest time that other workers wait for one turn that allocates large blocks. A turn that lasts longer
 * is assumed to be a long computation. */
#define LARGE_TURN_MS 2000u

/* --- how often to look --- */

/* A worker measures the node's memory whenever its heap has grown by a *step*, which is this part of the
 * worker's share of the scale. All workers together can then allocate at most half of the reserve between
 * their measurements. Near the limit the steps shrink, down to STEP_LEAST_BYTES. */
#define STEP_PART        64u
#define STEP_LEAST_BYTES (128u << 10)
/* The cost of a survey is proportional to the size of the heap, so the next survey waits until the heap has
 * grown by this part. */
#define SURVEY_GROWTH_PART 16u
/* A reading is valid for one millisecond, plus one more for each FILL_BYTES_PER_MS bytes that the node can
 * allocate before it reaches the CROWDED_PART threshold. No machine provides new pages that fast, so the node
 * cannot reach the threshold sooner. A reading is valid for at most READING_MAX_MS, because the container may
 * be resized. */
#define FILL_BYTES_PER_MS (64u << 20)
#define READING_MAX_MS    100u

#endif
