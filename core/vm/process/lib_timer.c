#include "vm/process/lib_timer.h"

#include <string.h>

#include "base/alloc.h"
#include "base/err.h"
#include "vm/codec/encode.h"
#include "vm/state/error.h"
#include "vm/codec/ident.h"
#include "vm/state/lib.h"
#include "vm/process/lib_address.h"
#include "vm/state/state.h"

#define SWEEP_BYTES (64u << 10) /* the least size of the new timers between two sweeps */

struct send_timer {
    struct timer timer;
    struct list held; /* entry in output.timers while the timer is held back */
    uint64_t due_ns;
    /* 0 if the timer fires once. Otherwise `msg` is never sent, and the ticks share its blob. */
    uint64_t period_ns;
    struct map *owner;  /* the map that contains this timer: vm.timers or inherited_timers */
    struct map *counts; /* vm.own_timer_counts, if the timer is counted there under `count_key` */
    uint64_t count_key;
    uint64_t num;
    struct msg *msg;
    /* If name_len is 0, msg->to is the destination. If only node_len is 0, the name is looked up locally and
     * then cluster-wide. */
    struct named_dest to;
    char text[]; /* storage for the strings of `to` */
};

static void change_count(const struct send_timer *timer, intptr_t change)
{
    intptr_t count = (intptr_t)map_remove(timer->counts, timer->count_key) + change;
    if (count > 0)
        map_put_must(timer->counts, timer->count_key, (void *)count);
}

/* `t` is the thread that started the timer, or that inherited it from a lost worker. */
static void delete (struct thread *t, struct send_timer *timer)
{
    timer_stop(t, &timer->timer);
    if (timer->counts)
        change_count(timer, -1);
    list_remove(&timer->held);
    map_remove(timer->owner, timer->num);

    thread_free_message(t, timer->msg);
    mem_free(timer);
}

static bool is_here(const struct send_timer *timer, const struct rt *rt)
{
    if (timer->to.node_len == 0)
        return nodes_is_self(&rt->nodes, timer->msg->to.node);
    return named_dest_is_local(&timer->to, rt);
}

/* As with any send, the message is dropped if the receiver's mailbox is full. */
static int send_due(struct send_timer *timer, struct thread *t)
{
    if (timer->to.node_len)
        return named_dest_send(&timer->to, t, &timer->msg);

    if (timer->to.name_len)
        timer->msg->to =
            names_route(&t->rt->names, timer->to.name, timer->to.name_len, true, &timer->msg->name_id);
    if (timer->to.name_len && pid_is_none(timer->msg->to))
        timer->msg->to = rt_whereis(t->rt, timer->to.name, timer->to.name_len);
    return pid_is_none(timer->msg->to) ? OK : proc_send(t, &timer->msg);
}

/* Sends the timer's message. If the link to the destination node is full, retries after a delay. */
static void fire(struct thread *t, struct timer *base)
{
    struct send_timer *timer = container_of(base, struct send_timer, timer);
    if (send_due(timer, t) == ERR_OVERLOADED && !is_here(timer, t->rt) &&
        timer_start(t, base, env_now_ns(t->rt->env) + VM_UNSENT_RETRY_NS) == 0)
        return;
    delete (t, timer);
}

/* Encodes the value at idx + 1 as a message for the destination at idx. If the destination is a name, it is
 * stored in *n and resolved when the timer fires. */
static struct msg *message_for(lua_State *L, int idx, struct named_dest *n)
{
    struct pid to = PID_NONE;
    bool is_known = ident_known(vm_state(L), L, idx, &to);
    if (!is_known && address_coerce(L, idx))
        return address_forward(L, vm_state(L), idx, MSG_SEND);

    if (!is_known && !vm_check_named(L, idx, "dest", n) && !vm_to_pid(L, idx, &to))
        n->name = lua_type(L, idx) == LUA_TSTRING ? lua_tolstring(L, idx, &n->name_len) : NULL;
    if (pid_is_none(to) && n->name_len == 0)
        vm_raise_argument(L, "dest", "a pid, a registered name or { name =, node = }", idx);

    struct msg *m = encode_message(L, vm_thread(L), idx + 1, "message", 0, MSG_SEND);
    m->to = to;
    m->from = vm_current(L)->pid;
    if (pid_eq(to, m->from))
        m->ref = SEND_BY_OWN_TIMER;
    return m;
}

/* Allocates a timer with a copy of the destination. Takes ownership of the message, even if it raises. */
static struct send_timer *make(lua_State *L, struct msg *m, struct named_dest n)
{
    struct send_timer *timer = mem_zalloc(1, sizeof *timer + n.name_len + n.node_len);
    if (!timer) {
        msg_free(m);
        vm_raise(L, ERR_NOMEM, "out of memory");
        return NULL;
    }

    timer->msg = m;
    timer->to = named_dest_copy(&n, timer->text);
    return timer;
}

void timers_start_held(struct vm *vm, struct output *output)
{
    struct list *node;
    while ((node = list_pop_front(&output->timers)) != NULL) {
        struct send_timer *timer = list_entry(node, struct send_timer, held);
        if (timer_start(vm->thread, &timer->timer, timer->due_ns))
            delete (vm->thread, timer); /* out of memory: the message is dropped */
    }
}

void timers_forget(struct vm *vm, struct output *output)
{
    while (!list_empty(&output->timers))
        delete (vm->thread, list_entry(output->timers.next, struct send_timer, held));
}

/* True if the destination is the pid of a local process that has ended. */
static bool is_void(const struct send_timer *timer, struct rt *rt)
{
    return timer->to.name_len == 0 && is_here(timer, rt) && !table_find(&rt->table, timer->msg->to);
}

/* True if a tick of the interval is in the mailbox of `p`, or has been set aside by a handover. The blob's
 * references count the ticks that exist, so taking a message from a mailbox needs no test for ticks. */
static bool has_queued_tick(const struct send_timer *timer, const struct proc *p)
{
    const struct blob *blob = timer->msg->blob;
    const struct co *co = p->kind == &vm_kind ? p->kind_data : NULL;
    bool is_handling_tick = co && co->msg && co->msg->blob == blob;

    /* relaxed: only this thread has references. */
    uint32_t ticks = atomic_load_explicit(&blob->refs, memory_order_relaxed) - 1;
    return ticks > (is_handling_tick ? 1 : 0);
}

/* Sends a tick unless one is queued, and restarts the timer for the next multiple of its period. If the mailbox
 * is full or memory runs out, only this tick is lost. */
static void fire_interval(struct thread *t, struct timer *base)
{
    struct send_timer *timer = container_of(base, struct send_timer, timer);
    struct slot *slot = table_find(&t->rt->table, timer->msg->to);
    if (!slot || !slot->proc) {
        delete (t, timer);
        return;
    }

    uint64_t missed = (env_now_ns(t->rt->env) - timer->due_ns) / timer->period_ns;
    timer->due_ns += (missed + 1) * timer->period_ns;
    timer_start_must(t, base, timer->due_ns); /* the heap still has the room that this timer has just left */

    struct msg *tick = has_queued_tick(timer, slot->proc) ? NULL : msg_new_blob(MSG_SEND, timer->msg->blob);
    if (!tick)
        return;

    tick->from = tick->to = timer->msg->to;
    tick->ref = SEND_BY_OWN_TIMER;
    if (proc_send_to_slot(t, slot, &tick))
        msg_free(tick);
}

/* Frees the timers of ended processes whenever the size of all timers may have doubled. An exit cannot free
 * them itself, because they may belong to any worker. */
static void sweep(struct vm *vm, const struct send_timer *added)
{
    uint32_t it = 0;
    uint64_t num;
    void *value;

    vm->timer_credit -= (int64_t)(sizeof *added + added->msg->len);
    if (vm->timer_credit > 0)
        return;

    vm->timer_credit = SWEEP_BYTES;
    while (map_next(&vm->timers, &it, &num, &value)) {
        struct send_timer *timer = value;
        if (is_void(timer, vm->shared->rt))
            delete (vm->thread, timer);
        else
            vm->timer_credit += (int64_t)(sizeof *timer + timer->msg->len);
    }
}

/* Returns a new numeric timer handle. A number is cheaper than a ref, so timers have numeric handles unless
 * gets_ref returns true. Each Lua state numbers its handles from a different starting point, so a handle from
 * another worker matches no timer of this state. */
static uint64_t next_handle(struct vm *vm)
{
    if (!vm->last_timer)
        vm->last_timer = rt_timer_origin(vm->shared->rt, vm->generation);
    return ++vm->last_timer;
}

/* True if the process gets refs as timer handles. That is the case if the process's state may be saved, or if
 * that state may be moved to a node that runs dozor 1.2. Version 1.2 accepts only a ref as a handle. */
static bool gets_ref(const struct proc *p)
{
    return (p->flags & PROC_DURABLE) || (p->role & ROLE_GUARDED);
}

/* Starts the timer, or, if `holds_outgoing` is true, holds the timer back until the process's state is saved.
 * Pushes the timer's handle. */
static int begin(lua_State *L, struct send_timer *timer, uint64_t delay, bool holds_outgoing)
{
    struct vm *vm = vm_state(L);
    struct rt *rt = vm->shared->rt;
    sweep(vm, timer);

    timer->owner = &vm->timers;
    timer->num = gets_ref(vm->current) ? rt_next_ref(rt) : next_handle(vm);
    timer_init(&timer->timer, timer->period_ns ? fire_interval : fire);
    list_init(&timer->held);
    timer->due_ns = delay == TIME_FOREVER ? TIME_FOREVER : env_now_ns(rt->env) + delay;

    if (map_put(&vm->timers, timer->num, timer) ||
        (!holds_outgoing && timer_start(vm->thread, &timer->timer, timer->due_ns))) {
        delete (vm->thread, timer);
        return vm_raise(L, ERR_NOMEM, "out of memory");
    }

    if ((vm->current->role & ROLE_GUARDED) && pid_eq(timer->msg->to, vm->current->pid)) {
        timer->counts = &vm->own_timer_counts;
        timer->count_key = table_key(vm->current->pid);
        change_count(timer, 1);
    }

    if (holds_outgoing) {
        list_push_back(&vm->running->output.timers, &timer->held);
        vm->running->must_flush = !vm->running->retains;
    }

    if (gets_ref(vm->current))
        vm_push_ref(L, (struct ref){vm->current->pid, timer->num});
    else
        stack_push(L, tvalue_of_number((double)timer->num));
    return 1;
}

static int send_after(lua_State *L)
{
    const struct co *co = vm_state(L)->running;
    struct named_dest n = {0};
    (void)vm_self(L);
    vm_check_count(L, "send_after(ms, dest, msg)", 3);
    vm_check_effect(L, vm_state(L), "dozor.send_after");
    uint64_t delay = vm_check_delay(L, 1, "ms");

    struct msg *m = message_for(L, 2, &n);
    return begin(L, make(L, m, n), delay, co && co->holds_outgoing);
}

static int send_interval(lua_State *L)
{
    const struct co *co = vm_state(L)->running;
    struct pid self = vm_self(L)->pid;
    vm_check_count(L, "send_interval(ms, msg)", 2);
    vm_check_effect(L, vm_state(L), "dozor.send_interval");
    if (lua_type(L, 1) != LUA_TNUMBER || !(lua_tonumber(L, 1) >= 1))
        return vm_raise_argument(L, "ms", "milliseconds (a number >= 1)", 1);
    uint64_t period = vm_check_delay(L, 1, "ms");

    lua_settop(L, 2);
    struct blob *blob = encode_blob(L, 2, "message", 0);
    struct msg *m = msg_new_blob(MSG_SEND, blob);
    blob_unref(blob);
    if (!m)
        return vm_raise(L, ERR_NOMEM, "out of memory");
    m->to = self;

    struct send_timer *timer = make(L, m, (struct named_dest){0});
    timer->period_ns = period;
    return begin(L, timer, period, co && co->holds_outgoing);
}

/* check_delay(argument, ms): raises like send_after for an invalid delay */
static int check_delay(lua_State *L)
{
    (void)vm_check_delay(L, 2, luaL_checkstring(L, 1));
    return 0;
}

/* Returns the pending timer whose handle is the first argument, or NULL. Raises an error if the argument is
 * not a handle. */
static struct send_timer *find_timer(lua_State *L, struct vm *vm)
{
    double number = tvalue_number(stack_get(L, 1)); /* NaN for any other type */
    if (number >= RT_LEAST_TIMER_NUMBER && number < 0x1p53 && number == (double)(uint64_t)number)
        return map_get(&vm->timers, (uint64_t)number);

    struct ref ref = {};
    if (!vm_to_ref(L, 1, &ref))
        vm_raise_argument(L, "timer", "a timer returned by send_after or send_interval", 1);

    /* A ref that was restored from a saved state may come from another host or from an earlier run. Ref
     * numbers begin at 1 in every run, so the ref's node must be checked too. */
    return nodes_is_self(&vm->shared->rt->nodes, ref.owner.node) ? map_get(&vm->timers, ref.num) : nullptr;
}

/* cancel_timer(timer) -> true if the timer had not fired yet, and had not ended with its destination */
static int cancel_timer(lua_State *L)
{
    struct vm *vm = vm_state(L);
    struct send_timer *timer = find_timer(L, vm);
    lua_pushboolean(L, timer && !is_void(timer, vm->shared->rt));
    if (timer)
        delete (vm->thread, timer);
    return 1;
}

/* has_own_timer() -> true if this guarded process has a timer to its own pid that has yet to fire */
static int has_own_timer(lua_State *L)
{
    lua_pushboolean(L, map_get(&vm_state(L)->own_timer_counts, table_key(vm_self(L)->pid)) != NULL);
    return 1;
}

static int now(lua_State *L)
{
    lua_pushnumber(L, (lua_Number)env_now_ms(vm_rt(L)->env));
    return 1;
}

/* wall_ms() -> milliseconds since 1970 */
static int wall_ms(lua_State *L)
{
    lua_pushnumber(L, (lua_Number)rt_wall_ms(vm_rt(L)));
    return 1;
}

/* set_wall_offset(ms): see rt_set_wall_offset */
static int set_wall_offset(lua_State *L)
{
    rt_set_wall_offset(vm_rt(L), (int64_t)luaL_checknumber(L, 1));
    return 0;
}

/* local_wall_ms() -> the time of the system's clock, without that offset */
static int local_wall_ms(lua_State *L)
{
    lua_pushnumber(L, (lua_Number)env_wall_ms(vm_rt(L)->env));
    return 1;
}

/* --- casts to activations --- */

/* allow_sleep(is_allowed): sets whether the memory limit may send ACTIVATION_SLEEP to the running process. */
static int allow_sleep(lua_State *L)
{
    vm_self(L)->may_sleep = lua_toboolean(L, 1);
    return 0;
}

/* notify_activation(pid, code) */
static int notify_activation(lua_State *L)
{
    (void)vm_self(L);
    proc_send_to_activation(vm_thread(L), vm_check_pid(L, 1), (uint16_t)luaL_checkint(L, 2));
    return 0;
}

/* Nearly every awake child has one of these, so it is much smaller than a send_timer and needs no handle. */
struct activation_timer {
    struct timer timer;
    struct map *timers; /* vm.activation_timers */
    struct pid pid;
    uint16_t code;
};

static uint64_t activation_timer_key(struct pid pid, uint16_t code)
{
    return (uint64_t)pid.slot << 16 | code;
}

static void delete_activation_timer(struct thread *t, struct activation_timer *timer)
{
    timer_stop(t, &timer->timer);
    map_remove(timer->timers, activation_timer_key(timer->pid, timer->code));
    mem_free(timer);
}

static void fire_activation_timer(struct thread *t, struct timer *base)
{
    struct activation_timer *timer = container_of(base, struct activation_timer, timer);
    proc_send_to_activation(t, timer->pid, timer->code);
    delete_activation_timer(t, timer);
}

static void free_activation_timers(struct vm *vm)
{
    uint32_t it = 0;
    uint64_t key;
    void *timer;
    while (map_next(&vm->activation_timers, &it, &key, &timer))
        delete_activation_timer(vm->thread, timer);
    map_fini(&vm->activation_timers);
}

/* set_activation_timer(code, delay_ms): replaces this process's timer for the code; nil only cancels it. */
static int set_activation_timer(lua_State *L)
{
    struct vm *vm = vm_state(L);
    struct pid pid = vm_self(L)->pid;
    uint16_t code = (uint16_t)luaL_checkint(L, 1);
    uint64_t delay = vm_check_time(L, 2, "delay_ms", TIME_FOREVER);

    struct activation_timer *timer = map_get(&vm->activation_timers, activation_timer_key(pid, code));
    if (timer)
        delete_activation_timer(vm->thread, timer);
    if (delay == TIME_FOREVER)
        return 0;

    timer = mem_alloc(sizeof *timer);
    if (!timer)
        return vm_raise(L, ERR_NOMEM, "out of memory");
    *timer = (struct activation_timer){.timers = &vm->activation_timers, .pid = pid, .code = code};
    timer_init(&timer->timer, fire_activation_timer);

    if (map_put(&vm->activation_timers, activation_timer_key(pid, code), timer) ||
        timer_start(vm->thread, &timer->timer, env_now_ns(vm->shared->rt->env) + delay)) {
        delete_activation_timer(vm->thread, timer);
        return vm_raise(L, ERR_NOMEM, "out of memory");
    }
    return 0;
}

/* --- the end of a Lua state --- */

static void free_all(struct thread *t, struct map *timers)
{
    uint32_t it = 0;
    uint64_t num;
    void *timer;
    while (map_next(timers, &it, &num, &timer))
        delete (t, timer);
    map_fini(timers);
}

void lib_timer_free(struct vm *vm)
{
    free_all(vm->thread, &vm->timers);
    map_fini(&vm->own_timer_counts);
    free_activation_timers(vm);
}

/* --- timers of lost workers --- */

/* True if the timer's destination is a process on thread `t`, which exits when that worker is lost. */
static bool is_for_own(const struct thread *t, const struct send_timer *timer)
{
    struct slot *slot = timer->to.name_len == 0 && nodes_is_self(&t->rt->nodes, timer->msg->to.node)
                            ? table_find(&t->rt->table, timer->msg->to)
                            : NULL;
    return slot && atomic_load_explicit(&slot->thread, memory_order_relaxed) == t->index;
}

static void inherit(struct thread *from, struct thread *system, struct send_timer *timer, struct map *timers)
{
    uint64_t due = timer->timer.node.key;
    bool wanted = heap_holds(&timer->timer.node) && !timer->counts && !is_for_own(from, timer);
    if (!wanted || map_put(timers, timer->num, timer)) {
        delete (from, timer);
        return;
    }

    timer_stop(from, &timer->timer);
    map_remove(timer->owner, timer->num);
    timer->owner = timers;
    if (timer_start(system, &timer->timer, due))
        delete (system, timer); /* out of memory: the message is dropped */
}

void vm_inherit_timers(struct vm *lost, struct thread *system)
{
    uint32_t it = 0;
    uint64_t num;
    void *timer;
    while (map_next(&lost->timers, &it, &num, &timer))
        inherit(lost->thread, system, timer, &lost->shared->inherited_timers);

    free_activation_timers(lost);
}

void vm_free_inherited_timers(struct vm_shared *shared, struct thread *system)
{
    free_all(system, &shared->inherited_timers);
}

const luaL_Reg lib_timer[] = {{"send_after", send_after},
                              {"send_interval", send_interval},
                              {"check_delay", check_delay},
                              {"notify_activation", notify_activation},
                              {"set_activation_timer", set_activation_timer},
                              {"cancel_timer", cancel_timer},
                              {"has_own_timer", has_own_timer},
                              {"now", now},
                              {"wall_ms", wall_ms},
                              {"set_wall_offset", set_wall_offset},
                              {"local_wall_ms", local_wall_ms},
                              {"allow_sleep", allow_sleep},
                              {NULL, NULL}};
