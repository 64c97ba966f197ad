/* faults.h - runs a cluster scenario repeatedly, and makes a different allocation fail each time.
 * Owns:    nothing.
 * Threads: one.
 * Needs fault_alloc.c in place of base/alloc.c. */
#ifndef TESTS_CLUSTER_FAULTS_H
#define TESTS_CLUSTER_FAULTS_H

#include "fault_alloc.h"
#include "world.h"

/* After this time, disconnected nodes have reconnected, and all starts and waits have finished. */
#define FAULTS_CALM_MS 8000u

struct faults {
    int hosts;
    /* Runs without allocation failures; NULL: the hosts are only connected. */
    void (*prepare)(struct world *w);
    void (*play)(struct world *w);  /* the scenario during which an allocation fails */
    uint64_t play_ms;               /* time after `play` during which the allocation may still fail */
    void (*check)(struct world *w); /* runs without allocation failures, after the cluster has settled */
};

/* Checks that every node sees every other node as up. */
static inline void faults_all_meet(struct world *w)
{
    for (int i = 0; i < w->count; i++) {
        struct candidate seen[WORLD_HOSTS];
        size_t count = view_candidates(&w->hosts[i].cluster->view, seen, WORLD_HOSTS);
        assert_int_equal(count, w->count);
        for (size_t k = 0; k < count; k++)
            assert_true(seen[k].connected && !seen[k].down);
    }
}

static inline bool faults_try(const struct faults *f, size_t n)
{
    static struct world w;
    size_t blocks = fault_alloc_live();
    world_init(&w, f->hosts);
    world_mesh(&w);
    if (f->prepare)
        f->prepare(&w);
    world_forget(&w);
    fault_alloc_fail_at(n);
    f->play(&w);
    world_run(&w, f->play_ms);
    bool failed = fault_alloc_failed();
    fault_alloc_fail_at(0);
    world_run(&w, FAULTS_CALM_MS);
    faults_all_meet(&w);
    f->check(&w);
    world_fini(&w);
    assert_int_equal(fault_alloc_live(), blocks);
    return failed;
}

static inline void faults_each(const struct faults *f)
{
    size_t n = 1;
    while (faults_try(f, n))
        assert_true(++n < 1000);
    assert_true(n > 2);
}

/* --- the hosts' journals --- */

/* Returns the number of entries in host i's journal that begin with `what`. */
static inline int faults_count(struct world *w, int i, const char *what)
{
    int count = 0;
    for (const char *at = w->hosts[i].runtime.journal; *at; at = strchr(at, ';') + 1)
        count += strncmp(at, what, strlen(what)) == 0;
    return count;
}

/* True if hosts 0 and 1 lost contact, which ended everything that depended on their link. */
static inline bool faults_parted(struct world *w)
{
    return faults_count(w, 0, "down b") || faults_count(w, 1, "down a");
}

static inline bool faults_is_answer(const char *at, char name)
{
    return at[0] == name && at[1] == ' ' &&
           (!strncmp(at + 2, "reply ", 6) || !strncmp(at + 2, "failed ", 7) ||
            !strncmp(at + 2, "timeout", 7));
}

/* Returns the result that the named process on host i received: "reply ...", "failed ..." or "timeout". There
 * must be exactly one result. */
static inline const char *faults_answer(struct world *w, int i, char name)
{
    static char text[256];
    int answers = 0;
    for (const char *at = w->hosts[i].runtime.journal; *at; at = strchr(at, ';') + 1) {
        if (!faults_is_answer(at, name))
            continue;
        snprintf(text, sizeof text, "%.*s", (int)(strchr(at, ';') - at - 2), at + 2);
        answers++;
    }
    assert_int_equal(answers, 1);
    return text;
}

/* Returns true if the request succeeded. Otherwise the process must have received an error. */
static inline bool faults_done(struct world *w, int i, char name)
{
    const char *answer = faults_answer(w, i, name);
    if (strncmp(answer, "reply ", 6) == 0)
        return true;
    if (strcmp(answer, "failed noconnection") != 0)
        assert_string_equal(answer, "failed out_of_memory");
    return false;
}

/* --- a process on host 0 sends a request to a process on host 1 --- */

static inline struct thread *faults_thread(struct world *w, int i)
{
    return &w->hosts[i].runtime.threads[1];
}

/* Returns host 0's pid for a process on host 1, without allocating memory. */
static inline struct pid faults_far(struct world *w, const struct actor *b)
{
    return world_pid(w, 1, b->proc.pid, 0);
}

/* Records that the request could not be sent. */
static inline void faults_refused(struct world *w, const struct actor *a, int err)
{
    stepped_note(&w->hosts[0].runtime, "%c failed %s", a->name, err_name(err));
}

static inline void faults_wait(struct world *w, struct actor *a, struct pid target, uint64_t ref,
                               uint64_t patience_ms)
{
    stepped_enter(a);
    a->wait = (struct wait){.kind = WAIT_REPLY, .ref = ref, .target = target};
    process_wait(faults_thread(w, 0), &a->proc, &a->wait, patience_ms * STEPPED_MS);
    process_end_turn(faults_thread(w, 0), &a->proc);
}

static inline void faults_ask(struct world *w, struct actor *a, struct pid to, enum msg_kind kind,
                              const uint8_t *data, size_t len)
{
    struct thread *t = faults_thread(w, 0);
    uint64_t ref = rt_next_ref(t->rt);
    struct msg *m = msg_new_copy(kind, data, len);
    if (!m) {
        faults_refused(w, a, ERR_NOMEM);
        return;
    }
    m->from = a->proc.pid;
    m->to = to;
    m->ref = ref;
    faults_wait(w, a, to, ref, 5000);
    int err = proc_send(t, &m);
    if (err) /* the caller still owns the message */
        process_bounce_with(t, m, err);
}

static inline int faults_send_spawn(struct world *w, const struct actor *a, const struct spawn *s,
                                    struct pid *cancel, uint64_t ref)
{
    struct host *h = &w->hosts[0];
    const char *id = w->hosts[1].id;
    struct msg *m = spawn_pack(&h->runtime.rt.nodes, s);
    if (!m)
        return ERR_NOMEM;
    m->from = a->proc.pid;
    m->ref = ref;
    int err = cluster_spawn_remote(h->cluster, faults_thread(w, 0), id, strlen(id), &m, cancel);
    msg_free(m);
    return err;
}

static inline void faults_spawn(struct world *w, struct actor *a, const struct spawn *s, uint64_t patience_ms)
{
    struct pid cancel;
    uint64_t ref = rt_next_ref(&w->hosts[0].runtime.rt);
    int err = faults_send_spawn(w, a, s, &cancel, ref);
    if (err)
        faults_refused(w, a, err);
    else
        faults_wait(w, a, cancel, ref, patience_ms);
}

#endif
