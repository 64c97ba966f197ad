/* The list runs from `tail` (oldest) to `head` (newest), and contains only the stub when it is empty. A push
 * first exchanges `head`, then links the old head to the new node. Between the two steps the list is broken,
 * and mpsc_pop returns NULL when it reaches the break. */
#include "base/mpsc.h"

#include <stddef.h>

void mpsc_init(struct mpsc *q)
{
    atomic_init(&q->stub.next, NULL);
    atomic_init(&q->head, &q->stub);
    q->tail = &q->stub;
}

void mpsc_push(struct mpsc *q, struct mpsc_node *node)
{
    atomic_store_explicit(&node->next, NULL, memory_order_relaxed);
    /* seq_cst: pairs with the load in mpsc_empty. If the consumer sets its `asleep` flag (seq_cst) and then
     * finds the queue empty, a producer that reads the flag after this exchange sees it set. */
    struct mpsc_node *prev = atomic_exchange_explicit(&q->head, node, memory_order_seq_cst);
    /* release: pairs with the acquire loads of `next` in mpsc_pop, which then read the node's contents. */
    atomic_store_explicit(&prev->next, node, memory_order_release);
}

/* acquire: pairs with the release store in mpsc_push. */
static struct mpsc_node *next_of(struct mpsc_node *node)
{
    return atomic_load_explicit(&node->next, memory_order_acquire);
}

struct mpsc_node *mpsc_pop(struct mpsc *q)
{
    struct mpsc_node *tail = q->tail;
    struct mpsc_node *next = next_of(tail);
    if (tail == &q->stub) {
        if (!next)
            return NULL;
        q->tail = tail = next;
        next = next_of(tail);
    }

    if (!next) {
        /* acquire: pairs with the exchange in mpsc_push. A different head means that a push is in
         * progress. */
        if (atomic_load_explicit(&q->head, memory_order_acquire) != tail)
            return NULL;

        /* A node can be popped only if it has a successor, so the stub is pushed after the last node. */
        mpsc_push(q, &q->stub);
        next = next_of(tail);
        if (!next)
            return NULL;
    }

    q->tail = next;
    return tail;
}

void mpsc_each(struct mpsc *q, void (*visit)(void *ctx, struct mpsc_node *node), void *ctx)
{
    for (struct mpsc_node *node = q->tail; node; node = next_of(node))
        if (node != &q->stub)
            visit(ctx, node);
}
