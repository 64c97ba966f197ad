/* large_blocks.h - lets malloc reuse the blocks of long strings and messages. By default, glibc returns them to
 * the kernel, and each page of the next one is a page fault. The library leaves this choice to the program that
 * embeds it.
 * Threads: the main thread, while others may run. */
#ifndef CLI_LARGE_BLOCKS_H
#define CLI_LARGE_BLOCKS_H

#include <stdint.h>

#define LARGE_BLOCK_BYTES (32 << 20) /* the most that glibc accepts as M_MMAP_THRESHOLD */

/* Makes large_blocks_keep do nothing if the environment sets one of malloc's thresholds. Call it before any
 * thread can change the environment. */
void large_blocks_read_environment(void);

/* Makes malloc keep large freed blocks for reuse. Each thread may then keep one large block at the end of its
 * malloc arena, where malloc_trim cannot free the block. This function therefore limits the size of a kept
 * block to a 16th of `share_bytes`. As `share_bytes`, pass a worker's share of the node's memory, or 0 if
 * that share is unknown.
 *
 * For a fast start, call this function after the host has started. Until the call, malloc serves large
 * blocks, such as the host's large tables, from fresh mappings. calloc need not clear a fresh mapping, and
 * the mapping's unused pages take no memory.
 *
 * glibc's manual marks mallopt as not thread-safe for two reasons, and neither matters here. First, mallopt
 * may initialize malloc, but malloc is already initialized before main (sched/worker.c). Second, malloc reads
 * the settings without a lock. However, each of the two thresholds that this function sets is one word, and
 * `free` itself adjusts both without a lock, in any thread. The thresholds decide only where a block comes
 * from and when free memory is returned, so a stale value costs nothing but time. */
void large_blocks_keep(uint64_t share_bytes);

#endif
