/* context.h - the data that the callbacks of a C behaviour use. The same data serves plain C processes and
 * activations (processes that are durable or are placed by a shared supervisor).
 * Owns:    the timers and watches of each instance. The behaviour's callbacks own the process's state.
 * Threads: the worker of the process. */
#ifndef API_CONTEXT_H
#define API_CONTEXT_H

#include "api/api.h"
#include "base/buf.h"
#include "base/crash_rate.h"
#include "vm/state/shared.h"

/* A registered C behaviour. */
struct c_behavior {
    dz_native_behavior callbacks; /* its lists of strings are NULL */
    uint64_t indexes_digest;
    uint64_t history_digest; /* a repeated registration must match up to here */
    const uint8_t *indexes;  /* encoded; follows the name */
    size_t indexes_len;
    const uint8_t *history; /* encoded; follows the indexes */
    size_t history_len;
    struct dz_host *host;
    struct crash_rate crashes; /* guarded by the host's lock */
    char name[];
};

/* The additional data of an instance that is durable or is placed by a shared supervisor. */
struct activation {
    uint64_t token;
    struct map calls;   /* pending calls: call number given to the behaviour -> the request's ref */
    struct buf actions; /* what the running callback has requested; see begin_action in context.c */
    uint32_t action_count;
    struct buf saved;  /* the last result of `save` */
    struct blob *exit; /* the reason to exit with once the state change is committed, or NULL */
};

/* One running instance of a C behaviour. */
struct instance {
    struct proc *proc;
    struct pid pid;
    bool initialised; /* init has succeeded, so the state must be freed */
    struct dz_host *host;
    struct c_behavior *behavior;
    void *state;
    struct map timers;             /* number -> struct later */
    struct list watches;           /* see vm/lib/io.h */
    uint64_t fired_monitor;        /* the ref of the latest DOWN taken from the mailbox, or 0 */
    struct activation *activation; /* NULL in a plain C process */
};

struct dz_context {
    struct thread *t;
    struct instance *c;
    struct trace *trace; /* borrowed; what the callback sends gets this context */
    struct blob *exit;
    int exit_error;                    /* why the reason given to dz_context_exit could not be used, or 0 */
    const struct vm_native_call *call; /* NULL in a plain C process */
    size_t enqueued_bytes;
    bool by_message; /* a failure of this callback is reported as EXIT_BY_MESSAGE */
    char failure[256];
};

static inline dz_from context_from(const struct dz_host *host, struct pid pid, uint64_t ref)
{
    return (dz_from){{pid.node, pid.slot, pid.gen, host->mark}, ref};
}

/* Replies immediately with `value`, which must be valid, or with unhandled_call if `value` is NULL. */
void context_reply(struct dz_context *context, dz_from from, const struct dz_builder *value);
/* Returns the result of a callback, or an error if the callback has succeeded but its exit reason or its
 * reply is not a valid value. `reply` is NULL for callbacks other than `call`. */
int context_check_result(struct dz_context *context, int result, const struct dz_builder *reply);
/* Sets `failure` to the description of a callback's result, unless the callback has already set a message. */
void context_describe_failure(struct dz_context *context, int result);
/* Cancels the instance's timers and its watches of file descriptors. */
void context_cancel_waits(struct thread *t, struct instance *c);

#endif
