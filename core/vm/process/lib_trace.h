/* lib_trace.h - the trace context of the running Lua code, and the work that it is timing.
 * Owns:    co.trace and co.measurement.
 * Threads: the worker of the Lua state.
 *
 * A turn takes over the context of its message, and gives it to the messages that it sends. A process that runs
 * a function has the context of its spawner, and then that of the last message that it has received. A
 * coroutine keeps its context between turns, so every way of beginning one must replace it. */
#ifndef VM_PROCESS_LIB_TRACE_H
#define VM_PROCESS_LIB_TRACE_H

#include "vm/state/state.h"

/* Takes over the reference to `trace`, which may be NULL. */
static inline void trace_replace(struct co *co, struct trace *trace)
{
    trace_unref(co->trace);
    co->trace = trace;
}

/* Moves the message's context, which may be none, to the coroutine. */
static inline void trace_adopt(struct co *co, struct msg *m)
{
    if (__builtin_expect(!((uintptr_t)co->trace | (uintptr_t)m->trace), 1))
        return;
    trace_replace(co, m->trace);
    m->trace = NULL;
}

/* Gives a new message the context of the coroutine. */
static inline void trace_attach(const struct co *co, struct msg *m)
{
    if (__builtin_expect(co->trace != NULL, 0))
        m->trace = trace_ref(co->trace);
}

/* Returns the context of the running code, or NULL. The caller gets no reference. */
static inline struct trace *trace_current(const struct vm *vm)
{
    return vm->running ? vm->running->trace : NULL;
}

/* Ends the coroutine's measurements as failures, because its turn will never finish. */
void measurements_abandon(struct vm *vm, struct co *co);
/* Ends the measurement of the running operation, if there is one. Returns the time, as core.now does. */
lua_Number operation_end(struct vm *vm);

#endif
