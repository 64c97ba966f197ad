#include "vm/memory.h"

#include <string.h>

#include "sched/sched.h"
#include "vm/report.h"

void memory_init(struct memory *h, void (*arm)(struct vm *vm))
{
    memset(h, 0, sizeof *h);
    h->soft = h->hard = h->alarm = SIZE_MAX;
    h->arm = arm;
}

void memory_set_limit(struct memory *h, uint64_t soft_mb)
{
    if (soft_mb == 0 || soft_mb >= SIZE_MAX >> 22)
        return;
    h->soft = (size_t)soft_mb << 20;
    size_t slack = h->soft / 4 > MEMORY_SLACK ? h->soft / 4 : MEMORY_SLACK;
    h->hard = h->soft + slack;
    h->alarm = h->soft;
}

/* --- the processes that allocate most --- */

void memory_remember_turn(struct memory *h, struct pid pid)
{
    if (pid_is_none(pid))
        return;
    size_t bytes = h->used - h->turn_start;
    struct eater *least = &h->eaters[0];
    for (uint32_t i = 0; i < MEMORY_EATERS; i++) {
        struct eater *e = &h->eaters[i];
        if (pid_eq(e->pid, pid)) {
            e->bytes += bytes;
            return;
        }
        if (e->bytes < least->bytes)
            least = e;
    }
    if (bytes > least->bytes)
        *least = (struct eater){pid, bytes};
}

static size_t allocated_by(const struct memory *h, struct pid pid)
{
    for (uint32_t i = 0; i < MEMORY_EATERS; i++)
        if (pid_eq(h->eaters[i].pid, pid))
            return h->eaters[i].bytes;
    return 0;
}

struct pid memory_choose_victim(const struct memory *h, struct pid current,
                                bool (*alive)(void *ctx, struct pid pid), void *ctx)
{
    size_t excess = h->used > h->soft ? h->used - h->soft : 0;
    size_t present = h->used > h->turn_start ? h->used - h->turn_start : 0;
    if (!pid_is_none(current) && present >= h->soft / 4 && present >= excess)
        return current;
    struct pid worst = current;
    size_t most = pid_is_none(current) ? 0 : present + allocated_by(h, current);
    for (uint32_t i = 0; i < MEMORY_EATERS; i++) {
        const struct eater *e = &h->eaters[i];
        if (e->bytes <= most || !alive(ctx, e->pid))
            continue;
        most = e->bytes;
        worst = e->pid;
    }
    return worst;
}

/* --- the size of a state --- */

#define SHORT_STRING 64u      /* shorter strings are not deduplicated: each occurrence is counted */
#define SLOTS_ALWAYS 64u      /* table slots that may be visited in every state */
#define SLOTS_SHARED 1000000u /* extra slots for all states; each state may use a quarter of the remainder */
#define SEEN_MAX     65536u   /* `seen` is cleared between states once it has more entries than this */

/* Returns the size of a string or table, or 0 if it has already been counted. A new table is added to
 * w->seen, so that its contents are visited later. */
static size_t weigh(struct weighing *w, tvalue v)
{
    uint32_t type = tvalue_type(v);
    if (type != T_STRING && type != T_TABLE)
        return 0;
    const GCstr *s = tvalue_address(v);
    const GCtab *t = tvalue_address(v);
    if (type == T_STRING && s->len < SHORT_STRING)
        return sizeof *s + s->len;
    if (map_get(&w->seen, v) || map_put(&w->seen, v, w))
        return 0;
    if (type == T_STRING)
        return sizeof *s + s->len;
    return sizeof *t + t->asize * sizeof(TValue) + (t->hmask ? t->hmask + 1 : 0) * sizeof(Node);
}

static size_t weigh_slots(struct weighing *w, const GCtab *t, uint32_t *slots)
{
    size_t bytes = 0;
    for (uint32_t i = 0; i<t->asize && * slots> 0; i++, --*slots)
        bytes += weigh(w, tab_array(t)[i].u64);
    for (uint32_t i = 0; i <= t->hmask && *slots > 0; i++, --*slots) {
        const Node *n = &tab_nodes(t)[i];
        if (tvalue_type(n->val.u64) != T_NIL)
            bytes += weigh(w, n->key.u64) + weigh(w, n->val.u64);
    }
    return bytes;
}

/* The traversal is breadth-first. `seen` preserves insertion order, so it also serves as the queue. */
size_t memory_of_state(struct vm *vm, const struct proc *p, struct weighing *w)
{
    if (p->kind != &vm_kind || !p->kind_index)
        return 0;
    if (w->seen.count > SEEN_MAX)
        map_fini(&w->seen);
    uint32_t extra = (SLOTS_SHARED - w->slots_used) / 4, slots = SLOTS_ALWAYS + extra, next = w->seen.count;
    pages_push(vm->L, &vm->states, p->kind_index);
    size_t bytes = weigh(w, stack_get(vm->L, lua_gettop(vm->L)));
    lua_pop(vm->L, 1);
    tvalue v;
    void *unused;
    while (slots > 0 && map_next(&w->seen, &next, &v, &unused))
        if (tvalue_type(v) == T_TABLE)
            bytes += weigh_slots(w, tvalue_address(v), &slots);
    w->slots_used += slots < extra ? extra - slots : 0;
    return bytes;
}

/* --- the limits --- */

/* Called when an allocation would exceed memory.alarm. Sets the hook and speeds up the garbage collector. The
 * end of the collector's mark phase forces a compiled loop back into the interpreter, where the hook runs. */
static void alert(struct vm *vm, size_t used)
{
    struct memory *h = &vm->memory;
    if (used > h->hard) {
        watchdog_driver_exhausted(worker_of_thread(vm->thread));
        return;
    }
    h->hook_pending = true;
    h->alarm = h->hard;
    lua_gc(vm->L, LUA_GCSETSTEPMUL, MEMORY_GC_HURRY);
    lua_gc(vm->L, LUA_GCRESTART, 0);
    h->arm(vm);
}

void *vm_alloc(void *ctx, void *p, size_t old_size, size_t new_size)
{
    struct vm *vm = ctx;
    struct memory *h = &vm->memory;
    if (new_size > old_size && h->used + (new_size - old_size) > h->alarm)
        alert(vm, h->used + (new_size - old_size));
    void *q = pack_alloc(&vm->pack, p, old_size, new_size);
    if (q || new_size == 0)
        h->used += new_size - old_size;
    return q;
}

void memory_note_collected(struct memory *h)
{
    if (!h->hook_pending && h->used < h->soft)
        h->alarm = h->soft;
}

static bool is_alive(void *ctx, struct pid pid)
{
    struct proc *p = vm_process(ctx, pid);
    return p && !(p->flags & PROC_NO_TERMINATE);
}

static void end_victim(lua_State *L, struct vm *vm)
{
    struct pid pid = memory_choose_victim(&vm->memory, memory_account(vm->current), is_alive, vm);
    struct proc *p = vm_process(vm, pid);
    if (!p || (p->flags & PROC_NO_TERMINATE))
        return;
    process_begin_exit(vm->thread, p, vm->shared->rt->reasons[REASON_OUT_OF_MEMORY], PROC_NO_TERMINATE);
    for (uint32_t i = 0; i < MEMORY_EATERS; i++)
        if (pid_eq(vm->memory.eaters[i].pid, pid))
            vm->memory.eaters[i].bytes = 0;
    report_killed(L, vm, p, REASON_OUT_OF_MEMORY);
}

void memory_relieve(lua_State *L, struct vm *vm)
{
    struct memory *h = &vm->memory;
    size_t step = (h->hard - h->soft) / 4;
    lua_gc(L, LUA_GCCOLLECT, 0);
    lua_gc(L, LUA_GCSETSTEPMUL, MEMORY_GC_STEPMUL);
    if (h->turn_start > h->used) /* freed memory must not count as this turn's allocation */
        h->turn_start = h->used;
    h->hook_pending = false;
    if (h->used > h->soft)
        end_victim(L, vm);
    size_t from = h->used > h->soft ? h->used : h->soft;
    /* Set the next alarm at least `step` bytes away. Otherwise a state just below its limit would spend all
     * its time collecting garbage. */
    h->alarm = h->used + step < h->soft ? h->soft : from + step;
    if (h->alarm > h->hard)
        h->alarm = h->hard;
}
