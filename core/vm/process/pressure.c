#include "vm/process/pressure.h"

#include "cluster/busy_mailboxes.h"
#include "vm/process/wait.h"

#define NS_PER_MS      UINT64_C(1000000)
#define FIRST_CHECK_MS 1u
#define SHORT_PAUSE_MS 500u /* the longest pause of a process that has a deadline */
#define LONGEST_CHAIN  16

static uint32_t peek(const _Atomic uint32_t *hint)
{
    return atomic_load_explicit(hint, memory_order_relaxed);
}

static bool is_here(const struct vm *vm, const struct slot *s)
{
    /* acquire: pairs with the release in table_reserve, so that `proc` may be read. */
    return atomic_load_explicit(&s->thread, memory_order_acquire) == vm->thread->index;
}

bool pressure_has_deadline(const struct proc *p)
{
    return (p->flags & PROC_EXITING) || table_is_stopped(p->slot) || table_is_asked(p->slot);
}

/* --- whether a destination is busy --- */

/* True if `s` is the sender, or waits for it in a chain of calls and pauses. */
static bool depends_on(const struct vm *vm, const struct slot *s, const struct slot *sender)
{
    for (int i = 0; s && s != sender && i < LONGEST_CHAIN; i++)
        s = table_slot(&vm->shared->rt->table, peek(&s->awaited));
    return s == sender;
}

static uint64_t remote_key(const struct vm *vm, struct pid to, const struct named_dest *n)
{
    const struct nodes *nodes = &vm->shared->rt->nodes;
    if (!n)
        return busy_mailboxes_key(nodes, to.node, busy_mailboxes_id(to, NULL, 0));

    uint32_t node = named_dest_placeholder(n, nodes).node;
    return busy_mailboxes_key(nodes, node, busy_mailboxes_id(to, n->name, n->name_len));
}

static uint32_t remote_length(const struct vm *vm, uint64_t key, bool *is_nearly_full)
{
    const struct ports *ports = &vm->shared->rt->ports;
    return pressure_has_busy_remote(vm) ? ports->busy_length(ports->remote, key, is_nearly_full) : 0;
}

static bool is_router_busy(const struct vm *vm)
{
    uint64_t until_ms = vm->router_queues.busy_until_ms;
    return until_ms && until_ms > env_now_ms(vm->shared->rt->env);
}

uint32_t pressure_busy_length(const struct vm *vm, struct pid to)
{
    struct rt *rt = vm->shared->rt;
    if (!nodes_is_self(&rt->nodes, to.node))
        return remote_length(vm, remote_key(vm, to, NULL), NULL);

    const struct slot *slot = table_find(&rt->table, to);
    return slot && table_is_busy(slot) ? table_messages(slot) : 0;
}

/* --- the beginning of a pause --- */

/* The sender checks on a timer, because a wakeup would cost every receiver a test for each message. */
static void wait_for_check(struct vm *vm, struct co *co, uint64_t paused_ns)
{
    /* A pause for a local mailbox counts as progress, so that the sender's own senders do not take it for stuck.
     * Other pauses do not, because depends_on cannot follow them. A cycle through them thus ends as stuck. */
    if (co->pause.kind == PAUSE_LOCAL) {
        table_count_progress(co->proc->slot);
        table_set_awaited(co->proc->slot, co->pause.receiver->index);
    }

    uint64_t most_ns = SHORT_PAUSE_MS * NS_PER_MS;
    wait_pause(vm, FIRST_CHECK_MS * NS_PER_MS + (paused_ns < most_ns ? paused_ns : most_ns) / 8);
}

static bool begin(struct vm *vm, struct pause pause)
{
    struct co *co = vm->running;
    if (process_rank(co->proc) >= RANK_SERVICE)
        return false;

    co->sent = 0;
    co->pause = pause;
    co->pause.began_ns = env_now_ns(vm->shared->rt->env);
    wait_for_check(vm, co, 0);
    return true;
}

static bool begin_local(struct vm *vm, struct slot *receiver)
{
    if (!table_is_busy(receiver) || depends_on(vm, receiver, vm->running->proc->slot))
        return false;

    /* Senders that only replaced what is taken would keep a mailbox nearly full, and the latest of them would get
     * every free place. This sender therefore waits for one more. On another node that is always so, because the
     * announced length lacks the sender's own message. */
    uint32_t length = table_messages(receiver) - table_is_nearly_full(receiver);
    return begin(
        vm, (struct pause){
                .kind = PAUSE_LOCAL, .receiver = receiver, .taken = table_taken(receiver), .length = length});
}

static bool begin_remote(struct vm *vm, struct pid to, const struct named_dest *name)
{
    uint64_t key = remote_key(vm, to, name);
    uint32_t length = remote_length(vm, key, NULL);
    return length && begin(vm, (struct pause){.kind = PAUSE_REMOTE, .key = key, .length = length});
}

bool pressure_begin_pause(struct vm *vm, struct pid to, const struct named_dest *name)
{
    struct rt *rt = vm->shared->rt;
    if (pressure_has_deadline(vm->running->proc))
        return false;
    if (name || !nodes_is_self(&rt->nodes, to.node))
        return pressure_has_busy_remote(vm) && begin_remote(vm, to, name);

    /* The router has not queued the sender's message yet, but the length includes it. */
    if (pid_eq(to, vm->router) && is_router_busy(vm))
        return begin(vm, (struct pause){.kind = PAUSE_ROUTER, .length = vm->router_queues.length + 1});

    struct slot *slot = table_find(&rt->table, to);
    return slot && pressure_is_behind(slot) && begin_local(vm, slot);
}

/* A yield gives no time to another worker, and none to a receiver that is waiting in its handler. */
static bool needs_more_than_a_yield(const struct vm *vm, const struct slot *receiver)
{
    if (!is_here(vm, receiver))
        return true;
    return receiver->proc && receiver->proc->wait && !pressure_has_deadline(vm->running->proc);
}

/* A single message is no backlog, however long it is. Its sender may be about to monitor the receiver. */
static bool has_backlog_here(const struct vm *vm, const struct slot *receiver)
{
    const struct proc *p = is_here(vm, receiver) ? receiver->proc : NULL;
    bool is_ready = p && p->kind == vm->current->kind && p->state == PROC_READY;
    return is_ready && table_load(receiver) / LOAD_MESSAGE > 1;
}

int pressure_give_way(lua_State *L, struct vm *vm, struct slot *receiver)
{
    struct co *co = vm->running;
    if (co->sent < VM_SENDS && !pressure_is_behind(receiver) && !has_backlog_here(vm, receiver))
        return 0;
    if (needs_more_than_a_yield(vm, receiver) && lua_isyieldable(L) && begin_local(vm, receiver))
        return wait_park(L);

    /* Most handlers end soon after their one message, and giving way then needs no coroutine of their own. */
    bool is_one_way_handler = co->phase == PHASE_CAST || co->phase == PHASE_INFO;
    if (is_one_way_handler && co->sent == 1 && co->turns_left && is_here(vm, receiver)) {
        co->turns_left = 0;
        return 0;
    }
    return wait_hand_over(L, vm);
}

/* --- the end of a pause --- */

/* A receiver that crawls must first catch up. That distinguishes one slow message from a receiver that is
 * always slow. */
static bool is_local_pause_needed(const struct vm *vm, const struct co *co, uint64_t paused_ms)
{
    const struct slot *receiver = co->pause.receiver;
    bool is_alive = peek(&receiver->gen) % 2 == 1;
    if (!is_alive || depends_on(vm, receiver, co->proc->slot))
        return false;

    return table_crawls(receiver, co->pause.taken, paused_ms) ||
           (table_is_busy(receiver) && table_messages(receiver) >= co->pause.length);
}

/* A message that the router can deliver leaves its queues as short as they were. The queue of an unavailable
 * address therefore costs the senders to other addresses only one check. */
static bool is_router_pause_needed(const struct vm *vm, const struct co *co)
{
    const struct slot *router = table_find(&vm->shared->rt->table, vm->router);
    bool has_unread = router && table_messages(router) > 0;
    return is_router_busy(vm) && (has_unread || vm->router_queues.length >= co->pause.length);
}

/* A sender waits only until the queue is shorter, and not for the whole backlog. */
static bool is_needed(const struct vm *vm, const struct co *co, uint64_t paused_ms)
{
    if (co->pause.kind == PAUSE_LOCAL)
        return is_local_pause_needed(vm, co, paused_ms);
    if (co->pause.kind == PAUSE_ROUTER)
        return is_router_pause_needed(vm, co);
    return remote_length(vm, co->pause.key, NULL) >= co->pause.length;
}

static uint64_t longest_pause_ms(const struct co *co)
{
    if (pressure_has_deadline(co->proc))
        return SHORT_PAUSE_MS;
    return co->pause.kind == PAUSE_LOCAL ? MAILBOX_STUCK_MS : MAILBOX_STUCK_MS / 2;
}

/* Called when a pause that is still needed has lasted its longest time. Marks a local receiver that has made no
 * progress as stuck. Returns true if the pause must begin again: each sender that gives up adds a message, so many
 * of them would overflow a mailbox that is nearly full. */
static bool renew(struct vm *vm, struct co *co, uint64_t paused_ms)
{
    struct pause *pause = &co->pause;
    bool is_nearly_full = false;

    if (pause->kind == PAUSE_REMOTE) {
        (void)remote_length(vm, pause->key, &is_nearly_full);
    } else if (pause->kind == PAUSE_LOCAL) {
        struct slot *receiver = pause->receiver;
        if (table_taken(receiver) == pause->taken || table_crawls(receiver, pause->taken, paused_ms)) {
            table_set_stuck(receiver);
            return false;
        }
        is_nearly_full = table_is_nearly_full(receiver);
        pause->taken = table_taken(receiver);
    }

    pause->began_ns = env_now_ns(vm->shared->rt->env);
    return is_nearly_full && !pressure_has_deadline(co->proc);
}

bool pressure_keeps_pausing(struct vm *vm, struct co *co)
{
    uint64_t paused_ns = env_now_ns(vm->shared->rt->env) - co->pause.began_ns,
             paused_ms = paused_ns / NS_PER_MS;
    if (!is_needed(vm, co, paused_ms) || (paused_ms >= longest_pause_ms(co) && !renew(vm, co, paused_ms))) {
        co->pause.kind = PAUSE_NONE;
        return false;
    }

    vm->running = co;
    vm_set_current(vm, co->proc);
    wait_for_check(vm, co, paused_ns);
    vm->running = NULL;
    vm_set_current(vm, NULL);
    process_end_turn(vm->thread, co->proc);
    return true;
}
