#include "proc/work.h"

#include <stdio.h>
#include <string.h>

#include "base/alloc.h"
#include "base/err.h"
#include "base/metrics.h"
#include "term/read.h"
#include "term/term.h"

#define NS_PER_MS    UINT64_C(1000000)
#define UNSUPERVISED "/" /* begins the key of an account without a supervisor; no path begins like this */
#define MAX_UNKNOWN  100u

/* The owner to which work is attributed: a child, or an attempt or a pool within a child. Owners are
 * reference-counted, and each slot that points to an owner holds one reference. */
struct work_owner {
    struct account *account;
    struct pid child;        /* PID_NONE in the owner of an attempt or a pool within a child */
    uint64_t limit_ms;       /* the time limit that the child's spec or the workflow's step sets; 0: none */
    atomic_bool has_backlog; /* calls are queued in the pool that this owner stands for */
    uint32_t refs;
    bool is_job, is_in_job, is_attempt;
    /* The owner is an attempt that is retried if it fails. The thread of the attempt's process writes this
     * field without the lock, before any other process shares the owner. */
    bool will_retry;
    char path[];
};

/* --- accounts --- */

static uint64_t now_ms(const struct rt *rt)
{
    return env_now_ns(rt->env) / NS_PER_MS;
}

/* Frees the accounts that have no child, no running supervisor on this host and no recent failure. */
static void sweep(struct rt *rt)
{
    struct smap *accounts = &rt->work.accounts;
    uint64_t now = now_ms(rt);
    const char *path;
    void *value;
    for (uint32_t it = 0; smap_next(accounts, &it, &path, &value);) {
        struct account *a = value;
        if (a->owners || now < a->kept_until_ms || rt_slot(rt, a->supervisor))
            continue;

        struct account *root = smap_get(accounts, path, strcspn(path, "/"));
        if (root && root != a) { /* the root's counters in /metrics must not decrease */
            root->former_finished += account_finished(a);
            root->former_failed += a->failed + a->harmless;
        }
        account_free(smap_remove(accounts, path, strlen(path)));
    }

    rt->work.sweep_at = 2 * accounts->count + 16;
}

static struct account *open_account(struct rt *rt, const char *key, size_t len)
{
    struct account *a = smap_get(&rt->work.accounts, key, len);
    if (a)
        return a;

    if (rt->work.accounts.count >= rt->work.sweep_at)
        sweep(rt);
    a = mem_zalloc(1, sizeof *a);
    if (!a || smap_put(&rt->work.accounts, key, len, a) != OK) {
        mem_free(a);
        return NULL;
    }

    a->seen_at_ms = now_ms(rt);
    return a;
}

static struct work_owner *owner_of(const struct slot *slot)
{
    return slot ? atomic_load_explicit(&slot->owner, memory_order_relaxed) : NULL;
}

/* Returns the account of the slot's owner. For a slot without an owner, returns the account that all
 * unsupervised processes with this name share, or NULL when out of memory. */
static struct account *account_of(struct rt *rt, const struct slot *slot, const char *name)
{
    char key[NAME_BYTES_MAX + sizeof UNSUPERVISED];
    if (owner_of(slot))
        return owner_of(slot)->account;

    snprintf(key, sizeof key, UNSUPERVISED "%.*s", (int)NAME_BYTES_MAX, name);
    return open_account(rt, key, strlen(key));
}

/* --- owners --- */

static struct work_owner *new_owner(const char *path, uint64_t limit_ms)
{
    size_t size = strlen(path) + 1;
    struct work_owner *o = mem_alloc(sizeof *o + size);
    if (!o)
        return NULL;
    *o = (struct work_owner){.limit_ms = limit_ms};
    memcpy(o->path, path, size);
    return o;
}

/* Replaces the slot's owner. `o` may be NULL. */
static void set_owner(struct slot *slot, struct work_owner *o)
{
    struct work_owner *old = atomic_load_explicit(&slot->owner, memory_order_relaxed);
    if (o && o->refs++ == 0)
        o->account->owners++;
    atomic_store_explicit(&slot->owner, o, memory_order_relaxed);
    if (old && --old->refs == 0) {
        old->account->owners--;
        mem_free(old);
    }
}

/* False for supervisors and hidden processes, whose work is not counted. They have an owner only so that the
 * processes that they spawn can inherit it. */
static bool does_work(const struct slot *slot)
{
    return table_rank(slot) == RANK_USER && !slot_is_system(slot);
}

/* Returns this thread's tally of the account, which is created on first use, or NULL if out of memory. */
static struct work_tally *open_tally(const struct thread *t, struct account *a)
{
    struct work_tally **tally = &a->tallies;
    while (*tally && (*tally)->thread != t->index)
        tally = &(*tally)->next;
    if (!*tally && (*tally = mem_zalloc(1, sizeof **tally)) == NULL)
        return NULL;

    (*tally)->thread = t->index;
    return *tally;
}

static int attach(struct thread *t, struct proc *p, struct work_owner *o)
{
    struct work_tally *tally = open_tally(t, o->account);
    if (!tally)
        return ERR_NOMEM;

    p->tally = does_work(p->slot) ? tally : NULL;
    set_owner(p->slot, o);
    return OK;
}

int work_join(struct thread *t, struct proc *p, uint64_t limit_ms, bool is_job)
{
    struct rt *rt = t->rt;
    const char *slash = strrchr(p->path, '/');
    if (!slash) /* the root of a shared tree */
        return OK;

    struct work_owner *o = new_owner(p->path, limit_ms);
    if (!o)
        return ERR_NOMEM;
    o->child = p->pid;
    o->is_job = is_job;

    pthread_mutex_lock(&rt->work.lock);
    /* A job is a child that counts as one piece of work, together with its subtree (work.h). p is in a job if
     * its supervisor is a job or is in a job. A root supervisor that a job started is not in the job,
     * although it has inherited the job's work_owner. Comparing the pids excludes that case, because `child`
     * in an inherited work_owner is not the supervisor's own pid. */
    const struct work_owner *parent_owner = owner_of(rt_slot(rt, p->parent));
    bool is_parent_supervised = parent_owner && pid_same(&rt->nodes, parent_owner->child, p->parent);
    o->is_in_job = is_parent_supervised && (parent_owner->is_job || parent_owner->is_in_job);
    o->account = o->is_in_job ? parent_owner->account : open_account(rt, p->path, (size_t)(slash - p->path));
    int err = o->account ? attach(t, p, o) : ERR_NOMEM;
    if (!err && !o->is_in_job)
        o->account->supervisor = p->parent;
    pthread_mutex_unlock(&rt->work.lock);

    if (err)
        mem_free(o);
    return err;
}

int work_inherit(struct thread *t, struct proc *p, struct pid spawner)
{
    struct rt *rt = t->rt;
    if (!owner_of(rt_slot(rt, spawner)))
        return OK;

    pthread_mutex_lock(&rt->work.lock);
    struct work_owner *o = owner_of(rt_slot(rt, spawner)); /* the spawner may have exited meanwhile */
    int err = o ? attach(t, p, o) : OK;
    pthread_mutex_unlock(&rt->work.lock);
    return err;
}

struct pid work_supervisor_of(struct rt *rt, struct pid pid)
{
    pthread_mutex_lock(&rt->work.lock);
    const struct work_owner *o = owner_of(rt_slot(rt, pid));
    struct pid supervisor = o ? o->account->supervisor : PID_NONE;
    pthread_mutex_unlock(&rt->work.lock);
    return supervisor;
}

int work_begin_subscription(struct thread *t, struct proc *p, struct pid subscriber)
{
    int err = work_inherit(t, p, subscriber);
    if (err || !owner_of(p->slot))
        return err;

    pthread_mutex_lock(&t->rt->work.lock);
    p->tally = open_tally(t, owner_of(p->slot)->account); /* work_inherit has created the tally */
    pthread_mutex_unlock(&t->rt->work.lock);
    return OK;
}

const char *work_part_of(const struct proc *p)
{
    const struct work_owner *o = owner_of(p->slot);
    return o && !p->path ? o->path : "";
}

uint64_t work_metric_writer(struct proc *p, bool sets_gauge)
{
    if (!p || !p->path)
        return WRITER_OTHER;

    /* relaxed: the flag is atomic only because C code may still run after its worker has been abandoned. */
    atomic_store_explicit(&p->is_writer, true, memory_order_relaxed);
    if (!sets_gauge || (p->flags & (PROC_EXITING | PROC_TERMINATING)))
        return table_key(p->pid);

    const struct work_owner *o = owner_of(p->slot);
    return table_key(p->pid) | (o && o->is_job ? 0 : WRITER_ENDS_VALUE);
}

/* Gives p a work_owner of its own, in place of `child`, which p has shared so far. The processes that p
 * spawns from now on inherit the new owner. */
static int split_owner(struct thread *t, struct proc *p, const struct work_owner *child, uint64_t limit_ms,
                       bool is_attempt)
{
    struct work_owner *o = new_owner(child->path, limit_ms ? limit_ms : child->limit_ms);
    if (!o)
        return ERR_NOMEM;
    o->account = child->account;
    o->is_attempt = is_attempt;

    pthread_mutex_lock(&t->rt->work.lock);
    set_owner(p->slot, o);
    pthread_mutex_unlock(&t->rt->work.lock);
    return OK;
}

int work_begin_attempt(struct thread *t, struct proc *p, uint64_t limit_ms, bool will_retry)
{
    const struct work_owner *child = owner_of(p->slot);
    if (!child)
        return OK;

    int err = split_owner(t, p, child, limit_ms, true);
    if (err)
        return err;

    owner_of(p->slot)->will_retry = will_retry;
    work_begin(t, p, WORK_OTHER);
    return OK;
}

int work_begin_pool(struct thread *t, struct proc *p)
{
    const struct work_owner *child = owner_of(p->slot);
    if (!child || p->path) /* a pool that is a child itself already has its own owner */
        return OK;

    /* The work of a pool that a workflow's attempt has started still counts for that attempt. */
    return split_owner(t, p, child, 0, child->is_attempt);
}

void work_set_backlog(struct proc *p, bool has_backlog)
{
    struct work_owner *o = owner_of(p->slot);
    if (o)
        atomic_store_explicit(&o->has_backlog, has_backlog, memory_order_relaxed);
}

/* --- outcomes --- */

static void add_failure(struct rt *rt, const struct slot *slot, const char *name, enum work_kind kind,
                        const char *reason)
{
    struct account *a = account_of(rt, slot, name);
    if (!a)
        return;

    const struct work_owner *o = owner_of(slot);
    const char *child = o ? o->path : "";
    if (o && o->will_retry)
        a->harmless++;
    else if (kind == WORK_CALL)
        account_fail_call(a, now_ms(rt), child, reason);
    else
        account_fail(a, now_ms(rt), 1, child, reason);
}

/* Returns the kind of the work that a busy process is doing, as recorded by work_begin. */
static enum work_kind kind_in_progress(const struct proc *p)
{
    uint64_t began_ns = atomic_load_explicit(&p->slot->work_began_ns, memory_order_relaxed);
    return began_ns & WORK_IS_NOT_CALL ? WORK_OTHER : WORK_CALL;
}

/* Returns the kind of work under which a failure of p is counted. The failure of a process that runs a
 * function never counts as a failed call, because its finished work is never counted as calls either
 * (work_receive). */
static enum work_kind kind_of_failure(const struct proc *p)
{
    bool is_behavior = !(p->flags & PROC_PLAIN);
    return is_behavior && calls_find_kind(&p->calls, MSG_CALL) ? WORK_CALL : WORK_OTHER;
}

void work_fail(struct thread *t, struct proc *p, const char *reason)
{
    const char *behavior = NULL;
    size_t memory = 0;
    if (!does_work(p->slot))
        return;

    p->kind->describe(t, p, &behavior, &memory);
    atomic_store_explicit(&p->slot->work_began_ns, 0, memory_order_relaxed);

    pthread_mutex_lock(&t->rt->work.lock);
    add_failure(t->rt, p->slot, behavior ? behavior : "(function)", kind_of_failure(p), reason);
    pthread_mutex_unlock(&t->rt->work.lock);
}

void work_fail_event(struct thread *t, const struct proc *p, const char *reason)
{
    if (table_rank(p->slot) >= RANK_SERVICE)
        return;

    pthread_mutex_lock(&t->rt->work.lock);
    add_failure(t->rt, p->slot, "(event handler)", WORK_OTHER, reason);
    pthread_mutex_unlock(&t->rt->work.lock);
}

void work_drop(struct rt *rt, struct pid pid)
{
    char name[PID_TEXT_MAX], reason[ACCOUNT_REASON_BYTES];
    name[pid_format(&rt->nodes, pid, name)] = '\0';

    pthread_mutex_lock(&rt->work.lock);
    const struct slot *slot = table_find(&rt->table, pid);
    if (slot && does_work(slot)) {
        const struct work_owner *o = owner_of(slot);
        snprintf(reason, sizeof reason, "the full mailbox of %.110s has dropped a message",
                 o ? o->path : name);
        add_failure(rt, slot, name, WORK_OTHER, reason);
    }
    pthread_mutex_unlock(&rt->work.lock);
}

void work_drop_addressed(struct rt *rt, const char *supervisor, uint64_t count, const char *reason)
{
    pthread_mutex_lock(&rt->work.lock);
    struct account *a = smap_get(&rt->work.accounts, supervisor, strlen(supervisor));
    /* Each account's name becomes a label in /metrics, and a sender can invent any number of supervisor
     * names. After MAX_UNKNOWN unknown names, the rest therefore share the account "other". */
    if (!a) {
        const char *key = rt->work.addressed++ < MAX_UNKNOWN ? supervisor : "other";
        a = open_account(rt, key, strlen(key));
        if (a && !a->owners)
            a->owners = 1; /* never freed, so that a name counts towards the limit only once */
    }

    if (a && reason)
        account_fail(a, now_ms(rt), count, "", reason);
    else if (a)
        a->harmless += count;
    pthread_mutex_unlock(&rt->work.lock);
}

/* True if the exit merely interrupts the process's work, as a shutdown does. Such an exit does not count as a
 * failure. A kill is also an interruption, with one exception: a child that is killed inside a handler has
 * failed to handle its message. */
static bool is_interrupted(const struct proc *p, bool is_handling)
{
    const struct blob *reason = p->exit;
    if (reason_is(reason->data, reason->len, "killed"))
        return !(is_handling && p->path);

    /* The reasons are compared as strings and not by identity, because a process that exits through a link
     * has only a copy of the original reason. */
    static const char *const interruptions[] = {"shutdown", "superseded",   "fenced",
                                                "idle",     "noconnection", NULL};
    for (const char *const *text = interruptions; *text; text++)
        if (reason_is(reason->data, reason->len, *text))
            return true;

    return p->exit_how == EXIT_FENCED || p->exit_how == EXIT_NODE_LOST || p->exit_how == EXIT_WORKER_LOST ||
           read_field_is(reason->data, reason->len, "code", "shutdown");
}

static void count_exit(struct thread *t, struct proc *p, bool is_busy, bool is_job)
{
    char reason[ACCOUNT_REASON_BYTES];
    if (reason_is(p->exit->data, p->exit->len, "normal")) {
        if (is_busy)
            work_count(p, kind_in_progress(p));
        if (is_job && (p->flags & PROC_STARTED))
            work_count(p, WORK_OTHER);
    } else if (!is_interrupted(p, is_busy)) {
        term_error_text(p->exit->data, p->exit->len, reason, sizeof reason);
        work_fail(t, p, reason);
    }
}

void work_leave(struct thread *t, struct proc *p)
{
    struct rt *rt = t->rt;
    const struct work_owner *o = atomic_load_explicit(&p->slot->owner, memory_order_relaxed);
    bool is_busy = atomic_load_explicit(&p->slot->work_began_ns, memory_order_relaxed) != 0;
    bool is_job = o && o->is_job && p->path;

    /* For a process with an owner, the exit counts if the process was in a handler or is a job. For an
     * unsupervised process, only an error in a handler counts (EXIT_BY_MESSAGE). If such a process calls
     * dozor.exit, the reason is its result and not a failure. */
    bool counts = o ? is_busy || is_job : p->exit_how == EXIT_BY_MESSAGE;
    if (counts && does_work(p->slot))
        count_exit(t, p, is_busy, is_job);

    atomic_store_explicit(&p->slot->work_began_ns, 0, memory_order_relaxed);
    if (!o)
        return;

    pthread_mutex_lock(&rt->work.lock);
    /* If the supervisor is on another node, sweep cannot check whether it is still running. The account is
     * kept for a while, because that supervisor may soon start another child here. */
    if (!nodes_is_self(&rt->nodes, o->account->supervisor.node))
        o->account->kept_until_ms = now_ms(rt) + ACCOUNT_KEPT_MS;
    set_owner(p->slot, NULL);
    pthread_mutex_unlock(&rt->work.lock);
    p->tally = NULL;
}

/* --- the report --- */

/* Adds the process's unfinished work to its account.
 *
 * A handler that is waiting while its mailbox is empty delays no other message, and is treated as a long
 * poll. Its age is then only the time for which it has been running without a pause. The whole time since the
 * handler began counts if messages are queued for the process or its pool, if the work is a workflow's
 * attempt, or if the child's spec sets a limit. */
static void add_unfinished_work(struct rt *rt, struct pid pid, work_turn_ns *turn_ns)
{
    const struct slot *slot = table_find(&rt->table, pid);
    uint64_t began_ns = slot ? atomic_load_explicit(&slot->work_began_ns, memory_order_relaxed) : 0;
    if (!began_ns)
        return;

    const struct work_owner *o = owner_of(slot);
    uint64_t now_ns = env_now_ns(rt->env), age_ns = now_ns > began_ns ? now_ns - began_ns : 0;
    bool counts_waits =
        o && (o->is_attempt || o->limit_ms || atomic_load_explicit(&o->has_backlog, memory_order_relaxed));
    if (!counts_waits && table_messages(slot) == 0) {
        uint64_t held_ns =
            turn_ns(rt, atomic_load_explicit(&slot->thread, memory_order_relaxed), pid, now_ns);
        age_ns = held_ns < age_ns ? held_ns : age_ns;
    }

    /* The flags of work_begin can make `began_ns` up to 3 ns too late, which is added back before rounding
     * down. */
    uint64_t age_ms = (age_ns + (WORK_IS_RUNNING | WORK_IS_NOT_CALL)) / NS_PER_MS;
    struct account *a = age_ms ? account_of(rt, slot, "") : NULL;
    if (a && age_ms > a->found.oldest_ms)
        a->found.oldest_ms = age_ms;

    if (!a || age_ms <= (o && o->limit_ms ? o->limit_ms : WORK_LIMIT_MS))
        return;
    a->found.stalled_count++;
    if (age_ms > a->found.stalled_ms) {
        a->found.stalled_ms = age_ms;
        a->found.stalled = pid;
    }
}

static void build_stalled(struct build *b, const struct rt *rt, const struct account *a)
{
    const struct slot *slot = table_find(&rt->table, a->found.stalled);
    const struct work_owner *o = owner_of(slot);
    if (!slot) {
        build_nil(b);
        return;
    }

    build_map(b, 6);
    build_kint(b, "count", a->found.stalled_count);
    build_kint(b, "age_ms", (int64_t)a->found.stalled_ms);
    build_kint(b, "mailbox", table_messages(slot));
    build_kpid(b, "pid", &rt->nodes, a->found.stalled);
    build_kstring(b, "path", o ? o->path : NULL);
    build_kbool(b, "is_attempt", o && o->is_attempt);
}

static void build_account(struct build *b, const struct rt *rt, const char *key, struct account *a)
{
    bool is_supervised = key[0] != UNSUPERVISED[0];
    build_map(b, 8);
    build_kstring(b, is_supervised ? "path" : "name", is_supervised ? key : key + 1);
    build_kint(b, "finished", (int64_t)account_finished(a));
    build_kint(b, "failed", (int64_t)(a->failed + a->harmless));
    build_kint(b, "former_finished", (int64_t)a->former_finished);
    build_kint(b, "former_failed", (int64_t)a->former_failed);
    build_kint(b, "oldest_ms", (int64_t)a->found.oldest_ms);
    build_key(b, "recent");
    account_build_recent(b, a, now_ms(rt));
    build_key(b, "stalled");
    build_stalled(b, rt, a);

    memset(&a->found, 0, sizeof a->found);
}

void work_report(struct rt *rt, work_turn_ns *turn_ns, struct build *b)
{
    struct pid pid;
    const char *key;
    void *account;
    pthread_mutex_lock(&rt->work.report_lock);
    pthread_mutex_lock(&rt->work.lock);
    sweep(rt);
    pthread_mutex_unlock(&rt->work.lock);

    /* The lock is taken only for busy processes, so that a million idle ones delay no start or exit. */
    for (uint32_t index = 0; table_next(&rt->table, &index, &pid);) {
        if (!atomic_load_explicit(&table_slot(&rt->table, index)->work_began_ns, memory_order_relaxed))
            continue;
        pthread_mutex_lock(&rt->work.lock);
        add_unfinished_work(rt, pid, turn_ns);
        pthread_mutex_unlock(&rt->work.lock);
    }

    pthread_mutex_lock(&rt->work.lock);
    build_array(b, rt->work.accounts.count);
    for (uint32_t it = 0; smap_next(&rt->work.accounts, &it, &key, &account);)
        build_account(b, rt, key, account);
    pthread_mutex_unlock(&rt->work.lock);
    pthread_mutex_unlock(&rt->work.report_lock);
}
