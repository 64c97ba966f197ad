/* sim_services.c - the processes every simulated host has: the service on the system thread, which registers cluster-wide
 * names, and a replacement for the event hub, which writes each event to the trace.
 * Owns:    both processes.
 * Threads: the system thread. */
#include <stdio.h>
#include <string.h>
#include "base/alloc.h"
#include "base/assert.h"
#include "base/err.h"
#include "proc/system_process.h"
#include "proc/request.h"
#include "proc/send.h"
#include "sim_ports.h"

struct service {
    struct proc proc;
    struct sim_life *life;
};

static void take_register(struct sim_life *l, struct thread *t, const struct msg *m)
{
    struct read name, pid;
    const char *s;
    size_t len;
    struct pid p;
    if (!read_find(m->data, m->len, "name", &name) || read_string(&name, &s, &len) ||
        !read_find(m->data, m->len, "pid", &pid) || read_pid_of(&pid, &t->rt->nodes, &p))
        proc_send_error(t, m->to, m->from, m->ref, ERR_ARGUMENT, NULL);
    else
        cluster_global_register(l->cluster, s, len, p, m->from, m->ref, false);
}

static void take(struct service *s, struct thread *t, struct msg *m)
{
    if (m->kind == MSG_REQUEST && m->operation == REQ_GLOBAL_REGISTER)
        take_register(s->life, t, m);
    else if (m->ref)
        proc_send_error(t, m->to, m->from, m->ref, ERR_UNHANDLED, NULL);
    msg_free(m);
}

static void run(struct thread *t, struct proc *p)
{
    struct msg *m;
    if (p->flags & PROC_EXITING) {
        process_finish(t, p);
        return;
    }
    while ((m = process_take(p)) != NULL)
        take((struct service *)(void *)p, t, m);
    process_end_turn(t, p);
}

static void dispose(struct thread *t, struct proc *p)
{
    (void)t;
    mem_free(p);
}

static void describe(struct thread *t, struct proc *p, const char **behavior, size_t *memory)
{
    (void)t, (void)p;
    *behavior = "$system";
    *memory = sizeof(struct service);
}

static const struct proc_kind service_kind = {
    .name = "service", .run = run, .dispose = dispose, .describe = describe};

static void start_service(struct sim_life *l, struct thread *t)
{
    struct slot *slot;
    struct pid pid;
    struct service *s = zalloc_must(1, sizeof *s);
    s->life = l;
    int err = table_reserve(&t->rt->table, t->index, RANK_HELPER, 0, &slot, &pid);
    ASSERT(!err);
    process_init(t, &s->proc, &service_kind, slot, pid, NULL);
    s->proc.flags |= PROC_TRAPS;
    process_started(t, &s->proc);
    t->rt->system = pid;
}

/* --- events --- */

static void put_field(const struct msg *m, const char *key, char *line, size_t cap)
{
    struct read r;
    char text[200];
    size_t n = strlen(line);
    if (!read_find(m->data, m->len, key, &r))
        return;
    term_print(r.at, (size_t)(r.end - r.at), text, sizeof text);
    snprintf(line + n, cap - n, " %s=%s", key, text);
}

static void handle_event(struct thread *t, struct system_process *n, struct msg *m)
{
    static const char *const keys[] = {"type",      "supervisor_id", "child_id", "node_id", "epoch",
                                       "from_node", "to_node",       "attempt",  "cause",   "reason"};
    struct sim_life *l = n->data;
    char line[800] = "";
    (void)t;
    if (m->kind == MSG_NOTICE && m->operation == REQ_EVENT && !l->ending) {
        for (size_t i = 0; i < sizeof keys / sizeof keys[0] && sim_trace_records_notes(&l->sim->trace); i++)
            put_field(m, keys[i], line, sizeof line);
        sim_note(l->sim, "h%d event%s", l->index, line);
        l->sim->check.events++;
    }
    msg_free(m);
}

static void end_events(struct thread *t, struct system_process *n)
{
    (void)t, (void)n;
}

static const struct system_process_ops event_ops = {
    .name = "$events", .handle = handle_event, .end = end_events};

void sim_services_start(struct sim_life *l, struct thread *t)
{
    int err = system_process_new(t, &event_ops, l, RANK_HELPER, NULL, &l->rt.events, NULL, NULL);
    ASSERT(!err);
    atomic_store(&l->rt.event_listeners, 1);
    start_service(l, t);
}
