/* Invariant: nodes[i]->place == i, and no node is earlier than its parent, nodes[(i - 1) / 2]. */
#include "base/heap.h"

#include <string.h>

#include "base/alloc.h"
#include "base/assert.h"
#include "base/err.h"

#define FIRST_CAP 16u
#define MAX_CAP   (1u << 30)

void heap_init(struct heap *h)
{
    memset(h, 0, sizeof *h);
}

/* Remaining nodes belong to their owners, so they are only marked as removed. */
void heap_fini(struct heap *h)
{
    for (uint32_t i = 0; i < h->count; i++)
        h->nodes[i]->place = HEAP_NONE;
    mem_free(h->nodes);
    heap_init(h);
}

static bool earlier(const struct heap_node *a, const struct heap_node *b)
{
    return a->key < b->key || (a->key == b->key && a->seq < b->seq);
}

static void put(struct heap *h, uint32_t place, struct heap_node *n)
{
    h->nodes[place] = n;
    n->place = place;
}

/* Moves the hole at `place` up to where `n` belongs and fills it. */
static void sift_up(struct heap *h, uint32_t place, struct heap_node *n)
{
    while (place > 0) {
        uint32_t parent = (place - 1) / 2;
        if (!earlier(n, h->nodes[parent]))
            break;
        put(h, place, h->nodes[parent]);
        place = parent;
    }
    put(h, place, n);
}

static void sift_down(struct heap *h, uint32_t place, struct heap_node *n)
{
    for (;;) {
        uint32_t child = 2 * place + 1;
        if (child >= h->count)
            break;
        if (child + 1 < h->count && earlier(h->nodes[child + 1], h->nodes[child]))
            child++;

        if (!earlier(h->nodes[child], n))
            break;
        put(h, place, h->nodes[child]);
        place = child;
    }
    put(h, place, n);
}

static int grow(struct heap *h, bool must)
{
    uint32_t cap = h->cap ? h->cap * 2 : FIRST_CAP;
    size_t size = cap * sizeof(struct heap_node *);
    if (cap > MAX_CAP)
        return ERR_NOMEM;

    struct heap_node **nodes = must ? realloc_must(h->nodes, size) : mem_realloc(h->nodes, size);
    if (!nodes)
        return ERR_NOMEM;

    h->nodes = nodes;
    h->cap = cap;
    return 0;
}

static int push(struct heap *h, struct heap_node *n, uint64_t key, bool must)
{
    ASSERT(n->place == HEAP_NONE);
    int err = h->count == h->cap ? grow(h, must) : 0;
    if (err)
        return err;

    n->key = key;
    n->seq = h->next_seq++;
    sift_up(h, h->count++, n);
    return 0;
}

int heap_push(struct heap *h, struct heap_node *n, uint64_t key)
{
    return push(h, n, key, false);
}

void heap_push_must(struct heap *h, struct heap_node *n, uint64_t key)
{
    int err = push(h, n, key, true);
    ASSERT(!err); /* the core's own timers never reach MAX_CAP */
}

struct heap_node *heap_top(const struct heap *h)
{
    return h->count ? h->nodes[0] : NULL;
}

struct heap_node *heap_pop(struct heap *h)
{
    struct heap_node *top = heap_top(h);
    if (top)
        heap_remove(h, top);
    return top;
}

void heap_remove(struct heap *h, struct heap_node *n)
{
    uint32_t place = n->place;
    if (place == HEAP_NONE)
        return;
    ASSERT(place < h->count && h->nodes[place] == n);
    n->place = HEAP_NONE;

    /* The last node fills the hole, and may belong above or below it. */
    struct heap_node *last = h->nodes[--h->count];
    if (last == n)
        return;
    if (place > 0 && earlier(last, h->nodes[(place - 1) / 2]))
        sift_up(h, place, last);
    else
        sift_down(h, place, last);
}
