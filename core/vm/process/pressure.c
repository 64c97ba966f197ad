#include "vm/process/pressure.h"

#include "cluster/busy_mailboxes.h"
#include "vm/process/wait.h"

#define NS_PER_MS         UINT64_C(1000000)
#define FIRST_CHECK_MS    1u
#define SHORT_PAUSE_MS    500u   /* the longest pause of a process that has a deadline */
#define SEARCHED_MESSAGES 10000u /* how many of its own messages a sender searches for an unanswered call */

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

static struct pause pause_for(const struct vm *vm, struct pid to, const struct named_dest *n,
                              uint32_t name_id)
{
    const struct nodes *nodes = &vm->shared->rt->nodes;
    if (!n && nodes_is_self(nodes, to.node))
        return (struct pause){.kind = PAUSE_LOCAL, .to = to, .name_id = name_id};

    to = n ? named_dest_placeholder(n, nodes) : to;
    uint64_t id = busy_mailboxes_id(to, n ? n->name : NULL, n ? n->name_len : 0);
    return (struct pause){.kind = PAUSE_REMOTE, .to = to, .key = busy_mailboxes_key(nodes, to.node, id)};
}

static struct busy examine(const struct vm *vm, const struct pause *pause)
{
    struct rt *rt = vm->shared->rt;
    if (pause->kind == PAUSE_LOCAL)
        return busy_examine(rt, pause->to, pause->name_id);
    if (pause->kind == PAUSE_ROUTER)
        return vm->router_queues;
    return pressure_has_busy_remote(vm) ? rt->ports.find_busy(rt->ports.remote, pause->key) : (struct busy){};
}

struct busy pressure_examine(const struct vm *vm, struct pid to)
{
    struct pause pause = pause_for(vm, to, NULL, 0);
    return examine(vm, &pause);
}

static bool is_same_slot(const struct nodes *nodes, struct pid a, struct pid b)
{
    return a.slot == b.slot && nodes_resolve(nodes, a.node) == nodes_resolve(nodes, b.node);
}

/* True if `caller` has made a call that the sender has not yet answered. The sender may already have taken
 * that call, or the call may still be in the sender's mailbox. Returns `if_unknown` if the sender has too
 * many messages to search. */
static bool is_called_by(const struct nodes *nodes, const struct co *sender, struct pid caller,
                         bool if_unknown)
{
    const struct proc *p = sender->proc;
    const struct msg *taken = calls_next(&p->calls, NULL), *queued = mailbox_peek(&p->mail);
    for (uint32_t i = 0; i < SEARCHED_MESSAGES && (taken || queued); i++) {
        const struct msg *m = taken ? taken : queued;
        if (m->kind == MSG_CALL && is_same_slot(nodes, m->from, caller))
            return true;

        if (taken)
            taken = calls_next(&p->calls, taken);
        else
            queued = msg_next(queued);
    }
    return (taken || queued) && if_unknown;
}

static bool has_queued_call(const struct proc *p)
{
    const struct msg *m = mailbox_peek(&p->mail);
    for (uint32_t i = 0; m && m->kind != MSG_CALL && i < SEARCHED_MESSAGES; i++)
        m = msg_next(m);
    return m && m->kind == MSG_CALL;
}

/* True if the receiver may be waiting for the sender, in which case a pause would hold up both. */
static bool waits_for_sender(const struct vm *vm, struct busy busy, const struct co *sender)
{
    const struct rt *rt = vm->shared->rt;
    if (busy.is_blocked && has_queued_call(sender->proc))
        return true;
    if (pid_is_none(busy.receiver))
        return false;
    if (!nodes_is_self(&rt->nodes, busy.receiver.node))
        return is_called_by(&rt->nodes, sender, busy.receiver, false);

    uint32_t own = sender->proc->pid.slot;
    const struct slot *waiting =
        table_follow_waits(&rt->table, table_slot(&rt->table, busy.receiver.slot), own);
    uint32_t awaited = waiting ? table_awaited(waiting) : 0;
    if (busy.receiver.slot == own || awaited == (own | AWAITED_IN_PAUSE))
        return true;
    if (awaited != (own | AWAITED_IN_CALL))
        return false;

    /* The process `waiting` has called the sender. The field `waiting->awaited` stays set until that process
     * runs again, which may be long after the sender has replied. The code therefore checks that the call is
     * still unanswered. */
    return is_called_by(&rt->nodes, sender, (struct pid){.node = table_node(waiting), .slot = waiting->index},
                        true);
}

/* Like examine, but the result's `length` is also 0 if this particular sender should not pause. */
static struct busy examine_for(const struct vm *vm, const struct co *co, const struct pause *pause)
{
    struct busy busy = examine(vm, pause);

    /* A process that is starting or stopping pauses only for a nearly full queue, because a pause could make
     * the start or stop time out. After a start timed out, the process would be started again, and would send
     * all its messages again. After a stop timed out, the process would miss the last save of its state. */
    bool is_in_a_hurry = co->phase == PHASE_INIT || pressure_has_deadline(co->proc);
    /* A starting or stopping process never pauses for a vacant name on this node, that is, a name whose owner
     * has exited in a planned restart (proc/vacancy.h). Before the supervisor starts the name's next owner,
     * it may have to wait for this very process to finish starting or stopping. */
    bool is_vacancy = pause->kind == PAUSE_LOCAL && pid_is_none(busy.receiver);

    if ((is_in_a_hurry && (!busy.is_nearly_full || is_vacancy)) || waits_for_sender(vm, busy, co))
        busy.length = 0;
    return busy;
}

/* --- the beginning of a pause --- */

/* The sender checks on a timer, because a wakeup would cost every receiver a test for each message. */
static void wait_for_check(struct vm *vm, struct co *co, struct pid receiver, uint64_t paused_ns)
{
    const struct table *table = &vm->shared->rt->table;
    const struct slot *slot = co->pause.kind == PAUSE_LOCAL ? table_slot(table, receiver.slot) : NULL;
    table_set_awaited(co->proc->slot, AWAITED_IN_PAUSE | (slot ? slot->index : 0));

    /* A process that makes no progress eventually counts as stuck, and its senders then stop pausing for it
     * (cluster/busy.h). To prevent that while this process is merely pausing, the pause counts as progress.
     * The exception is a chain of waiting processes in which table_follow_waits finds no end. Such a chain
     * may be a cycle of pauses that waits_for_sender has missed. The processes in the cycle must eventually
     * count as stuck, so that their pauses end. */
    if (slot && table_follow_waits(table, slot, 0))
        table_count_progress(co->proc->slot);

    uint64_t most_ns = SHORT_PAUSE_MS * NS_PER_MS;
    wait_pause(vm, FIRST_CHECK_MS * NS_PER_MS + (paused_ns < most_ns ? paused_ns : most_ns) / 8);
}

static bool begin(struct vm *vm, struct pause pause)
{
    struct co *co = vm->running;
    struct busy busy = examine_for(vm, co, &pause);
    if (busy.length == 0 || process_rank(co->proc) >= RANK_SERVICE)
        return false;

    /* The pause ends when the queue is shorter than `pause.length`. If each sender continued as soon as one
     * message was taken, a nearly full mailbox would stay nearly full, and the latest sender would get every
     * free place. If a local mailbox is nearly full, the sender therefore waits until the receiver has taken
     * two messages. A sender to another node always waits until two messages have been taken, because the
     * length that the other node has announced does not include the sender's own message.
     *
     * The router has not counted the sender's message yet, and may forward it at once. A sender to the router
     * therefore waits only while the router's queues are longer than they were before the send. */
    pause.length = busy.length;
    if (pause.kind == PAUSE_LOCAL && busy.is_nearly_full)
        pause.length--;
    else if (pause.kind == PAUSE_ROUTER)
        pause.length++;

    co->sent = 0;
    co->pause = pause;
    co->pause.began_ns = env_now_ns(vm->shared->rt->env);
    wait_for_check(vm, co, busy.receiver, 0);
    return true;
}

bool pressure_begin_pause(struct vm *vm, struct pid to, const struct named_dest *name, uint32_t name_id)
{
    if (!name && pid_eq(to, vm->router) && begin(vm, (struct pause){.kind = PAUSE_ROUTER}))
        return true;
    return begin(vm, pause_for(vm, to, name, name_id));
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

    struct pid to = {table_node(receiver), receiver->index,
                     atomic_load_explicit(&receiver->gen, memory_order_relaxed)};

    /* If the receiver is busy, the sender pauses even if the receiver is on the same worker. A yield would
     * not be enough, because the receiver may take only one message in its time slice. */
    if (lua_isyieldable(L) && begin(vm, (struct pause){.kind = PAUSE_LOCAL, .to = to}))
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

static bool has_unread_messages(const struct vm *vm, struct pid pid)
{
    const struct slot *slot = table_find(&vm->shared->rt->table, pid);
    return slot && table_messages(slot) > 0;
}

/* Returns the time limit of a pause. While the queue is nearly full, only a sender that has a deadline gets a
 * limit. If all senders had one, each of them would add a message when its time ran out, and together they
 * could overflow the queue. An unlimited pause still ends when the receiver counts as stuck. */
static uint64_t longest_pause_ms(const struct co *co, bool is_nearly_full)
{
    if (pressure_has_deadline(co->proc))
        return SHORT_PAUSE_MS;
    if (is_nearly_full)
        return TIME_FOREVER;

    /* The usual limit is BUSY_SLOW_MS, the time after which a receiver counts as slow (cluster/busy.h). The
     * limit is longer for a receiver on another node, because that node needs a moment to report that the
     * receiver is slow. */
    return co->pause.kind == PAUSE_REMOTE ? BUSY_SLOW_MS + SHORT_PAUSE_MS : BUSY_SLOW_MS;
}

bool pressure_keeps_pausing(struct vm *vm, struct co *co)
{
    uint64_t paused_ns = env_now_ns(vm->shared->rt->env) - co->pause.began_ns;
    struct busy busy = examine_for(vm, co, &co->pause);

    /* A sender waits only until the queue is shorter than `pause.length`, and not until the queue is empty. A
     * sender to the router also waits until the router has read its mailbox, because the reported length of
     * the router's queues is out of date until then. */
    bool is_shorter = busy.length < co->pause.length &&
                      !(co->pause.kind == PAUSE_ROUTER && has_unread_messages(vm, vm->router));
    if (busy.length > 0 && is_shorter)
        table_count_progress(co->proc->slot); /* the receiver's progress counts for the sender too */

    if (busy.length == 0 || is_shorter ||
        paused_ns / NS_PER_MS >= longest_pause_ms(co, busy.is_nearly_full)) {
        co->pause.kind = PAUSE_NONE;
        return false;
    }

    vm->running = co;
    vm_set_current(vm, co->proc);
    wait_for_check(vm, co, busy.receiver, paused_ns);
    vm->running = NULL;
    vm_set_current(vm, NULL);
    process_end_turn(vm->thread, co->proc);
    return true;
}
