/* memory_thresholds.h - the points at which a node or a worker acts on its memory, and the reason for each.
 * sched/headroom.c applies them to the node and its servers, and vm/hooks/budget.h to a worker.
 *
 * A name that ends in _PART is a divisor: 8 means an eighth. The *scale* is worker_memory_mb, or else the node's
 * limit without its reserve. The percentages are those of the node's limit. */
#ifndef SCHED_MEMORY_THRESHOLDS_H
#define SCHED_MEMORY_THRESHOLDS_H

/* --- how much of the scale is still free --- */

/* The reserve begins at 97 %. It covers what the workers allocate between two readings, and any memory that
 * is not counted. */
#define RESERVE_PART 32u
/* The minimum size of the reserve. A small node needs it, because its threads fill pages as fast as those of
 * a large node. */
#define RESERVE_LEAST_BYTES (8u << 20)
/* With only this part free (85 %), a worker surveys its heap, and a server stops accepting connections and
 * reading ahead. Both measures need time to take effect. */
#define SHORT_PART 8u
/* If only this part is free after a collection (73 %), a worker puts children to sleep, and may refuse work.
 * The gap between this threshold and SHORT_PART leaves room for garbage, so that surveys are rare. */
#define CROWDED_PART 4u
/* Children are put to sleep until this part is free, so that one survey makes room for many other children to
 * wake up. */
#define RELIEVED_PART 2u
/* A server refuses input and drops output if only this part of the limit is free (87.5 %). That loses
 * requests, so this threshold comes after the measures that only delay requests. */
#define REFUSING_PART 8u

/* --- what is too small to matter ---
 * A node may be well filled and healthy for good, so nothing acts on a percentage alone. */

/* Under worker_memory_mb, a behaviour or a message below this part of the limit is never blamed or refused. */
#define SMALL_PART 8u
/* Without worker_memory_mb, a behaviour or a message below this part of the free memory is never blamed or
 * refused. A worker whose whole heap is that small takes no measures, because the heap could still double
 * twice. */
#define SMALL_FREE_PART 4u
/* If no memory is free, the harmless size is this part of the worker's share, so that the sum over all
 * workers fits into the reserve. The size is at least SMALL_LEAST_BYTES, because dozor's own modules take
 * half of that amount. */
#define SMALL_SHARE_PART  32u
#define SMALL_LEAST_BYTES (2u << 20)
/* On a node that is short of memory, an idle worker collects its garbage if its heap is larger than this. */
#define IDLE_LEAST_BYTES (2 * SMALL_LEAST_BYTES)
/* A server whose buffers are below this part of the limit is not the cause of a shortage. */
#define BUFFERS_PART 32u
/* What a connection can take while its server saves memory: its two processes, one request and one short read. */
#define CONNECTION_BYTES 8192u
#define SHORT_READ_BYTES 4096u
/* SO_SNDBUF of a connection while its server saves memory. The kernel doubles this size, which is then enough
 * for a typical response. */
#define SMALL_SOCKET_BYTES 16384
/* Linux's default size of a socket's receive buffer. A client that is sending fills that buffer whenever the
 * connection's worker is late, and the node cannot prevent this. A server therefore counts the whole buffer
 * as used in advance. */
#define RECEIVE_WINDOW_BYTES (128u << 10)
/* Those buffers count for at most this part of the limit. Thousands of clients do not all fill their buffers
 * at once, so a node that is half empty refuses no client. */
#define RECEIVE_WINDOWS_PART 3u

/* --- large blocks --- */

/* A block is large if it exceeds a worker's step (see below) and this size. Smaller blocks fit into the
 * reserve. */
#define LARGE_LEAST_BYTES (1u << 20)
/* A large string exists this many times before its turn ends: in a buffer, as a string, and in a message. */
#define LARGE_COPIES 3u
/* The longest time that other workers wait for one turn that has large blocks. A turn that lasts longer is
 * assumed to be a long computation. */
#define LARGE_TURN_MS 2000u

/* --- how often to look --- */

/* A worker measures the node's memory whenever its heap has grown by a *step*, which is this part of the
 * worker's share. All workers together can then allocate at most half of the reserve unnoticed. Near the
 * limit the steps shrink, down to STEP_LEAST_BYTES. */
#define STEP_PART        64u
#define STEP_LEAST_BYTES (128u << 10)
/* The cost of a survey is proportional to the size of the heap, so the next survey waits until the heap has
 * grown by this part. */
#define SURVEY_GROWTH_PART 16u
/* A reading is valid for one millisecond, plus one for each FILL_BYTES_PER_MS by which the node is below the
 * threshold CROWDED_PART. No machine provides new pages that fast. A reading is valid for at most
 * READING_MAX_MS, because the container may be resized. */
#define FILL_BYTES_PER_MS (64u << 20)
#define READING_MAX_MS    100u

#endif
