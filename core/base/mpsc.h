/* mpsc.h - an intrusive queue with many producers and one consumer (after D. Vyukov's non-blocking design).
 * Owns:    nothing; nodes live inside their owners.
 * Threads: push from any; pop, each and empty only from the consumer.
 * Fails:   never. */
#ifndef BASE_MPSC_H
#define BASE_MPSC_H

#include <stdatomic.h>
#include <stdbool.h>

struct mpsc_node {
    _Atomic(struct mpsc_node *) next;
};

struct mpsc {
    _Atomic(struct mpsc_node *) head; /* producers */
    char pad[64 - sizeof(void *)];
    struct mpsc_node *tail; /* consumer */
    struct mpsc_node stub;
};

void mpsc_init(struct mpsc *q);
void mpsc_push(struct mpsc *q, struct mpsc_node *node);
/* NULL when empty, or when a producer stands between its two steps: then mpsc_empty is false and the node
 * is there soon. */
struct mpsc_node *mpsc_pop(struct mpsc *q);
/* Visits the queued nodes, oldest first, and leaves them there. The consumer only. */
void mpsc_each(struct mpsc *q, void (*visit)(void *ctx, struct mpsc_node *node), void *ctx);
/* True only if every finished push has been popped. */
static inline bool mpsc_empty(struct mpsc *q)
{
    /* seq_cst: see mpsc_push. The stub at both ends: everything before it was popped, nothing came behind
     * it. */
    return q->tail == &q->stub && atomic_load_explicit(&q->head, memory_order_seq_cst) == &q->stub;
}

#endif
