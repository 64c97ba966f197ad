#include "vm/process/exit.h"

#include "base/alloc.h"
#include "base/assert.h"
#include "base/err.h"
#include "vm/process/coroutine.h"
#include "vm/codec/encode.h"
#include "vm/codec/function.h"
#include "vm/codec/pid_string.h"
#include "vm/process/handlers.h"
#include "vm/hooks/interrupt.h"
#include "vm/process/lib_trace.h"
#include "vm/process/release.h"
#include "vm/process/start_spawns.h"
#include "vm/hooks/report.h"
#include "vm/process/start.h"
#include "vm/state/traceback.h"

/* --- terminate --- */

static bool has_terminate(const struct proc *p)
{
    const struct handlers *h = p->kind_state;
    unsigned not_now = PROC_NO_TERMINATE | PROC_TERMINATING | PROC_PLAIN;
    bool has_state = p->kind_index != 0;
    return has_state && !(p->flags & not_now) && h && h->terminate != LUA_NOREF;
}

/* An alarm or a durable message is retried with its own backoff, so the restart limit need not count its
 * turn, even if that ends by dozor.exit or by the exit of a linked process. */
static void blame_durable_work(struct proc *p, const struct co *co)
{
    const struct msg *m = co->msg;
    bool is_work = m && m->kind == MSG_CAST && m->activation && (m->flags & MSG_ADDRESSED);
    if (is_work && p->exit_how == EXIT_BY_ITSELF)
        p->exit_how = EXIT_BY_MESSAGE;
}

/* Puts a message to the process's address back into the mailbox if its turn has not reached the handler, so
 * that the exit returns it to its sender. An activation's own messages have other ways to be repeated. */
static void put_back_unhandled(struct proc *p, struct co *co)
{
    if (!co->is_unhandled)
        return;

    struct msg *m = co->phase == PHASE_CALL ? calls_find(&p->calls, co->from, co->ref) : co->msg;
    if (!m || !msg_is_addressed(m) || m->activation)
        return;

    if (m->kind == MSG_CALL)
        calls_remove(&p->calls, m->from, m->ref);
    else
        co->msg = NULL;
    mailbox_push_front(&p->mail, m);
}

struct co *vm_exit_begin(struct vm *vm, struct proc *p)
{
    ASSERT(p->flags & PROC_EXITING);

    if (!(p->flags & PROC_STARTED))
        start_spawns_abandon(vm, p);
    if (p->wait)
        process_unwait(vm->thread, p);
    if (p->kind_data) {
        blame_durable_work(p, p->kind_data);
        put_back_unhandled(p, p->kind_data);
        co_recycle(vm, p->kind_data);
    }
    if (!(p->flags & PROC_STARTED))
        start_unlink(vm, p);

    struct co *co = has_terminate(p) ? co_get(vm, p) : NULL;
    if (!co) {
        process_finish(vm->thread, p);
        return NULL;
    }

    p->flags |= PROC_TERMINATING;
    co->phase = PHASE_END;
    trace_replace(co, NULL);
    return co;
}

/* --- crashes --- */

struct crash {
    lua_State *from; /* the coroutine with the error value on top of its stack */
    bool traced;     /* the stack slot below the error value contains a traceback or nil */
    bool brief;      /* shorten the reason, because the full reason could not be encoded */
    struct blob *reason;
};

static void push_traceback(lua_State *L, const struct crash *c)
{
    size_t len;
    const char *text = c->traced ? lua_tolstring(c->from, -2, &len) : NULL;
    if (text)
        lua_pushlstring(L, text, len);
    else
        traceback_push(L, c->from, NULL, 0);
}

/* Converts the error to an exit reason with lua/dozor/runtime/errors.lua. */
static int build_reason(lua_State *L)
{
    struct crash *c = lua_touserdata(L, 1);
    lua_rawgeti(L, LUA_REGISTRYINDEX, vm_state(L)->reason);
    luaL_checkstack(c->from, 1, "error");
    lua_pushvalue(c->from, -1);
    lua_xmove(c->from, L, 1);
    push_traceback(L, c);
    lua_pushboolean(L, c->brief);

    if (gate_pcall(vm_state(L), L, 3, 1, 0)) /* the error's __tostring is user code */
        return lua_error(L);

    c->reason = encode_blob(L, -1, "reason", ENCODE_LOSSY);
    return 0;
}

struct blob *vm_exit_reason(struct vm *vm, lua_State *L1, bool traced)
{
    struct crash c = {L1, traced, false, NULL};
    ASSERT(L1 != vm->L || !traced);

    if (lua_cpcall(vm->L, build_reason, &c)) {
        lua_pop(vm->L, 1);
        c.brief = true;
        if (lua_cpcall(vm->L, build_reason, &c))
            lua_pop(vm->L, 1);
    }

    if (vm->interrupt.hooked)
        interrupt_disarm(vm);
    return c.reason ? c.reason : blob_ref(vm->shared->rt->reasons[REASON_OUT_OF_MEMORY]);
}

void vm_exit_crash(struct vm *vm, struct co *co)
{
    struct proc *p = co->proc;
    enum phase phase = co->phase;
    ASSERT(p);

    /* If the process was already exiting, the error is ignored, unless it is a crash of `terminate`. */
    bool killed = p->flags & PROC_NO_TERMINATE;
    bool decided = killed || ((p->flags & PROC_EXITING) && phase != PHASE_TERMINATE);
    struct blob *reason = decided ? blob_ref(p->exit) : vm_exit_reason(vm, co->L, false);

    bool starting = !(p->flags & PROC_STARTED);
    if (!decided && !starting)
        report_crash(vm, co, reason);
    /* Only a supervised child's failed `init` counts against a test. dozor.spawn raises the others. */
    else if (!decided && phase == PHASE_INIT && !pid_is_none(p->parent))
        report_to_test(vm, p, "init", reason);

    if (!decided && (phase == PHASE_CALL || (co->msg && (co->msg->flags & MSG_ADDRESSED))))
        p->exit_how = EXIT_BY_MESSAGE;
    blame_durable_work(p, co);
    put_back_unhandled(p, co);

    if (starting) {
        start_spawns_abandon(vm, p);
        vm_start_failed(vm, p, phase != PHASE_INIT, reason);
    }

    if (p->wait)
        process_unwait(vm->thread, p);
    co_drop(vm, co);
    process_begin_exit(vm->thread, p, reason, 0);
    blob_unref(reason);

    if (phase == PHASE_TERMINATE)
        process_finish(vm->thread, p); /* the process keeps its original exit reason */
    else
        vm->pending = p;
}

/* --- hooks that run when a process exits --- */

struct hook {
    struct list all;
    void (*fn)(struct vm *vm, void *arg);
    void *arg;
};

static struct list *hooks_of(struct vm *vm, const struct proc *p)
{
    return map_get(&vm->at_end, p->slot->index);
}

int vm_at_end(struct vm *vm, struct pid pid, void (*fn)(struct vm *vm, void *arg), void *arg)
{
    struct proc *p = vm_process(vm, pid);
    ASSERT(p);

    struct list *list = hooks_of(vm, p);
    struct hook *h = mem_zalloc(1, sizeof *h);
    if (!h)
        return ERR_NOMEM;

    if (!list) {
        list = mem_alloc(sizeof *list);
        if (!list || map_put(&vm->at_end, p->slot->index, list)) {
            mem_free(list);
            mem_free(h);
            return ERR_NOMEM;
        }
        list_init(list);
    }

    h->fn = fn;
    h->arg = arg;
    list_push_back(list, &h->all);
    return 0;
}

void *vm_at_end_find(struct vm *vm, const struct proc *p, void (*fn)(struct vm *vm, void *arg))
{
    struct list *list = hooks_of(vm, p);
    for (struct list *node = list ? list->next : NULL; node != list; node = node->next) {
        struct hook *h = list_entry(node, struct hook, all);
        if (h->fn == fn)
            return h->arg;
    }
    return NULL;
}

static void run_hooks(struct vm *vm, uint32_t slot)
{
    struct list *list = vm->at_end.count ? map_remove(&vm->at_end, slot) : NULL;
    struct list *node;
    if (!list)
        return;

    while ((node = list_pop_front(list)) != NULL) {
        struct hook *h = list_entry(node, struct hook, all);
        h->fn(vm, h->arg);
        mem_free(h);
    }
    mem_free(list);
}

void vm_exit_free_hooks(struct vm *vm)
{
    ASSERT(vm->at_end.count == 0 || !vm->L);
    map_fini(&vm->at_end);
}

/* Frees the message that a process of a lost worker was handling. The rest of that worker's memory is never
 * freed, but a broadcast would count towards the node's limit for ever. */
static void free_lost_message(const struct proc *p)
{
    struct co *co = p->kind_data;
    if (!co)
        return;

    msg_free(co->msg);
    msg_free(co->held);
    co->msg = co->held = NULL;
}

bool vm_exit_release(struct thread *t, struct proc *p)
{
    struct vm *vm = t->vm;
    if (vm_is_lost(vm)) {
        free_lost_message(p);
        return true;
    }

    run_hooks(vm, p->slot->index);
    if (p->kind_data)
        co_drop(vm, p->kind_data);
    if (p->kind_index)
        pages_give(vm->L, &vm->states, p->kind_index);
    p->kind_index = 0;

    return release_is_done(vm, p);
}

void vm_exit_dispose(struct thread *t, struct proc *p)
{
    struct vm *vm = t->vm;

    /* The system thread must not touch a lost worker's Lua state, nor free `p`. The stuck thread may still be
     * allocating Lua objects, whose pages come from the same pool. */
    if (vm_is_lost(vm))
        return;

    if (!(p->flags & PROC_STARTED))
        function_spawned(vm->L, p->pid);
    if (p->kind_state)
        handlers_release(vm, p->kind_state);
    pid_string_release(vm, p);
    slab_free(&vm->procs, p);
}
