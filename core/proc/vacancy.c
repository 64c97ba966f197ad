#include "proc/vacancy.h"

#include "base/alloc.h"
#include "base/err.h"
#include "base/log.h"
#include "proc/delay.h"
#include "proc/send.h"
#include "proc/wait.h"

struct successor {
    struct pid pid;
    uint32_t name_id;
};

struct forwarded_call {
    struct ref from;
    struct pid to;
};

/* Returns the thread of a local process, or this thread if the process has exited. */
static uint32_t thread_of(const struct thread *t, struct pid pid)
{
    const struct slot *slot = rt_slot(t->rt, pid);
    /* acquire: pairs with the release in table_reserve. */
    return slot ? atomic_load_explicit(&slot->thread, memory_order_acquire) : t->index;
}

/* Points the wait of a forwarded call at the successor. If the call then times out, or another process
 * replies, the caller sends its CALL_ENDED to the successor and not to the exited process. The wait belongs
 * to the caller's thread, so this function reposts itself there if necessary. */
static void retarget(struct thread *t, void *call)
{
    const struct forwarded_call *c = call;
    uint32_t thread = thread_of(t, c->from.owner);
    const struct slot *slot = rt_slot(t->rt, c->from.owner);
    if (thread != t->index)
        thread_post_copy_must(t, thread, retarget, c, sizeof *c);
    else if (slot && slot->proc && slot->proc->wait && slot->proc->wait->ref == c->from.num)
        slot->proc->wait->target = c->to;
}

/* Sends the successor a CALL_ENDED if the local caller has stopped waiting, because the caller's own signal has
 * gone to the exited process. Reposts itself like `retarget`. */
static void end_if_abandoned(struct thread *t, void *call)
{
    const struct forwarded_call *c = call;
    uint32_t thread = thread_of(t, c->from.owner);
    if (thread != t->index) {
        thread_post_copy_must(t, thread, end_if_abandoned, c, sizeof *c);
        return;
    }

    const struct slot *slot = rt_slot(t->rt, c->from.owner);
    const struct wait *w = slot && slot->proc ? slot->proc->wait : NULL;
    if (!w || w->ref != c->from.num)
        process_abandon_call(t, c->from.owner, c->to, c->from.num, false);
}

/* Sends a call to the successor, followed by a CALL_ENDED if it has ended on its way. Fails like proc_send. */
static int forward_call(struct thread *t, struct msg **take)
{
    const struct nodes *nodes = &t->rt->nodes;
    const struct msg *m = *take;
    struct forwarded_call call = {{m->from, m->ref}, m->to};
    bool has_ended = (m->flags & MSG_ABANDONED) || !nodes_has_session(nodes, m->from.node);

    retarget(t, &call);
    int err = proc_send(t, take);
    if (err)
        return err;

    if (has_ended)
        process_abandon_call(t, call.from.owner, call.to, call.from.num, false);
    else if (nodes_is_self(nodes, call.from.owner.node))
        end_if_abandoned(t, &call);
    return OK;
}

/* Sends the message to `m->to`, and takes ownership of the message. If `err` is set or the send fails, a call
 * gets an error reply, and any other message is dropped. */
static void forward(struct thread *t, struct msg *m, int err)
{
    if (!err)
        err = m->kind == MSG_CALL ? forward_call(t, &m) : proc_send(t, &m);
    if (err && m->kind == MSG_CALL)
        proc_send_error(t, m->to, m->from, m->ref, err, NULL);
    msg_free(m);
}

static void end_vacancy(struct thread *t, uint32_t name_id, struct pid pid, bool has_expired)
{
    struct vacancy *v = names_end_vacancy(&t->rt->names, name_id, pid, has_expired);
    if (!v)
        return;

    for (struct msg *m; (m = mailbox_pop(&v->earlier)) || (m = mailbox_pop(&v->later));) {
        v->has_dropped |= has_expired && m->kind != MSG_CALL;
        m->to = pid;
        forward(t, m, has_expired ? ERR_NOPROC : OK);
    }

    if (v->has_dropped)
        log_warn(t->rt->log, "dropped messages to the name of a stopped child", "name", v->name, "reason",
                 has_expired ? "no successor has started on this node" : "too many were waiting", NULL);
    mem_free(v);
}

static void expire(struct thread *t, struct pid former, uint64_t name_id)
{
    end_vacancy(t, (uint32_t)name_id, former, true);
}

void vacancy_begin(struct thread *t, const struct proc *p)
{
    struct names *names = &t->rt->names;
    pthread_rwlock_wrlock(&names->posting);
    for (uint32_t id; (id = names_vacate(names, p->slot, p->pid, p->flags & PROC_NAMES_WAIT)) != 0;)
        delay_call(t, expire, p->pid, id, VACANCY_MS);
    names_end(names, &t->rt->table, p->slot);
    pthread_rwlock_unlock(&names->posting);
}

bool vacancy_take(struct thread *t, struct msg *m)
{
    int err = msg_is_by_name(m) ? names_redirect(&t->rt->names, &m) : ERR_NOPROC;
    if (m && err != ERR_NOPROC)
        forward(t, m, err);
    return err != ERR_NOPROC;
}

static void deliver_to_successor(struct thread *t, void *successor)
{
    const struct successor *s = successor;
    uint32_t thread = thread_of(t, s->pid);
    if (thread == t->index)
        end_vacancy(t, s->name_id, s->pid, false);
    else
        thread_post_copy_must(t, thread, deliver_to_successor, s, sizeof *s);
}

int vacancy_register(struct thread *t, const char *name, size_t len, struct pid pid, struct pid *owner)
{
    struct successor s = {.pid = pid};
    uint32_t former_thread;
    int err = names_register(&t->rt->names, &t->rt->table, name, len, pid, owner);
    if (!err && names_find_vacancy(&t->rt->names, name, len, &s.name_id, &former_thread))
        thread_post_copy_must(t, former_thread, deliver_to_successor, &s, sizeof s);
    return err;
}
