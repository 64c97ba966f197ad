/* heap.h - an intrusive binary min-heap keyed by time, for timers.
 * Owns:    the array of node pointers. Nodes are embedded in their owners and store their own index, so
 *          removal is O(log n).
 * Threads: one at a time.
 * Fails:   a push returns ERR_NOMEM and leaves the heap unchanged.
 * Nodes with equal keys are popped in the order they were pushed (`seq`), so that runs are reproducible. */
#ifndef BASE_HEAP_H
#define BASE_HEAP_H

#include <stddef.h>
#include <stdint.h>

#define HEAP_NONE UINT32_MAX

struct heap_node {
    uint64_t key;
    uint64_t seq;   /* set by push */
    uint32_t place; /* index in the heap, or HEAP_NONE when not in a heap */
};

struct heap {
    struct heap_node **nodes;
    uint32_t count;
    uint32_t cap;
    uint64_t next_seq;
};

void heap_init(struct heap *h);
void heap_fini(struct heap *h);
static inline void heap_node_init(struct heap_node *n)
{
    n->key = n->seq = 0;
    n->place = HEAP_NONE;
}
static inline bool heap_holds(const struct heap_node *n)
{
    return n->place != HEAP_NONE;
}
int heap_push(struct heap *h, struct heap_node *n, uint64_t key);
/* Aborts with a message when out of memory. Use only for a small number of internal nodes. */
void heap_push_must(struct heap *h, struct heap_node *n, uint64_t key);
/* Both functions return NULL if the heap is empty. */
struct heap_node *heap_top(const struct heap *h);
struct heap_node *heap_pop(struct heap *h);
/* Does nothing if the node is not in the heap. */
void heap_remove(struct heap *h, struct heap_node *n);

#endif
