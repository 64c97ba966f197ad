/* section.h - tracks whether a worker's thread is inside the core, and can lock the thread out permanently.
 * Owns:    struct section of each worker.
 * Threads: call section_enter and section_leave on the thread that runs the worker. Any thread may call
 *          section_close, and may then call section_is_empty.
 * Fails:   never.
 *
 * A thread leaves the core to run the user's Lua or C code, which may never return. Another thread may end
 * the worker's processes only after closing the section and waiting until the section is empty. After that,
 * the worker's thread blocks forever on its next attempt to enter the core.
 *
 * A section is entered several times per message, but is rarely closed. section_enter therefore stores
 * `inside` and reads `closed` without a fence between the two operations. section_close compensates with a
 * fence on all threads (membarrier). Either section_enter sees `closed`, or section_is_empty sees
 * `inside`. */
#ifndef SCHED_SECTION_H
#define SCHED_SECTION_H

#include <stdatomic.h>

struct section {
    _Atomic bool inside;
    _Atomic bool closed;
};

/* Call once in any program that will close a section. */
void section_prepare(void);
void section_close(struct section *s);
/* Blocks the calling thread forever. */
[[noreturn]] void section_stand_still(struct section *s) __attribute__((cold));

static inline bool section_is_closed(struct section *s)
{
    /* acquire: pairs with section_close. */
    return atomic_load_explicit(&s->closed, memory_order_acquire);
}

/* Returns whether the thread was already inside the core; pass the result to section_leave. Sections nest
 * because the core calls Lua, which calls the core. */
static inline bool section_enter(struct section *s)
{
    bool before = atomic_load_explicit(&s->inside, memory_order_relaxed);
    atomic_store_explicit(&s->inside, true, memory_order_relaxed);
    atomic_signal_fence(memory_order_seq_cst); /* section_close issues the hardware fence */
    if (__builtin_expect(section_is_closed(s), 0))
        section_stand_still(s);
    return before;
}

static inline void section_leave(struct section *s, bool before)
{
    /* release: pairs with section_is_empty, which then sees all of this thread's writes. */
    atomic_store_explicit(&s->inside, before, memory_order_release);
}

/* INSIDE(section) enters the section until the enclosing function exits by any path. This includes Lua
 * errors, because they also unwind C frames. */
struct section_stay {
    struct section *section;
    bool before;
};
static inline void section_end_stay(struct section_stay *stay)
{
    section_leave(stay->section, stay->before);
}
#define INSIDE(s)                                                                                            \
    struct section_stay stay_ __attribute__((cleanup(section_end_stay), unused)) = {(s), section_enter(s)}

static inline bool section_is_empty(struct section *s)
{
    return !atomic_load_explicit(&s->inside, memory_order_acquire);
}

#endif
