/* fault_alloc.h - a version of the base/alloc.h allocator that counts allocations and fails on demand.
 * Owns:    the counters, one set per program.
 * Threads: any; the counters are atomic. An injected failure may occur on any thread.
 * Use:     add fault_alloc.c to the test's sources, so that base/alloc.c is not linked. */
#ifndef TESTS_FAULT_ALLOC_H
#define TESTS_FAULT_ALLOC_H

#include <stddef.h>

/* Resets the counters and cancels any scheduled failure. Blocks that have not been freed are still counted as
 * live. */
void fault_alloc_reset(void);
/* Returns the number of blocks that have not been freed. */
size_t fault_alloc_live(void);
/* Returns the number of allocation calls since the last reset, including failed calls. */
size_t fault_alloc_total(void);
/* Makes the n-th allocation from now fail once. 1 selects the next allocation, and 0 cancels the scheduled
 * failure. The _must functions are counted but never fail. */
void fault_alloc_fail_at(size_t n);
/* While the allocator is paused, allocations are not counted and never fail. Use this for the test's own
 * allocations. Pauses may be nested. */
void fault_alloc_pause(void);
void fault_alloc_resume(void);
/* True if the scheduled failure has occurred. */
bool fault_alloc_failed(void);

#endif
