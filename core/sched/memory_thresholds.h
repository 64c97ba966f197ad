/* memory_thresholds.h - the points at which a node or a worker acts on its memory, and the reason for each.
 * sched/headroom.c applies them to the node and its servers, and vm/hooks/budget.h to a worker.
 *
 * A name that ends in _PART is a divisor: 8 means an eighth. The *scale* is worker_memory_mb, or else the node's
 * limit without its reserve. The percentages are those of the node's limit. */
#ifndef SCHED_MEMORY_THRESHOLDS_H
#define SCHED_MEMORY_THRESHOLDS_H

/* --- how much of the scale is still free --- */

/* The reserve (97 %) covers what the workers take between two readings, and what nothing counts. */
#define RESERVE_PART 32u
/* A small node has this much, because its threads fill pages no slower than a large node's. */
#define RESERVE_LEAST_BYTES (8u << 20)
/* A worker surveys its heap (85 %), and a server stops accepting and reading ahead. Both need time to take effect. */
#define SHORT_PART 8u
/* A worker that is this full after a collection puts children to sleep, and may refuse work (73 %). The distance
 * from SHORT_PART is for garbage, so that surveys are rare. */
#define CROWDED_PART 4u
/* Children go to sleep until this much is free, so that one survey makes room for many others to wake. */
#define RELIEVED_PART 2u
/* A server refuses input and drops output if this part of the limit is free (87.5 %). That loses requests, so it
 * comes after the steps that only delay them. */
#define REFUSING_PART 8u

/* --- what is too small to matter ---
 * A node may be well filled and healthy for good, so nothing acts on a percentage alone. */

/* Under worker_memory_mb, a behaviour or a message below this part of the limit is never blamed or refused. */
#define SMALL_PART 8u
/* Otherwise, the same holds below this part of the free memory, and such a heap takes no measures: it could
 * double twice. */
#define SMALL_FREE_PART 4u
/* With no free memory, that size is this part of the worker's share, so that the sum of all fits the reserve. It
 * is at least SMALL_LEAST_BYTES, because dozor's own modules take half of that. */
#define SMALL_SHARE_PART  32u
#define SMALL_LEAST_BYTES (2u << 20)
/* On a node that is short of memory, an idle worker collects its garbage if its heap is larger than this. */
#define IDLE_LEAST_BYTES (2 * SMALL_LEAST_BYTES)
/* A server whose buffers are below this part of the limit is not the cause of a shortage. */
#define BUFFERS_PART 32u
/* What a connection can take while its server saves memory: its two processes, one request and one short read. */
#define CONNECTION_BYTES 8192u
#define SHORT_READ_BYTES 4096u
/* The kernel's buffer for its output then has twice this size, which is enough for a usual response. */
#define SMALL_SOCKET_BYTES 16384
/* Linux's default for a socket's input. A client that is sending fills it whenever its worker is late, and no step
 * of the node can prevent that. So a server counts it as used already. */
#define RECEIVE_WINDOW_BYTES (128u << 10)
/* Thousands of clients do not all fill theirs at once, so a node that is half empty refuses none of them. */
#define RECEIVE_WINDOWS_PART 3u

/* --- large blocks --- */

/* A block is large if it exceeds a worker's step (see below) and this size. Smaller ones fit the reserve. */
#define LARGE_LEAST_BYTES (1u << 20)
/* A large string exists this many times before its turn ends: in a buffer, as a string, and in a message. */
#define LARGE_COPIES 3u
/* Other workers wait this long for one turn with large blocks. A turn that lasts longer is computing. */
#define LARGE_TURN_MS 2000u

/* --- how often to look --- */

/* A worker reads the node's memory whenever it has grown by this part of its share, so that all workers together
 * take at most half of the reserve unnoticed. Near the limit its steps shrink, down to STEP_LEAST_BYTES. */
#define STEP_PART        64u
#define STEP_LEAST_BYTES (128u << 10)
/* A survey costs as much as the heap is large, so the next one waits until the heap has grown by this part. */
#define SURVEY_GROWTH_PART 16u
/* A reading serves for a millisecond, and one more for each FILL_BYTES_PER_MS that the node is below CROWDED_PART.
 * No machine provides new pages that fast. After READING_MAX_MS, the container may have been resized. */
#define FILL_BYTES_PER_MS (64u << 20)
#define READING_MAX_MS    100u

#endif
