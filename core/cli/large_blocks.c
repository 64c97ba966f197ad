#include "cli/large_blocks.h"

#include <malloc.h>
#include <stdlib.h>
#include <string.h>

static bool is_tuned_by_user;

static bool has_tunable(const char *name)
{
    const char *tunables = getenv("GLIBC_TUNABLES");
    return tunables && strstr(tunables, name);
}

void large_blocks_read_environment(void)
{
    is_tuned_by_user = getenv("MALLOC_MMAP_THRESHOLD_") || has_tunable("malloc.mmap_threshold=") ||
                       getenv("MALLOC_TRIM_THRESHOLD_") || has_tunable("malloc.trim_threshold=");
}

void large_blocks_keep(uint64_t share_bytes)
{
    if (is_tuned_by_user)
        return;

    bool is_small = share_bytes > 0 && share_bytes / 16 < LARGE_BLOCK_BYTES;
    int bytes = is_small ? (int)(share_bytes / 16) : LARGE_BLOCK_BYTES;
    mallopt(M_MMAP_THRESHOLD, bytes);
    mallopt(M_TRIM_THRESHOLD, bytes);
}
