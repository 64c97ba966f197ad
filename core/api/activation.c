#include "api/activation.h"

#include <string.h>

#include "api/behavior.h"
#include "api/context.h"
#include "api/values.h"
#include "base/alloc.h"
#include "base/assert.h"
#include "base/err.h"
#include "proc/send.h"
#include "vm/process/exit.h"
#include "vm/hooks/interrupt.h"
#include "vm/process/lib_trace.h"
#include "vm/state/state.h"

struct owned_instance {
    struct instance instance;
    struct activation activation;
};

bool activation_describe(void *host, const char *name, size_t len, struct vm_native *out)
{
    const struct c_behavior *found = behavior_find(api_host(host), name, len);
    if (!found)
        return false;

    const dz_native_behavior *b = &found->callbacks;
    *out = (struct vm_native){.version = b->version ? (uint32_t)b->version : 1,
                              .indexes = found->indexes,
                              .indexes_len = found->indexes_len,
                              .history = found->history,
                              .history_len = found->history_len,
                              .backoff_first_ms = b->backoff_first_ms,
                              .backoff_max_ms = b->backoff_max_ms,
                              .has = {[NATIVE_CALL] = b->call != NULL,
                                      [NATIVE_CAST] = b->cast != NULL,
                                      [NATIVE_INFO] = b->info != NULL,
                                      [NATIVE_TERMINATE] = b->terminate != NULL,
                                      [NATIVE_SAVE] = b->save != NULL,
                                      [NATIVE_UPGRADE] = b->upgrade != NULL}};
    return true;
}

/* --- creating and deleting instances --- */

/* Fails the instance's pending calls. A call that was held back and never sent, because its turn failed,
 * would otherwise stay open until its timeout. */
static void end_calls(struct thread *t, struct instance *c)
{
    uint32_t it = 0;
    uint64_t number;
    void *ref;
    while (map_next(&c->activation->calls, &it, &number, &ref))
        proc_send_error(t, c->pid, c->host->core.requests.pid, (uintptr_t)ref, ERR_CALLFAILED, NULL);
    map_fini(&c->activation->calls);
}

static void delete_instance(struct vm *vm, void *arg)
{
    struct instance *c = arg;
    context_cancel_waits(vm->thread, c);
    end_calls(vm->thread, c);

    if (c->initialised && c->behavior->callbacks.free_state) {
        interrupt_c_begin(vm, c->proc);
        c->behavior->callbacks.free_state(c->state);
        interrupt_c_end(vm, c->behavior->name);
    }

    buf_fini(&c->activation->actions);
    buf_fini(&c->activation->saved);
    blob_unref(c->activation->exit);
    mem_free(c);
}

/* Returns NULL when out of memory. */
static struct instance *new_instance(struct dz_host *host, struct thread *t, struct proc *p, const char *name)
{
    struct owned_instance *o = mem_zalloc(1, sizeof *o);
    if (!o || vm_at_end(t->vm, p->pid, delete_instance, &o->instance)) {
        mem_free(o);
        return NULL;
    }

    struct c_behavior *behavior = behavior_find(host, name, strlen(name));
    ASSERT(behavior);
    o->instance = (struct instance){
        .proc = p, .pid = p->pid, .host = host, .behavior = behavior, .activation = &o->activation};
    map_init(&o->instance.timers);
    list_init(&o->instance.watches);
    map_init(&o->activation.calls);
    buf_init(&o->activation.actions);

    buf_init(&o->activation.saved);
    return &o->instance;
}

static void cancel_waits_of(void *ctx, struct thread *t, struct proc *p)
{
    struct instance *c = vm_at_end_find(t->vm, p, delete_instance);
    (void)ctx;
    if (c)
        context_cancel_waits(t, c);
}

void activation_worker_lost(struct thread *t)
{
    sched_each_process(worker_of_thread(t), cancel_waits_of, NULL);
}

/* --- callbacks --- */

static int dispatch(struct dz_context *context, const struct vm_native_call *call, dz_reader *in,
                    dz_builder *out)
{
    struct instance *c = context->c;
    const dz_native_behavior *b = &c->behavior->callbacks;
    switch (call->step) {
    case NATIVE_INIT:
        return b->init(context, in, &c->state);
    case NATIVE_CALL:
        return b->call(context, c->state, in, context_from(c->host, call->from.owner, call->from.num), out);
    case NATIVE_CAST:
        return b->cast(context, c->state, in);
    case NATIVE_INFO:
        return b->info(context, c->state, in);
    case NATIVE_TERMINATE:
        b->terminate(context, c->state, in);
        return OK;
    case NATIVE_SAVE:
        return b->save(context, c->state, out);
    case NATIVE_RESTORE:
        return b->load(context, c->state, in);
    case NATIVE_UPGRADE:
        return b->upgrade(context, in, call->version, out);
    default:
        ASSERT(!"this step must have a callback");
        return ERR_ARGUMENT;
    }
}

/* If the message is the reply to a pending call, removes that call from activation->calls. */
static void note_reply(struct activation *activation, const dz_reader *message)
{
    dz_reader field;
    int64_t number;
    if (activation->calls.count && dz_reader_find(message, "type", &field) && dz_reader_is(&field, "reply") &&
        dz_reader_find(message, "number", &field) && dz_reader_int(&field, &number))
        map_remove(&activation->calls, (uint64_t)number);
}

/* `save` and `upgrade` must build one value other than nil. */
static int check_state(struct dz_context *context, const dz_builder *state)
{
    dz_reader reader = dz_builder_read(state);
    int err = dz_builder_error(state);
    if (err == ERR_FORMAT || (!err && dz_reader_nil(&reader)))
        return dz_context_fail(
            context, ERR_FORMAT,
            "the save and upgrade callbacks must build exactly one value, which must not be nil");
    return err;
}

/* Empties `state` if it equals the previously saved state, so that Lua need not decode it. */
static int skip_if_unchanged(struct activation *activation, dz_builder *state)
{
    const struct buf *bytes = &state->buf;
    if (bytes->len == activation->saved.len && memcmp(bytes->data, activation->saved.data, bytes->len) == 0) {
        dz_builder_clear(state);
        return OK;
    }

    buf_clear(&activation->saved);
    return buf_append(&activation->saved, bytes->data, bytes->len);
}

static_assert(DZ_NO_REPLY == NATIVE_NO_REPLY && DZ_UNHANDLED == NATIVE_UNHANDLED, "results must match");

/* Runs the callback. Returns 0, DZ_NO_REPLY, DZ_UNHANDLED or a negative error. */
static int run_callback(struct dz_context *context, const struct vm_native_call *call, dz_builder *out)
{
    struct instance *c = context->c;
    enum vm_native_step step = call->step;
    struct dz_conversion *conversions = NULL;
    dz_reader in = reader_over(call->value->data, call->value->len, c->host, &conversions);

    if (step == NATIVE_INFO)
        note_reply(c->activation, &in);
    if (step == NATIVE_RESTORE)
        buf_clear(&c->activation->saved);

    interrupt_c_begin(context->t->vm, c->proc);
    int result = dispatch(context, call, &in, out);
    interrupt_c_end(context->t->vm, c->behavior->name);
    conversion_free_all(&conversions);

    c->initialised = c->initialised || (step == NATIVE_INIT && result == OK);
    result = context_check_result(context, result, step == NATIVE_CALL ? out : NULL);
    if (!result && (step == NATIVE_SAVE || step == NATIVE_UPGRADE))
        result = check_state(context, out);
    if (!result && step == NATIVE_SAVE)
        result = skip_if_unchanged(c->activation, out);

    bool is_message = step == NATIVE_CALL || step == NATIVE_CAST || step == NATIVE_INFO;
    if (!result || (is_message && (result == DZ_NO_REPLY || result == DZ_UNHANDLED)))
        return result;

    context_describe_failure(context, result);
    return ERR_CALLFAILED;
}

/* Writes an array that contains the value built by the callback (or nil), and the list of its actions if it
 * has any. */
static int write_results(struct buf *value, struct activation *activation, const dz_builder *built)
{
    static const uint8_t nil[] = {0xc0};
    /* These are MessagePack headers: of an array of one or two elements, and of one with a 32-bit length. */
    uint32_t count = activation->action_count;
    const uint8_t results[] = {count ? 0x92 : 0x91};
    const uint8_t list[] = {0xdd, (uint8_t)(count >> 24), (uint8_t)(count >> 16), (uint8_t)(count >> 8),
                            (uint8_t)count};
    bool has_value = built && built->buf.len;

    int err = buf_append(value, results, sizeof results);
    if (!err)
        err = buf_append(value, has_value ? built->buf.data : nil, has_value ? built->buf.len : 1);
    if (err || !count)
        return err;

    err = buf_append(value, list, sizeof list);
    return err ? err : buf_append(value, activation->actions.data, activation->actions.len);
}

static int run_step(struct thread *t, struct instance *c, const struct vm_native_call *call)
{
    struct dz_context context = {.t = t, .c = c, .trace = trace_current(t->vm), .call = call};
    struct activation *activation = c->activation;
    struct dz_builder out;
    builder_init(&out);
    activation->token = call->token ? call->token : activation->token;

    const struct vm *vm = t->vm;
    const struct msg *handled = vm->running ? vm->running->msg : NULL;
    if (handled && handled->kind == MSG_DOWN)
        c->fired_monitor = handled->ref;

    int result = run_callback(&context, call, &out);
    buf_clear(call->value);
    int err;
    if (result < 0)
        err = buf_append(call->value, context.failure, strlen(context.failure));
    else
        err = write_results(call->value, activation, result == OK ? &out : NULL);

    builder_fini(&out);
    buf_fini(&activation->actions); /* it may have held megabytes of messages */
    activation->action_count = 0;

    /* The exit begins only at NATIVE_END_TURN. */
    if (context.exit) {
        blob_unref(activation->exit);
        activation->exit = context.exit;
    }

    if (err)
        buf_clear(call->value);
    return err ? err : result;
}

int activation_run(void *host, struct thread *t, struct proc *p, const struct vm_native_call *call)
{
    struct instance *c = call->step == NATIVE_INIT ? new_instance(api_host(host), t, p, call->name)
                                                   : vm_at_end_find(t->vm, p, delete_instance);
    if (c && call->step < NATIVE_END_TURN)
        return run_step(t, c, call);

    /* The remaining steps run no callback. */
    buf_clear(call->value);
    if (!c)
        return call->step == NATIVE_INIT ? ERR_NOMEM : ERR_ARGUMENT;
    if (call->step == NATIVE_END_TURN && c->activation->exit)
        process_begin_exit(t, p, c->activation->exit, 0);
    if (call->step == NATIVE_HAS_TIMER)
        return c->timers.count > 0;
    return call->step == NATIVE_IS_WAITING && (c->activation->calls.count > 0 || !list_empty(&c->watches));
}
