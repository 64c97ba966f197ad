/* mpsc.h - an intrusive queue with many producers and one consumer (after D. Vyukov's non-blocking design).
 * Owns:    nothing; nodes are embedded in their owners.
 * Threads: any thread may push; only the consumer may call mpsc_pop, mpsc_each and mpsc_empty.
 * Fails:   never. */
#ifndef BASE_MPSC_H
#define BASE_MPSC_H

#include <stdatomic.h>
#include <stddef.h>

struct mpsc_node {
    _Atomic(struct mpsc_node *) next;
};

struct mpsc {
    _Atomic(struct mpsc_node *) head; /* used by producers */
    char pad[64 - sizeof(void *)];
    struct mpsc_node *tail; /* used by the consumer */
    struct mpsc_node stub;
};

void mpsc_init(struct mpsc *q);
void mpsc_push(struct mpsc *q, struct mpsc_node *node);
/* Returns NULL if the queue is empty, or if a producer is between the two steps of a push. In the second case
 * mpsc_empty is false and the node becomes available shortly. */
struct mpsc_node *mpsc_pop(struct mpsc *q);
/* Visits the queued nodes, oldest first, without removing them. Only the consumer may call this. */
void mpsc_each(struct mpsc *q, void (*visit)(void *ctx, struct mpsc_node *node), void *ctx);
/* Returns the node that was pushed last, or NULL if the queue is empty. While pushes are racing with the pop
 * of the last node, the result may also be NULL. Only the consumer may call this. */
static inline struct mpsc_node *mpsc_newest(struct mpsc *q)
{
    /* relaxed: the caller only compares the pointer with those that it pops. */
    struct mpsc_node *head = atomic_load_explicit(&q->head, memory_order_relaxed);
    return head == &q->stub ? NULL : head;
}
/* True only if every node whose push has completed has been popped. */
static inline bool mpsc_empty(struct mpsc *q)
{
    /* seq_cst: see mpsc_push. If the stub is at both ends, all earlier nodes have been popped and no later
     * node has been pushed. */
    return q->tail == &q->stub && atomic_load_explicit(&q->head, memory_order_seq_cst) == &q->stub;
}

#endif
