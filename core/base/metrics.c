#include "base/metrics.h"

#include <string.h>
#include "base/alloc.h"
#include "base/assert.h"

#define COPIES     4u
#define LINE_CELLS 8u /* number of cells in a cache line */

/* The lists only grow, at their heads. A release store publishes a complete entry to the acquire loads of the
 * readers. Cells are accessed with relaxed ordering, because no other data depends on them. */

void metrics_init(struct metrics *all)
{
    pthread_mutex_init(&all->lock, NULL);
    atomic_init(&all->first, NULL);
    all->count = 0;
}

static void delete_metric(struct metric *m)
{
    for (size_t i = 0; i < METRIC_BUCKETS; i++) {
        for (struct series *next, *s = atomic_load_explicit(&m->series[i], memory_order_acquire); s;
             s = next) {
            next = s->next;
            mem_free(atomic_load_explicit(&s->recent, memory_order_acquire));
            mem_free(s->cells);
            mem_free(s);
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
    struct metric *m = has_room ? mem_zalloc(1, sizeof *m + name_size + about_size) : NULL;
    if (!m)
        return NULL;

    char *strings = (char *)(m + 1);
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

static struct series *find_series(_Atomic(struct series *) *list, const char *key, size_t len)
{
    struct series *s = atomic_load_explicit(list, memory_order_acquire);
    while (s && (s->key_len != len || memcmp(s->key, key, len) != 0))
        s = s->next;
    return s;
}

static struct series *add_series(struct metric *m, _Atomic(struct series *) *list, const char *key,
                                 size_t len)
{
    uint32_t stride = (m->spec.cells + LINE_CELLS - 1) / LINE_CELLS * LINE_CELLS;
    struct series *s = m->series_count < m->spec.max_series ? mem_alloc(sizeof *s + len) : NULL;
    _Atomic double *cells = s ? mem_zalloc(COPIES * stride, sizeof *cells) : NULL;
    if (!cells) {
        mem_free(s);
        return NULL;
    }

    s->cells = cells;
    atomic_init(&s->recent, NULL);
    s->stride = stride;
    s->key_len = (uint32_t)len;
    memcpy(s->key, key, len);

    s->next = atomic_load_explicit(list, memory_order_relaxed);
    atomic_store_explicit(list, s, memory_order_release);
    m->series_count++;
    return s;
}

/* Hashes eight bytes at a time, because this function runs for every request. */
static uint32_t hash_key(const char *key, size_t len)
{
    uint64_t hash = len;
    for (size_t at = 0; at < len; at += sizeof hash) {
        uint64_t word = 0;
        if (len - at >= sizeof word)
            memcpy(&word, key + at, sizeof word);
        else
            memcpy(&word, key + at, len - at);
        hash = (hash ^ word) * 0x9e3779b97f4a7c15u;
    }
    return (uint32_t)(hash >> 56);
}

struct series *metrics_series(struct metric *m, const char *key, size_t len)
{
    _Atomic(struct series *) *list = &m->series[hash_key(key, len) % METRIC_BUCKETS];
    struct series *s = find_series(list, key, len);
    if (s)
        return s;

    /* The search is repeated under the lock, because another thread may have added the series. */
    pthread_mutex_lock(&m->all->lock);
    s = find_series(list, key, len);
    s = s ? s : add_series(m, list, key, len);
    pthread_mutex_unlock(&m->all->lock);

    if (!s)
        atomic_fetch_add_explicit(&m->dropped, 1, memory_order_relaxed);
    return s;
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

void metrics_set(struct series *s, uint32_t cell, double value)
{
    ASSERT(cell < s->stride);
    atomic_store_explicit(&s->cells[cell], value, memory_order_relaxed);
}

double metrics_get(const struct series *s, uint32_t cell)
{
    double sum = 0;
    ASSERT(cell < s->stride);
    for (uint32_t i = 0; i < COPIES; i++)
        sum += atomic_load_explicit(&s->cells[i * s->stride + cell], memory_order_relaxed);
    return sum;
}
