#include "proc/lease.h"

#include "proc/deadline.h"

#include "base/assert.h"

/* The clock is read before the deadline. If this thread still sees the old, expired deadline, then lease_set
 * reads a later time, also finds that deadline expired, and wakes this thread. */
bool lease_is_valid(const struct rt *rt)
{
    /* seq_cst, both: pairs with the exchange in lease_set. */
    if (atomic_load_explicit(&rt->lease_until_ns, memory_order_seq_cst) == TIME_FOREVER)
        return true;
    uint64_t now = env_boot_ns(rt->env);
    return now < atomic_load_explicit(&rt->lease_until_ns, memory_order_seq_cst);
}

void lease_pause(struct thread *t, struct proc *p)
{
    ASSERT(p->state == PROC_RUNNING && !(p->flags & PROC_EXITING));
    p->state = PROC_READY;
    p->role |= ROLE_PAUSED;
    list_push_back(&t->paused, &p->run);
}

void lease_resume(struct thread *t, struct proc *p)
{
    if (!(p->role & ROLE_PAUSED))
        return;
    p->role &= (uint8_t)~ROLE_PAUSED;
    deadline_excuse(p);
    list_remove(&p->run);
    process_enqueue(t, p);
}

static void resume_all(struct thread *t, void *arg)
{
    (void)arg;
    while (!list_empty(&t->paused))
        lease_resume(t, list_entry(t->paused.next, struct proc, run));
}

static void resume_if_renewed(struct thread *t, uint64_t before, uint64_t until_ns)
{
    struct rt *rt = t->rt;
    uint64_t now = env_boot_ns(rt->env);
    if (now < before || now >= until_ns)
        return;
    for (uint32_t i = THREAD_WORKER; i < rt_thread_count(rt); i++)
        thread_post_must(t, i, resume_all, NULL);
}

void lease_set(struct thread *t, uint64_t until_ns)
{
    /* seq_cst: pairs with the loads in lease_is_valid. */
    uint64_t before = atomic_exchange_explicit(&t->rt->lease_until_ns, until_ns, memory_order_seq_cst);
    resume_if_renewed(t, before, until_ns);
}

void lease_extend(struct thread *t, uint8_t generation, uint64_t until_ns)
{
    /* seq_cst, both: a fence after this load changes the expiry time, so the exchange fails. */
    uint64_t before = atomic_load_explicit(&t->rt->lease_until_ns, memory_order_seq_cst);
    if (before == 0 || before >= until_ns || lease_generation(t->rt) != generation)
        return;
    if (atomic_compare_exchange_strong_explicit(&t->rt->lease_until_ns, &before, until_ns,
                                                memory_order_seq_cst, memory_order_seq_cst))
        resume_if_renewed(t, before, until_ns);
}

void lease_fence(struct thread *t)
{
    lease_set(t, 0);
    /* seq_cst: pairs with the load in lease_generation. */
    atomic_fetch_add_explicit(&t->rt->lease_generation, 1, memory_order_seq_cst);
}
