#include "proc/part.h"

#include <string.h>
#include "base/assert.h"
#include "proc/links.h"
#include "proc/send.h"
#include "term/build.h"
#include "term/read.h"

static void kill_part(struct thread *t, struct proc *p, struct pid part)
{
    proc_send_signal(t, MSG_KILL, p->pid, part, 0, NULL);
}

void part_add(struct thread *t, struct proc *p, struct pid part, uint64_t shutdown_ms)
{
    bool here = nodes_is_self(&t->rt->nodes, part.node);
    if (here && !table_adopt(&t->rt->table, part, table_key(p->pid)))
        return; /* a supervisor has taken it on */
    /* Supervisors are the only processes of the core that anybody can start. */
    const struct slot *slot = rt_slot(t->rt, part);
    enum part kind = slot && slot_is_system(slot) ? PART_SUPERVISOR : PART_PROCESS;
    if (process_adopt(t, p, part, kind, 1, shutdown_ms))
        kill_part(t, p, part);
}

void part_give(struct thread *t, struct proc *by, struct pid whole, struct pid part, uint64_t shutdown_ms)
{
    struct buf buf;
    struct build b;
    buf_init(&buf);
    build_init(&b, &buf);
    build_pid_of(&b, &t->rt->nodes, part);
    struct msg *m = build_done(&b) ? NULL : msg_new_copy(MSG_PART, buf.data, buf.len);
    buf_fini(&buf);
    if (!m) {
        kill_part(t, by, part);
        return;
    }
    m->from = by->pid;
    m->to = whole;
    m->ref = shutdown_ms;
    proc_send_must(t, m);
}

void part_on_message(struct thread *t, struct proc *p, const struct msg *m)
{
    struct read r;
    struct pid part;
    read_init(&r, m->data, m->len);
    int err = read_pid_of(&r, &t->rt->nodes, &part);
    ASSERT(!err); /* written by this host */
    part_add(t, p, part, m->ref);
    if (part_is_kept(p))
        kill_part(t, p, part);
}

/* --- the end of the whole --- */

/* Supervisors among the parts stop in order. `at_once`: nobody waits for that, and they end like the
 * others. */
static void end_parts(struct thread *t, struct proc *p, bool at_once)
{
    struct rt *rt = t->rt;
    /* The newest one first. */
    for (struct list *it = p->links->all.prev; it != &p->links->all; it = it->prev) {
        const struct proc_link *l = list_entry(it, struct proc_link, all);
        if (l->part == PART_SUPERVISOR && !at_once)
            proc_send_stop(t, p->pid, l->other, rt->reasons[REASON_SHUTDOWN], TIME_FOREVER);
        else if (l->part)
            proc_send_signal(t, MSG_PARENT_EXIT, p->pid, l->other, l->allowed_ms,
                             at_once ? p->exit : rt->reasons[REASON_SHUTDOWN]);
    }
}

bool part_end_all(struct thread *t, struct proc *p)
{
    if (!p->links || p->links->parts == 0)
        return false;
    bool lost = p->exit_how == EXIT_WORKER_LOST || p->exit_how == EXIT_WORKER_STUCK;
    bool near = !pid_is_none(p->parent) && nodes_is_self(&t->rt->nodes, p->parent.node);
    bool orphan = (p->flags & PROC_ORPHAN) || (near && !rt_slot(t->rt, p->parent));
    if (!part_is_kept(p))
        end_parts(t, p, orphan);
    if (lost) { /* its thread takes no messages any more */
        part_forget_all(p);
        return false;
    }
    list_remove(&p->run);
    p->state = PROC_ENDED;
    return true;
}

void part_hurry(struct thread *t, struct proc *p)
{
    if (part_is_kept(p) && p->links)
        end_parts(t, p, true);
}

void part_forget_all(struct proc *p)
{
    if (!p->links)
        return;
    list_each(&p->links->all, it) list_entry(it, struct proc_link, all)->part = PART_NONE;
    p->links->parts = 0;
}

void part_kill_all(struct thread *t, struct proc *p)
{
    if (!part_is_kept(p) || !p->links)
        return;
    list_each(&p->links->all, it)
    {
        const struct proc_link *l = list_entry(it, struct proc_link, all);
        if (l->part)
            kill_part(t, p, l->other);
    }
}

/* --- the end of a part --- */

bool part_down(struct thread *t, struct proc *p, const struct msg *m)
{
    struct proc_link *l = links_find_monitor(p, m->ref);
    if (!l || !l->part)
        return false;
    bool gave_up = l->part == PART_SUPERVISOR && !reason_is(m->data, m->len, "normal") &&
                   !reason_is(m->data, m->len, "shutdown") && !(p->flags & PROC_EXITING);
    links_drop(p, l);
    if (gave_up) {
        struct blob *reason = blob_new(m->data, m->len);
        proc_send_stop(t, m->from, p->pid, reason ? reason : t->rt->reasons[REASON_KILLED], ORPHAN_LIMIT_MS);
        blob_unref(reason);
    }
    return true;
}

bool part_is_last(const struct proc *p)
{
    return part_is_kept(p) && (!p->links || p->links->parts == 0);
}
