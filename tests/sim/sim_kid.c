#include "sim_kid.h"

#include <string.h>
#include "base/alloc.h"
#include "base/assert.h"
#include "base/err.h"
#include "fault_alloc.h"
#include "proc/process.h"
#include "proc/send.h"
#include "sim_message.h"

enum behavior { STEADY, CRASHY, FLEETING, SLOW, BAD, STUCK, LAZY, STUBBORN };

const char *const sim_kid_behaviors[] = {"steady", "crashy", "fleeting", "slow",
                                         "bad",    "stuck",  "lazy",     "stubborn"};

struct kid {
    struct proc proc; /* must be the first member */
    struct sim_life *life;
    struct sim_kid_record *record;
    enum behavior behavior;
    struct wait wait;
    struct timer timer;
    struct map seen; /* client -> the highest number of its messages */
};

static struct kid *kid_of(struct proc *p)
{
    return (struct kid *)(void *)p;
}

static struct sim_rand *chance(const struct kid *k)
{
    return &k->life->sim->rand;
}

static bool is_calm(const struct kid *k)
{
    return k->life->sim->phase != SIM_STORM;
}

static void begin_exit(struct thread *t, struct kid *k, const char *reason)
{
    fault_alloc_pause();
    struct blob *blob = blob_new_string(reason);
    fault_alloc_resume();
    process_begin_exit(t, &k->proc, blob, 0);
    blob_unref(blob);
}

static void sleep_for(struct thread *t, struct kid *k, uint64_t ns)
{
    k->wait = (struct wait){.kind = WAIT_TIME};
    process_wait(t, &k->proc, &k->wait, ns);
}

/* --- spontaneous crashes --- */

static void due(struct thread *t, struct timer *timer)
{
    struct kid *k = container_of(timer, struct kid, timer);
    if (is_calm(k) || (k->proc.flags & PROC_EXITING))
        return;
    if (k->behavior == CRASHY)
        sim_intensity_crashed(&k->life->sim->intensity, k->record);
    begin_exit(t, k, k->behavior == FLEETING ? "normal" : "crash");
    process_ready(t, &k->proc);
}

static void set_fate(struct thread *t, struct kid *k)
{
    if (k->behavior != CRASHY && k->behavior != FLEETING)
        return;
    int err = timer_start(
        t, &k->timer, sim_clock_local(&k->life->own.clock) + sim_rand_between(chance(k), 1, 4000) * SIM_MS);
    ASSERT(!err);
}

/* --- turns --- */

static void begin(struct thread *t, struct kid *k)
{
    bool calm = is_calm(k);
    set_fate(t, k);
    if (k->behavior == SLOW)
        sleep_for(t, k, sim_rand_between(chance(k), 1, calm ? 20 : 400) * SIM_MS);
    else if (k->behavior == BAD && !calm && sim_rand_percent(chance(k), 30))
        begin_exit(t, k, "bad init");
    else if (k->behavior == STUCK && !calm && sim_rand_percent(chance(k), 15))
        sleep_for(t, k, TIME_FOREVER);
}

static void check_order(struct kid *k, const struct sim_message *m)
{
    uint64_t last = (uint64_t)(uintptr_t)map_get(&k->seen, m->client);
    if (m->number <= last)
        sim_fail(k->life->sim, "message %llu of client %llu came to %s after %llu",
                 (unsigned long long)m->number, (unsigned long long)m->client, k->record->path->text,
                 (unsigned long long)last);
    int err = map_put(&k->seen, m->client, (void *)(uintptr_t)m->number);
    ASSERT(!err);
}

static void take(struct thread *t, struct kid *k, struct msg *m)
{
    struct sim_message value;
    if (m->kind == MSG_STOP) {
        struct blob *reason = m->blob ? blob_ref(m->blob) : blob_new(m->data, m->len);
        calls_add(&k->proc.calls, m);
        process_begin_exit(t, &k->proc, reason, 0);
        blob_unref(reason);
        return;
    }
    if (m->kind != MSG_CALL && m->kind != MSG_CAST) {
        msg_free(m);
        return;
    }
    sim_message_read(m->data, m->len, &value);
    check_order(k, &value);
    if (!is_calm(k) && sim_rand_percent(chance(k), 1)) {
        if (m->kind == MSG_CALL)
            calls_add(&k->proc.calls, m);
        else
            msg_free(m);
        sim_intensity_crashed(&k->life->sim->intensity, k->record);
        begin_exit(t, k, "crash at a message");
        return;
    }
    if (m->kind == MSG_CALL)
        sim_message_answer(t, m, &value);
    msg_free(m);
    if (!is_calm(k) && sim_rand_percent(chance(k), 2))
        sleep_for(t, k, sim_rand_between(chance(k), 1, 300) * SIM_MS);
}

static void terminate(struct thread *t, struct kid *k)
{
    bool calm = is_calm(k);
    if (k->behavior == LAZY)
        sleep_for(t, k, sim_rand_between(chance(k), 1, calm ? 20 : 500) * SIM_MS);
    else if (k->behavior == STUBBORN && !calm)
        sleep_for(t, k, TIME_FOREVER);
}

static bool was_stopped(const struct proc *p, bool by_supervisor)
{
    for (const struct msg *m = calls_next(&p->calls, NULL); m; m = calls_next(&p->calls, m))
        if (m->kind == MSG_STOP &&
            (!by_supervisor || (m->from.slot == p->parent.slot && m->from.gen == p->parent.gen)))
            return true;
    return false;
}

static bool ends_with(const struct kid *k, enum reason why)
{
    const struct blob *reason = k->proc.exit, *wanted = k->life->rt.reasons[why];
    return reason && reason->len == wanted->len && memcmp(reason->data, wanted->data, reason->len) == 0;
}

static void note_failed_start(const struct kid *k)
{
    char text[120];
    const struct blob *reason = k->proc.exit;
    term_reason_text(reason->data, reason->len, text, sizeof text);
    sim_note(k->life->sim, "h%d %s %s does not start: %s", k->life->index, k->record->behavior,
             k->record->path->text, text);
}

/* Runs terminate, unless it must be skipped. The process exits when terminate has finished. */
static void end(struct thread *t, struct kid *k)
{
    struct proc *p = &k->proc;
    bool runs = (p->flags & PROC_STARTED) && !(p->flags & PROC_NO_TERMINATE);
    if (runs && !(p->flags & PROC_TERMINATING)) {
        if (p->wait)
            process_unwait(t, p);
        p->flags |= PROC_TERMINATING;
        terminate(t, k);
    } else if (runs && p->wait && p->wait->woken) {
        process_unwait(t, p);
    }
    if (runs && p->wait && !(p->flags & PROC_NO_TERMINATE)) {
        process_end_turn(t, p);
        return;
    }
    if (!(p->flags & PROC_STARTED) && sim_trace_records_notes(&k->life->sim->trace))
        note_failed_start(k);
    /* The loss of the supervisor's node also arrives as a stop. */
    k->record->stopped = was_stopped(p, true) && ends_with(k, REASON_SHUTDOWN);
    /* If the process was stopped or killed while terminate ran, its supervisor does not count the exit as a crash. */
    if (was_stopped(p, false) ||
        (p->flags & (PROC_TERMINATING | PROC_NO_TERMINATE)) == (PROC_TERMINATING | PROC_NO_TERMINATE))
        k->record->crashed_ns = 0;
    process_finish(t, p);
}

static void live(struct thread *t, struct kid *k)
{
    struct proc *p = &k->proc;
    struct msg *m;
    bool begun = p->flags & PROC_STARTED;
    if (!(p->flags & PROC_EXITING) && p->wait && p->wait->woken)
        process_unwait(t, p);
    else if (!(p->flags & PROC_EXITING) && !begun && !p->wait)
        begin(t, k);
    if (!(p->flags & PROC_EXITING) && !begun && !p->wait) {
        k->record->started = true;
        k->record->path->starts++;
        process_started(t, p);
    }
    for (int i = 0; i < 8 && !(p->flags & PROC_EXITING) && !p->wait && (m = process_take(p)); i++)
        take(t, k, m);
}

/* Allocation failures are injected only into the core, never into the behaviour's own code. */
static void run(struct thread *t, struct proc *p)
{
    struct kid *k = kid_of(p);
    fault_alloc_pause();
    live(t, k);
    fault_alloc_resume();
    if (p->flags & PROC_EXITING)
        end(t, k);
    else
        process_end_turn(t, p);
}

static void dispose(struct thread *t, struct proc *p)
{
    struct kid *k = kid_of(p);
    timer_stop(t, &k->timer);
    map_fini(&k->seen);
    if (k->record->life)
        sim_check_gone(&k->life->sim->check, k->record);
    mem_free(k);
}

static void describe(struct thread *t, struct proc *p, const char **behavior, size_t *memory)
{
    (void)t;
    *behavior = sim_kid_behaviors[kid_of(p)->behavior];
    *memory += sizeof(struct kid);
}

static const struct proc_kind kid_kind = {
    .name = "kid", .run = run, .dispose = dispose, .describe = describe};

static int find_behavior(const struct str *name)
{
    for (unsigned i = 0; i < SIM_KID_BEHAVIORS; i++)
        if (strlen(sim_kid_behaviors[i]) == name->len &&
            memcmp(sim_kid_behaviors[i], name->s, name->len) == 0)
            return (int)i;
    return -1;
}

void sim_kid_spawn(struct sim_life *l, struct thread *t, struct slot *slot, struct msg *msg,
                   const struct spawn *s)
{
    int behavior = find_behavior(&s->name);
    struct pid from = msg->from, pid = msg->to, owner;
    if (behavior < 0) {
        process_refuse_with(t, slot, msg, ERR_NOBEHAVIOR, NULL);
        return;
    }
    struct kid *k = zalloc_must(1, sizeof *k);
    k->life = l;
    k->behavior = (enum behavior)behavior;
    timer_init(&k->timer, due);
    map_init(&k->seen);
    fault_alloc_pause();
    k->record = sim_check_born(&l->sim->check, l, pid, s);
    fault_alloc_resume();
    struct spawn copy = *s;
    process_init(t, &k->proc, &kid_kind, slot, pid, msg); /* the process keeps msg, so `copy` stays valid */
    int err = spawn_apply(t, &k->proc, &copy, from, &owner);
    if (err)
        begin_exit(t, k, err_name(err));
}
