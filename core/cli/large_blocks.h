/* large_blocks.h - lets malloc reuse the blocks of long strings and messages. By default, glibc returns them to
 * the kernel, and each page of the next one is a page fault. The library leaves this choice to the program that
 * embeds it.
 * Threads: the main thread. */
#ifndef CLI_LARGE_BLOCKS_H
#define CLI_LARGE_BLOCKS_H

#include <malloc.h>

#define LARGE_BLOCK_BYTES (32 << 20) /* the most that glibc accepts as M_MMAP_THRESHOLD */

/* Call it after a host has started. The host's large tables then come from fresh mappings, which calloc need not
 * clear, and whose unused pages take no memory. */
static inline void large_blocks_keep(void)
{
#ifdef __GLIBC__
    mallopt(M_MMAP_THRESHOLD, LARGE_BLOCK_BYTES);
    mallopt(M_TRIM_THRESHOLD, LARGE_BLOCK_BYTES);
#endif
}

#endif
