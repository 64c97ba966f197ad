#include "base/metrics.h"

#include <sched.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include "base/alloc.h"
#include "base/assert.h"
#include "base/log.h"

#define COPIES     4u
#define LINE_CELLS 8u /* number of cells in a cache line */
#define YIELDS_MAX 100u

/* A new metric or series is added at the head of its list with a release store, which pairs with the acquire
 * loads of the readers. The cells and the fields of `struct usage` are accessed with relaxed ordering,
 * because no other data depends on them. */

/* Records who last updated one copy of a series' cells, and when. Each series has COPIES copies of its cells,
 * so that threads rarely share a copy. This struct is stored at the end of the copy that it describes, in the
 * same cache line, so an update touches no additional cache line. */
struct usage {
    _Atomic uint64_t writer; /* the writer of the last update, or 0 */
    _Atomic uint64_t at;     /* the value of metric.created at that update */
};

#define USAGE_CELLS ((uint32_t)(sizeof(struct usage) / sizeof(double)))

void metrics_init(struct metrics *all)
{
    *all = (struct metrics){};
    pthread_mutex_init(&all->lock, NULL);
}

static void delete_series(struct series *s)
{
    mem_free(atomic_load_explicit(&s->recent, memory_order_acquire));
    mem_free(s->cells);
    mem_free(s);
}

static struct series *first_of(_Atomic(struct series *) *list)
{
    return atomic_load_explicit(list, memory_order_acquire);
}

static void delete_metric(struct metric *m)
{
    for (size_t i = 0; i < m->list_count; i++) {
        for (struct series *next, *s = first_of(&m->lists[i]); s; s = next) {
            next = s->next;
            delete_series(s);
        }
    }
    mem_free(m);
}

void metrics_fini(struct metrics *all)
{
    for (struct metric *next, *m = atomic_load_explicit(&all->first, memory_order_acquire); m; m = next) {
        next = m->next;
        delete_metric(m);
    }
    pthread_mutex_destroy(&all->lock);
}

static struct metric *add_metric(struct metrics *all, const struct metric_spec *spec)
{
    size_t name_size = strlen(spec->name) + 1, about_size = strlen(spec->about) + 1;
    bool has_room = all->count < METRICS_MAX || strncmp(spec->name, "dozor_", 6) == 0; /* ours are few */
    uint32_t list_count = spec->max_series / 2 + 1;
    size_t lists_size = list_count * sizeof(struct series *);
    struct metric *m = has_room ? mem_zalloc(1, sizeof *m + lists_size + name_size + about_size) : NULL;
    if (!m)
        return NULL;

    char *strings = (char *)(m + 1) + lists_size;
    m->list_count = list_count;
    m->all = all;
    m->spec = *spec;
    m->spec.name = memcpy(strings, spec->name, name_size);
    m->spec.about = memcpy(strings + name_size, spec->about, about_size);

    m->next = atomic_load_explicit(&all->first, memory_order_relaxed);
    atomic_store_explicit(&all->first, m, memory_order_release);
    all->count++;
    return m;
}

const char *const *metrics_suffixes(const char *type)
{
    static const char *const counter[] = {"_total", NULL};
    static const char *const histogram[] = {"_bucket", "_count", "_sum", NULL};
    if (strcmp(type, "counter") == 0)
        return counter;
    return strcmp(type, "histogram") == 0 ? histogram : NULL;
}

/* True if `name` is the name of the metric or of one of its samples. */
static bool uses_name(const struct metric_spec *spec, const char *name)
{
    size_t len = strlen(spec->name);
    if (strncmp(name, spec->name, len) != 0)
        return false;

    for (const char *const *suffix = spec->suffixes; suffix && *suffix; suffix++)
        if (strcmp(name + len, *suffix) == 0)
            return true;
    return name[len] == '\0';
}

static struct metric *find_metric(struct metrics *all, const struct metric_spec *spec)
{
    struct metric *clash = NULL;
    for (struct metric *m = atomic_load_explicit(&all->first, memory_order_relaxed); m; m = m->next) {
        if (strcmp(m->spec.name, spec->name) == 0)
            return m;
        if (uses_name(&m->spec, spec->name) || uses_name(spec, m->spec.name))
            clash = m;
    }
    return clash;
}

struct metric *metrics_define(struct metrics *all, const struct metric_spec *spec)
{
    ASSERT(spec->cells > 0);
    pthread_mutex_lock(&all->lock);
    struct metric *m = find_metric(all, spec);
    m = m ? m : add_metric(all, spec);
    pthread_mutex_unlock(&all->lock);
    return m;
}

/* --- finding a series --- */

/* Returns the list in the hash table `m->lists` to which `key` belongs. The key is hashed eight bytes at a
 * time, because this function runs for every HTTP request and every update of a metric. */
static _Atomic(struct series *) *list_of(struct metric *m, const char *key, size_t len)
{
    uint64_t hash = len;
    for (size_t at = 0; at < len; at += sizeof hash) {
        uint64_t word = 0;
        if (len - at >= sizeof word)
            memcpy(&word, key + at, sizeof word);
        else
            for (size_t i = at; i < len; i++)
                word = word << 8 | (uint8_t)key[i];
        hash = (hash ^ hash >> 32 ^ word) * 0x9e3779b97f4a7c15u;
    }
    return &m->lists[(hash >> 32) * m->list_count >> 32];
}

static inline struct series *find_series(struct metric *m, const char *key, size_t len)
{
    struct series *s = first_of(list_of(m, key, len));
    while (s && (s->key_len != len || memcmp(s->key, key, len) != 0))
        s = s->next;
    return s;
}

/* --- gates --- */

/* Locks the gate of `thread`. Another thread holds a gate for only a few nanoseconds, unless that thread is
 * removing series or has been preempted. After YIELDS_MAX tries, the loop sleeps instead of yielding, because
 * the caller may be a real-time thread of the embedding program. On a real-time thread, sched_yield would not
 * let an ordinary thread run and release the gate. */
static void hold_gate(struct metrics *all, uint32_t thread)
{
    atomic_bool *is_held = &all->gates[thread % METRIC_GATES].is_held;

    /* acquire: pairs with release_gate. */
    for (uint32_t tries = 0; atomic_exchange_explicit(is_held, true, memory_order_acquire); tries++) {
        if (tries < YIELDS_MAX)
            sched_yield();
        else
            nanosleep(&(struct timespec){.tv_nsec = 20000}, nullptr);
    }
}

static void release_gate(struct metrics *all, uint32_t thread)
{
    atomic_store_explicit(&all->gates[thread % METRIC_GATES].is_held, false, memory_order_release);
}

static void for_all_gates(struct metrics *all, void (*act)(struct metrics *all, uint32_t thread))
{
    for (uint32_t i = 0; i < METRIC_GATES; i++)
        act(all, i);
}

/* --- ending a series --- */

static struct usage *usage_of(const struct series *s, uint32_t thread)
{
    return (struct usage *)(uintptr_t)&s->cells[(thread % COPIES + 1) * s->stride - USAGE_CELLS];
}

static bool has_ended(const struct metric *m, uint64_t writer)
{
    const struct metric_writers *w = &m->all->writers;
    return writer != WRITER_OTHER && w->has_ended && w->has_ended(w->ctx, writer & ~WRITER_ENDS_VALUE);
}

/* True if the series is a gauge whose writer has the flag WRITER_ENDS_VALUE and has exited. Only the first
 * copy of the cells is checked, because a gauge uses no other copy. */
static bool has_value_ended(const struct metric *m, const struct series *s)
{
    uint64_t writer = atomic_load_explicit(&usage_of(s, 0)->writer, memory_order_relaxed);
    return (writer & WRITER_ENDS_VALUE) && has_ended(m, writer);
}

/* A series that may be removed to make room for a new one. The candidates with the lowest rank are removed
 * first. */
struct candidate {
    struct series *series;
    uint64_t rank; /* the time of the last update, or 0 for a value that has ended */
};

/* Returns true, and fills *out, if the series is abandoned. A series is abandoned if it has been updated at
 * least once, and every copy of its cells is either unused or was last updated by a writer that has
 * exited. */
static bool is_abandoned(const struct metric *m, struct series *s, struct candidate *out)
{
    uint64_t last_at = 0;
    for (uint32_t i = 0; i < COPIES; i++) {
        uint64_t writer = atomic_load_explicit(&usage_of(s, i)->writer, memory_order_relaxed);
        uint64_t at = atomic_load_explicit(&usage_of(s, i)->at, memory_order_relaxed);
        if (writer && !has_ended(m, writer))
            return false;
        last_at = at > last_at ? at : last_at;
    }

    *out = (struct candidate){s, has_value_ended(m, s) ? 0 : last_at};
    return last_at > 0;
}

static int by_rank(const void *a, const void *b)
{
    const struct candidate *x = a, *y = b;
    return (x->rank > y->rank) - (x->rank < y->rank);
}

/* Removes and frees the series. The caller must hold m->all->lock and all gates. */
static void end_series(struct metric *m, struct series *s)
{
    _Atomic(struct series *) *list = list_of(m, s->key, s->key_len);
    struct series *first = first_of(list), **link = &first;
    while (*link != s)
        link = &(*link)->next;
    *link = s->next;
    atomic_store_explicit(list, first, memory_order_release);

    delete_series(s);
    m->series_count--;
}

/* Removes abandoned series. Up to an eighth of `max_series` are removed at once, so that the next few series
 * can be added without another search. */
static void make_room(struct metric *m)
{
    /* The search is skipped if the last search left no abandoned series behind, and no writer has exited
     * since then. Without this check, a metric that clients have flooded with label values would be searched
     * at every update. acquire: pairs with the increment in process_finish. */
    const _Atomic uint64_t *exits = m->all->writers.exits;
    uint64_t now = exits ? atomic_load_explicit(exits, memory_order_acquire) + 1 : 0;
    struct candidate *found = m->searched_at != now ? mem_alloc(m->series_count * sizeof *found) : NULL;
    if (!found)
        return;

    uint32_t count = 0;
    for (size_t i = 0; i < m->list_count; i++)
        for (struct series *s = first_of(&m->lists[i]); s; s = s->next)
            count += is_abandoned(m, s, &found[count]);
    qsort(found, count, sizeof *found, by_rank);

    /* Updates have continued during the search, so a restarted child may have written to a candidate
     * meanwhile. Each candidate is therefore checked again while all gates are held. */
    uint32_t most = m->spec.max_series / 8 + 1;
    for_all_gates(m->all, hold_gate);
    for (uint32_t i = 0; i < count && i < most; i++)
        if (is_abandoned(m, found[i].series, &found[i]))
            end_series(m, found[i].series);
    for_all_gates(m->all, release_gate);

    m->searched_at = count <= most ? now : 0;
    mem_free(found);
}

void metrics_remove(struct metric *m, const char *key, size_t len)
{
    pthread_mutex_lock(&m->all->lock);
    struct series *s = find_series(m, key, len);
    if (s) {
        for_all_gates(m->all, hold_gate);
        end_series(m, s);
        for_all_gates(m->all, release_gate);
    }
    pthread_mutex_unlock(&m->all->lock);
}

/* --- adding a series --- */

/* The caller must hold m->all->lock. */
static struct series *add_series(struct metric *m, const char *key, size_t len)
{
    uint32_t stride = (m->spec.cells + USAGE_CELLS + LINE_CELLS - 1) / LINE_CELLS * LINE_CELLS;
    struct series *s = m->series_count < m->spec.max_series ? mem_alloc(sizeof *s + len) : NULL;
    _Atomic double *cells = s ? mem_zalloc(COPIES * stride, sizeof *cells) : NULL;
    if (!cells) {
        mem_free(s);
        atomic_fetch_add_explicit(&m->dropped, 1, memory_order_relaxed);
        return NULL;
    }

    s->cells = cells;
    atomic_init(&s->recent, NULL);
    s->stride = stride;
    s->key_len = (uint32_t)len;
    memcpy(s->key, key, len);

    _Atomic(struct series *) *list = list_of(m, key, len);
    s->next = first_of(list);
    atomic_store_explicit(list, s, memory_order_release);
    atomic_fetch_add_explicit(&m->created, 1, memory_order_relaxed);
    m->series_count++;
    return s;
}

struct series *metrics_series(struct metric *m, const char *key, size_t len)
{
    struct series *s = find_series(m, key, len);
    if (s)
        return s;

    pthread_mutex_lock(&m->all->lock);
    s = find_series(m, key, len); /* another thread may have added the series meanwhile */
    s = s ? s : add_series(m, key, len);
    pthread_mutex_unlock(&m->all->lock);
    return s;
}

/* --- updating and reading --- */

static inline void apply(const struct metric *m, struct series *s, const struct metric_update *u)
{
    uint32_t copy = u->change == METRIC_ADD || u->change == METRIC_SET ? 0 : u->thread;
    struct usage *usage = usage_of(s, copy);
    uint64_t last_writer = atomic_load_explicit(&usage->writer, memory_order_relaxed);
    bool adds_to_own_value = u->change == METRIC_ADD && last_writer == (u->writer | WRITER_ENDS_VALUE);

    /* If a gauge's value is invalid because its writer has exited, the next METRIC_ADD starts from 0. */
    if (u->change == METRIC_SET || (u->change == METRIC_ADD && !adds_to_own_value && has_value_ended(m, s)))
        atomic_store_explicit(&s->cells[0], u->number, memory_order_relaxed);
    else
        metrics_add(s, copy, 0, u->number);
    if (u->change >= METRIC_OBSERVE)
        metrics_add(s, copy, 1 + u->change - METRIC_OBSERVE, 1);

    /* If a child sets a gauge and then adds to it, the stored writer keeps the flag WRITER_ENDS_VALUE. The
     * value therefore still becomes invalid when the child exits. */
    if (!adds_to_own_value)
        atomic_store_explicit(&usage->writer, u->writer, memory_order_relaxed);
    atomic_store_explicit(&usage->at, atomic_load_explicit(&m->created, memory_order_relaxed),
                          memory_order_relaxed);
}

static __attribute__((noinline)) void update_new_series(struct metric *m, const char *key, size_t len,
                                                        const struct metric_update *update,
                                                        const struct log *log)
{
    pthread_mutex_lock(&m->all->lock);
    struct series *s = find_series(m, key, len); /* another thread may have added the series meanwhile */
    if (!s && m->series_count == m->spec.max_series)
        make_room(m);

    s = s ? s : add_series(m, key, len);
    if (s)
        apply(m, s, update);
    bool is_first_drop = !s && atomic_load_explicit(&m->dropped, memory_order_relaxed) == 1;
    pthread_mutex_unlock(&m->all->lock);

    if (is_first_drop)
        log_warn(log, "a metric has reached max_series; values for new label combinations will be dropped",
                 "metric", m->spec.name, NULL);
}

void metrics_update(struct metric *m, const char *key, size_t len, const struct metric_update *update,
                    const struct log *log)
{
    hold_gate(m->all, update->thread);
    struct series *s = find_series(m, key, len);
    if (s)
        apply(m, s, update);
    release_gate(m->all, update->thread);

    if (!s)
        update_new_series(m, key, len, update, log);
}

void metrics_each_series(struct metric *m,
                         void (*visit)(void *ctx, const struct metric *m, const struct series *s), void *ctx)
{
    pthread_mutex_lock(&m->all->lock);
    for (size_t i = 0; i < m->list_count; i++)
        for (const struct series *s = first_of(&m->lists[i]); s; s = s->next)
            if (!has_value_ended(m, s))
                visit(ctx, m, s);
    pthread_mutex_unlock(&m->all->lock);
}

void metrics_add(struct series *s, uint32_t thread, uint32_t cell, double amount)
{
    ASSERT(cell < s->stride);
    _Atomic double *at = &s->cells[thread % COPIES * s->stride + cell];
    double old = atomic_load_explicit(at, memory_order_relaxed);
    while (!atomic_compare_exchange_weak_explicit(at, &old, old + amount, memory_order_relaxed,
                                                  memory_order_relaxed))
        continue;
}

double metrics_get(const struct series *s, uint32_t cell)
{
    double sum = 0;
    ASSERT(cell < s->stride);
    for (uint32_t i = 0; i < COPIES; i++)
        sum += atomic_load_explicit(&s->cells[i * s->stride + cell], memory_order_relaxed);
    return sum;
}
