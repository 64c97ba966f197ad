/* memory_thresholds.h - the thresholds at which a node or a worker reacts to its memory use, with the reason
 * for each threshold. sched/headroom.c applies the thresholds to the node and its servers, and
 * vm/hooks/budget.h applies them to a worker.
 *
 * A name that ends in _PART is a divisor: if its value is 8, "this part" in its comment means an eighth. The
 * node's *limit* is the memory use at which the kernel kills the node (headroom.h). The *scale* is the amount
 * of memory against which most thresholds are measured. It is worker_memory_mb if that option is set, and
 * otherwise the node's limit minus a reserve (RESERVE_PART). A worker's *share* of the scale is the scale
 * divided by the number of workers, or the size of the worker's heap if that is larger. The percentages below
 * say how much of the node's limit is in use. */
#ifndef SCHED_MEMORY_THRESHOLDS_H
#define SCHED_MEMORY_THRESHOLDS_H

/* --- how much of the scale is still free --- */

/* The reserve is this part of the node's limit, so the node starts to use the reserve at 97 %. The reserve
 * covers what the workers allocate between two readings of the node's memory use, and any memory that the
 * readings miss. */
#define RESERVE_PART 32u
/* The minimum size of the reserve. A small node needs this minimum, because its threads fill pages as fast as
 * a large node's threads do. headroom_scale caps this minimum at an eighth of the node's limit. */
#define RESERVE_LEAST_BYTES (8u << 20)
/* When only this part of the scale is free (85 % of the node's limit is in use), a worker surveys its heap,
 * and a server stops accepting connections and stops reading ahead on its open connections. The worker and
 * the server react this early because these countermeasures need time to take effect. In a *survey*, the
 * worker collects its garbage and, if memory is still short (CROWDED_PART), finds out what is using its
 * heap. */
#define SHORT_PART 8u
/* If only this part of the scale is free after a garbage collection (73 % of the node's limit is in use), a
 * worker may refuse work, and puts idle durable children to *sleep*: their processes exit until the children
 * are needed again. The gap between this threshold and SHORT_PART leaves room for garbage, so that the heap
 * seldom grows enough to cause another survey. */
#define CROWDED_PART 4u
/* A worker that puts children to sleep continues until this part of the scale is free. Many other children
 * can then wake up before the worker needs another survey. */
#define RELIEVED_PART 2u
/* When only this part of the node's limit is free (87.5 % is in use), a server refuses input and drops
 * output. These countermeasures lose requests, so they begin later than those at SHORT_PART, which only delay
 * requests. */
#define REFUSING_PART 8u

/* --- what is too small to matter ---
 * A healthy node may use most of its memory permanently, so a high percentage alone does not make a worker or
 * a server react. */

/* If worker_memory_mb is set, this part of worker_memory_mb is too small to matter. If a behaviour uses less
 * memory than that, the worker never ends the behaviour's processes to make room. A message below that size
 * is never refused. */
#define SMALL_PART 8u
/* Without worker_memory_mb, this part of the node's free memory is too small to matter. Behaviours and
 * messages below that size are spared, as described for SMALL_PART. A worker whose whole heap is below that
 * size does not react to a shortage, because a heap four times as large would still fit into the free
 * memory. */
#define SMALL_FREE_PART 4u
/* Even if no memory is free, a behaviour, a message or a heap is too small to matter if its size is below
 * this part of the worker's share of the scale. If every worker uses that much, the total still fits into the
 * reserve. Anything below SMALL_LEAST_BYTES is always too small to matter, because dozor's own Lua modules
 * alone use half of SMALL_LEAST_BYTES. */
#define SMALL_SHARE_PART  32u
#define SMALL_LEAST_BYTES (2u << 20)
/* On a node that is short of memory, an idle worker collects its garbage if its heap is larger than this. */
#define IDLE_LEAST_BYTES (2 * SMALL_LEAST_BYTES)
/* A server does not react to a shortage if its buffers total less than this part of the node's limit. */
#define BUFFERS_PART 32u
/* The memory that one connection is assumed to need while its server is reacting to a shortage (SHORT_PART).
 * This amount covers the connection's process, its handler's process, one request and one read of
 * SHORT_READ_BYTES. */
#define CONNECTION_BYTES 8192u
#define SHORT_READ_BYTES 4096u
/* SO_SNDBUF of a connection while its server is reacting to a shortage. The kernel doubles the value, and the
 * doubled size is enough for a typical response. */
#define SMALL_SOCKET_BYTES 16384
/* Linux's default size of a socket's receive buffer. A client that is sending fills that buffer whenever the
 * connection's worker is late in reading it, and the node cannot stop the client from doing so. A server
 * therefore counts the whole buffer as used memory, even before the client has filled it. */
#define RECEIVE_WINDOW_BYTES (128u << 10)
/* The memory that a server counts in this way for all its receive buffers is capped at this part of the
 * node's limit, because thousands of clients do not all fill their buffers at once. If a node uses only half
 * of its memory, adding the capped amount does not bring the total to the REFUSING_PART threshold, so the
 * node refuses no client. */
#define RECEIVE_WINDOWS_PART 3u

/* --- large blocks --- */

/* A block of memory counts as large if it exceeds both this size and the worker's *step*. The step is the
 * amount by which the heap may grow before the worker measures the node's memory again (STEP_PART). Smaller
 * blocks fit into the reserve. */
#define LARGE_LEAST_BYTES (1u << 20)
/* When a process creates a large string, this many copies of the string exist before the process's turn ends:
 * one in a buffer, one as a Lua string, and one in a message. */
#define LARGE_COPIES 3u
/* A worker that needs a large block may have to wait while a turn on another worker allocates large blocks
 * (budget_await_room). This is the longest wait for one such turn. A turn that lasts longer is assumed to be
 * a long computation. */
#define LARGE_TURN_MS 2000u

/* --- how often to look --- */

/* A worker measures the node's memory whenever its heap has grown by a *step*, which is this part of the
 * worker's share of the scale. All workers together can then allocate at most half of the reserve between
 * their measurements. Near the limit the steps shrink, down to STEP_LEAST_BYTES. */
#define STEP_PART        64u
#define STEP_LEAST_BYTES (128u << 10)
/* The cost of a survey is proportional to the size of the heap. The next survey therefore waits until the
 * heap has grown by at least this part of the size that the heap had after the last survey. */
#define SURVEY_GROWTH_PART 16u
/* A reading of the node's memory use is valid for one millisecond, plus another millisecond for each
 * FILL_BYTES_PER_MS bytes that the node can allocate before it reaches the CROWDED_PART threshold. No machine
 * can supply FILL_BYTES_PER_MS bytes of new pages in a millisecond, so the node cannot reach the threshold
 * before the reading expires. A reading is valid for at most READING_MAX_MS, because the container may be
 * resized. */
#define FILL_BYTES_PER_MS (64u << 20)
#define READING_MAX_MS    100u

#endif
