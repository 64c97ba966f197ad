#include "proc/timer.h"

#include "base/assert.h"
#include "proc/rt.h"

int timer_start(struct thread *t, struct timer *timer, uint64_t due_ns)
{
    timer_stop(t, timer);
    return due_ns == TIME_FOREVER ? 0 : heap_push(&t->timers, &timer->node, due_ns);
}

void timer_start_must(struct thread *t, struct timer *timer, uint64_t due_ns)
{
    timer_stop(t, timer);
    if (due_ns != TIME_FOREVER)
        heap_push_must(&t->timers, &timer->node, due_ns);
}

void timer_stop(struct thread *t, struct timer *timer)
{
    list_remove(&timer->lazy);
    if (heap_holds(&timer->node))
        heap_remove(&t->timers, &timer->node);
}

void timer_start_lazy(struct thread *t, struct timer *timer, uint64_t timeout_ns)
{
    timer_stop(t, timer);
    if (timeout_ns == TIME_FOREVER)
        return;
    timer->timeout_ns = timeout_ns;
    list_push_back(&t->lazy, &timer->lazy);
}

/* If the heap cannot grow, a timer stays in the lazy list and is retried in the next round. */
void timers_arm(struct thread *t, uint64_t now_ns)
{
    struct list *it = t->lazy.next;
    while (it != &t->lazy) {
        struct timer *timer = list_entry(it, struct timer, lazy);
        uint64_t due =
            timer->timeout_ns < TIME_FOREVER - now_ns ? now_ns + timer->timeout_ns : TIME_FOREVER - 1;
        it = it->next;
        if (heap_push(&t->timers, &timer->node, due) == 0)
            list_remove(&timer->lazy);
    }
}

unsigned timers_run(struct thread *t, uint64_t now_ns)
{
    unsigned fired = 0;
    struct heap_node *node;
    timers_arm(t, now_ns);

    while ((node = heap_top(&t->timers)) != NULL && node->key <= now_ns) {
        heap_pop(&t->timers);
        struct timer *timer = container_of(node, struct timer, node);
        timer->fire(t, timer);
        fired++;
    }
    return fired;
}

uint64_t timers_next(const struct thread *t)
{
    const struct heap_node *node = heap_top(&t->timers);
    return node ? node->key : TIME_FOREVER;
}
