#include "host/ranking.h"

#include <string.h>
#include "base/alloc.h"
#include "base/err.h"
#include "proc/handover.h"
#include "proc/links.h"
#include "proc/process.h"
#include "proc/send.h"
#include "sched/round.h"
#include "term/build.h"
#include "term/read.h"
#include "vm/hooks/weigh.h"

enum key { BY_MAILBOX, BY_MEMORY, BY_HANDLED, BY_BEHAVIOR, BY_OUTDATED, BY_LIVE_STATE };

/* The number of messages that a process had handled at the time of a ranking. */
struct mark {
    uint32_t slot;
    uint32_t gen;
    uint32_t handled;
};

struct ranked {
    uint64_t score;
    struct proc *proc;
};

/* Totals of all processes of one behaviour. */
struct sum {
    uint32_t processes;
    uint64_t messages;
    uint64_t bytes;
};

struct ranking {
    enum key by;
    uint32_t limit;
    uint32_t count; /* processes seen */
    uint32_t held;  /* number of entries in `list` */
    struct ranked *list;
    struct buf marks;  /* the marks of this ranking */
    struct buf before; /* the marks of the previous ranking, sorted by slot */
    size_t at;         /* the current offset in `before` */
    struct smap sums;  /* maps a behaviour's name to its struct sum */
    struct weighing weighing;
};

static void ranking_delete(struct ranking *r)
{
    smap_fini_with(&r->sums, mem_free);
    weighing_fini(&r->weighing);
    mem_free(r->list);
    buf_fini(&r->marks);
    buf_fini(&r->before);
    mem_free(r);
}

/* Returns the number of messages handled since the previous ranking. A new process counts from 0. */
static uint32_t handled_since(struct ranking *r, const struct proc *p)
{
    struct mark mark;
    for (; r->at + sizeof mark <= r->before.len; r->at += sizeof mark) {
        memcpy(&mark, r->before.data + r->at, sizeof mark);
        if (mark.slot < p->pid.slot)
            continue;
        return mark.slot == p->pid.slot && mark.gen == p->pid.gen ? p->handled - mark.handled : p->handled;
    }
    return p->handled;
}

static uint64_t score_of(struct ranking *r, struct thread *t, struct proc *p)
{
    const char *behavior;
    size_t memory = sizeof *p;
    switch (r->by) {
    case BY_MAILBOX:
        return table_messages(p->slot);
    case BY_MEMORY:
        p->kind->describe(t, p, &behavior, &memory);
        return memory + table_bytes(p->slot) + weigh_process(&r->weighing, t->vm, p);
    case BY_HANDLED:
    case BY_BEHAVIOR:
    case BY_OUTDATED:
    case BY_LIVE_STATE:
        break;
    }
    return handled_since(r, p);
}

/* If memory runs out, the process is left out of the totals. */
static void add_up(struct ranking *r, struct thread *t, struct proc *p)
{
    const char *behavior = NULL;
    size_t memory = sizeof *p;
    p->kind->describe(t, p, &behavior, &memory);
    behavior = behavior ? behavior : "function";

    struct sum *sum = smap_get(&r->sums, behavior, strlen(behavior));
    if (!sum) {
        sum = mem_zalloc(1, sizeof *sum);
        if (!sum || smap_put(&r->sums, behavior, strlen(behavior), sum)) {
            mem_free(sum);
            return;
        }
    }

    sum->processes++;
    sum->messages += table_messages(p->slot);
    sum->bytes += memory + table_bytes(p->slot);
}

/* Inserts the process into `list`, which is sorted by descending score. */
static void visit(void *ctx, struct thread *t, struct proc *p)
{
    struct ranking *r = ctx;
    const struct mark mark = {p->pid.slot, p->pid.gen, p->handled};
    if (process_rank(p) != RANK_USER)
        return;

    r->count++;
    if (r->by == BY_BEHAVIOR) {
        add_up(r, t, p);
        return;
    }

    if (r->by == BY_HANDLED)
        (void)buf_append(&r->marks, &mark, sizeof mark); /* on failure, the next ranking counts from 0 */

    uint64_t score = score_of(r, t, p);
    if (r->held == r->limit && score <= r->list[r->held - 1].score)
        return;

    /* If the list is full, its last entry is overwritten. */
    uint32_t at = r->held < r->limit ? r->held++ : r->held - 1;
    for (; at > 0 && r->list[at - 1].score < score; at--)
        r->list[at] = r->list[at - 1];
    r->list[at] = (struct ranked){score, p};
}

static void build_sums(const struct ranking *r, struct build *b)
{
    uint32_t it = 0;
    const char *name;
    void *value;
    build_map(b, r->sums.count);
    while (smap_next(&r->sums, &it, &name, &value)) {
        const struct sum *sum = value;
        build_key(b, name);
        build_map(b, 3);
        build_kint(b, "processes", sum->processes);
        build_kint(b, "messages", (int64_t)sum->messages);
        build_kint(b, "bytes", (int64_t)sum->bytes);
    }
}

static void build_reply(struct ranking *r, struct thread *t, struct build *b)
{
    build_map(b, 3);
    build_kint(b, "count", r->count);
    build_key(b, "marks");
    build_string(b, (const char *)r->marks.data, r->marks.len);

    build_key(b, "list");
    build_array(b, r->held);
    for (uint32_t i = 0; i < r->held; i++) {
        struct buf info;
        buf_init(&info);
        int err = process_info(t, r->list[i].proc, &info);

        build_map(b, 2);
        build_kint(b, "score", (int64_t)r->list[i].score);
        if (err)
            b->err = b->err ? b->err : err;
        else
            build_kraw(b, "info", info.data, info.len);
        buf_fini(&info);
    }
}

/* The request, followed by `marks_len` bytes. It is copied into the task, so that nothing leaks if the thread
 * stops before it runs the task. */
struct ranking_args {
    struct pid caller, service;
    uint64_t ref;
    enum key by;
    uint32_t limit;
    uint32_t first_slot;
    size_t marks_len;
};

/* One page of the processes whose code is outdated, or that have live state. */
struct page {
    enum key by;
    const uint8_t *revisions; /* an encoded map from a behaviour's name to its current revision */
    size_t revisions_len;
    uint32_t first_slot, next_slot, count;
    struct build entries;
};

static bool is_outdated(const struct page *o, const struct handlers *h)
{
    int64_t revision;
    return read_find_int(o->revisions, o->revisions_len, h->name, &revision) && revision != h->revision;
}

static void add_to_page(void *ctx, struct thread *t, struct proc *p)
{
    struct page *o = ctx;
    if (o->count == RANKING_PAGE || p->pid.slot < o->first_slot || p->kind != &vm_kind)
        return;
    const struct handlers *h = p->kind_state;
    if (!h || process_rank(p) != RANK_USER)
        return;
    if (o->by == BY_OUTDATED ? !is_outdated(o, h) : !handover_has_live_state(p))
        return;

    build_map(&o->entries, 4);
    build_kpid(&o->entries, "pid", &t->rt->nodes, p->pid);
    build_kstring(&o->entries, "behavior", h->name);
    build_kpid(&o->entries, "supervisor", &t->rt->nodes, p->parent);
    build_kpid(&o->entries, "spawner", &t->rt->nodes, links_spawner(p));
    if (++o->count == RANKING_PAGE)
        o->next_slot = p->pid.slot + 1;
}

static void list_page(struct thread *t, const struct ranking_args *args, const uint8_t *revisions)
{
    struct page o = {args->by, revisions, args->marks_len, args->first_slot, .entries = BUILD_EMPTY};
    sched_each_process(worker_of_thread(t), add_to_page, &o);

    struct build b = BUILD_EMPTY;
    b.err = o.entries.err;
    build_map(&b, 2);
    build_kint(&b, "next_slot", o.next_slot);
    build_key(&b, "list");
    build_array(&b, o.count);
    if (o.count > 0 && !b.err)
        build_raw(&b, o.entries.buf->data, o.entries.buf->len);
    build_fini(&o.entries);
    proc_send_built_reply(t, args->service, args->caller, args->ref, &b);
}

static struct ranking *ranking_new(const struct ranking_args *args, const uint8_t *marks)
{
    struct ranking *r = mem_zalloc(1, sizeof *r);
    if (!r)
        return NULL;

    smap_init(&r->sums);
    r->by = args->by;
    r->limit = args->limit;
    r->list = mem_zalloc(RANKING_MAX, sizeof *r->list);
    if (r->list && buf_append(&r->before, marks, args->marks_len) == OK)
        return r;

    ranking_delete(r);
    return NULL;
}

/* Runs on the thread whose processes are being ranked, between two turns. */
static void rank(struct thread *t, void *arg)
{
    struct ranking_args args;
    memcpy(&args, arg, sizeof args);

    if (args.by == BY_OUTDATED || args.by == BY_LIVE_STATE) {
        list_page(t, &args, (const uint8_t *)arg + sizeof args);
        return;
    }

    struct ranking *r = ranking_new(&args, (const uint8_t *)arg + sizeof args);
    if (!r) {
        proc_send_error(t, args.service, args.caller, args.ref, ERR_NOMEM, NULL);
        return;
    }

    struct build b = BUILD_EMPTY;
    sched_each_process(worker_of_thread(t), visit, r);
    if (r->by == BY_BEHAVIOR)
        build_sums(r, &b);
    else
        build_reply(r, t, &b);
    proc_send_built_reply(t, args.service, args.caller, args.ref, &b);

    ranking_delete(r);
}

static enum key key_named(const struct msg *m)
{
    static const char *const names[] = {"mailbox", "memory", "handled", "behavior", "outdated", "live_state"};
    for (unsigned i = 0; i < sizeof names / sizeof names[0]; i++)
        if (read_field_is(m->data, m->len, "by", names[i]))
            return i;
    return BY_MAILBOX;
}

void ranking_request(struct sched *s, struct thread *t, const struct msg *m)
{
    int64_t threads = atomic_load_explicit(&s->count, memory_order_acquire);
    int64_t thread = 0, limit = 0, first_slot = 0;
    const char *before = NULL;
    size_t len = 0;
    (void)read_find_int(m->data, m->len, "thread", &thread);
    (void)read_find_int(m->data, m->len, "limit", &limit);
    (void)read_find_int(m->data, m->len, "first_slot", &first_slot);
    (void)read_find_string(m->data, m->len, "marks", &before, &len);

    if (thread < 0 || thread >= threads || limit < 1 || limit > RANKING_MAX) {
        proc_send_error(t, m->to, m->from, m->ref, ERR_ARGUMENT, NULL);
        return;
    }

    struct ranking_args args = {m->from, m->to, m->ref, key_named(m), (uint32_t)limit, (uint32_t)first_slot,
                                len};
    struct buf task;
    buf_init(&task);

    if (buf_append(&task, &args, sizeof args) || buf_append(&task, before, len) ||
        thread_post_copy(t, (uint32_t)thread, rank, task.data, task.len))
        proc_send_error(t, m->to, m->from, m->ref, ERR_NOMEM, NULL);
    buf_fini(&task);
}

void ranking_running(struct sched *s, struct build *b)
{
    struct pid running[THREADS_MAX];
    uint32_t count = 0;
    uint32_t threads = atomic_load_explicit(&s->count, memory_order_acquire);
    for (uint32_t i = 1; i < threads; i++) {
        struct pid pid = worker_running(sched_worker(s, i));
        const struct slot *slot = pid_is_none(pid) ? NULL : table_slot(&s->rt->table, pid.slot);
        if (slot && table_rank(slot) == RANK_USER)
            running[count++] = pid;
    }

    build_array(b, count);
    for (uint32_t i = 0; i < count; i++)
        build_pid_of(b, &s->rt->nodes, running[i]);
}
