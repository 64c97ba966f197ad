#include "vm/process/start_spawns.h"

#include "base/alloc.h"
#include "base/assert.h"
#include "base/err.h"
#include "proc/dependent.h"
#include "vm/state/error.h"

static bool is_start_function(const struct co *co)
{
    return co->phase == PHASE_START && co->stage < STAGE_PASSED_ON;
}

void start_spawns_reserve(lua_State *L, struct vm *vm)
{
    struct co *co = vm->running;
    struct start_spawns *spawns = co->spawns;
    if (!is_start_function(co))
        return;

    if (!spawns || spawns->count == spawns->cap) {
        uint32_t cap = spawns ? spawns->cap * 2 : 4;
        struct start_spawns *grown = mem_realloc(spawns, sizeof *grown + cap * sizeof grown->pids[0]);
        if (!grown)
            vm_raise(L, ERR_NOMEM, "out of memory");

        if (!spawns)
            *grown = (struct start_spawns){0};
        grown->cap = cap;
        co->spawns = grown;
    }
}

void start_spawns_expect(struct co *co, uint64_t ref)
{
    if (co->spawns && is_start_function(co))
        co->spawns->ref = ref;
}

/* Returns the pid in the reply to a spawn, or PID_NONE if the spawn failed. */
static struct pid pid_in_reply(struct vm *vm, const struct msg *m)
{
    return m->flags & MSG_FAILED ? PID_NONE : msg_read_pid(&vm->shared->rt->nodes, m);
}

void start_spawns_on_reply(struct vm *vm, struct co *co, const struct msg *m)
{
    struct start_spawns *spawns = co->spawns;
    struct pid pid = spawns && m->ref == spawns->ref ? pid_in_reply(vm, m) : PID_NONE;
    if (pid_is_none(pid))
        return;

    ASSERT(spawns->count < spawns->cap);
    spawns->pids[spawns->count++] = pid;
}

/* Returns the local process whose start `w` is waiting for, or the pid in a reply that is still unread. */
static struct pid awaited_pid(struct vm *vm, const struct wait *w)
{
    if (w->reply)
        return pid_in_reply(vm, w->reply);
    return nodes_is_self(&vm->shared->rt->nodes, w->target.node) ? w->target : PID_NONE;
}

void start_spawns_abandon(struct vm *vm, struct proc *p)
{
    struct co *co = p->kind_data;
    struct start_spawns *spawns = co ? co->spawns : NULL;
    struct spawn s = {.what = SPAWN_START};
    if (!spawns)
        return;
    co->spawns = NULL;

    /* A spawn that the start function is still waiting for is included too. */
    if (p->wait && p->wait->kind == WAIT_REPLY && p->wait->ref == spawns->ref &&
        spawns->count < spawns->cap) {
        struct pid pid = awaited_pid(vm, p->wait);
        spawns->pids[spawns->count++] = pid;
        const struct slot *slot = table_find(&vm->shared->rt->table, pid);

        /* Ending the wait would cancel the start and kill the new supervisor. Clear the target, so that the
         * supervisor is stopped gracefully as a dependent instead. */
        if (slot && slot_is_system(slot))
            p->wait->target = PID_NONE;
    }

    const struct msg *spawn = calls_find_kind(&p->calls, MSG_SPAWN);
    if (!spawn || spawn_unpack(&vm->shared->rt->nodes, spawn, &s))
        s.shutdown_ms = 0;

    for (uint32_t i = 0; i < spawns->count; i++)
        if (!pid_is_none(spawns->pids[i]))
            dependent_add(vm->thread, p, spawns->pids[i], s.shutdown_ms);
    mem_free(spawns);
}
