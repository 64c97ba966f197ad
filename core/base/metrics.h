/* metrics.h - metrics shared by all threads of a host. A metric has one series for each set of label values.
 * Owns:    all metrics and series, until metrics_fini. Metrics and series are never removed, so pointers to
 *          them stay valid.
 * Threads: any. Finding and updating a series takes no lock.
 * Fails:   returns NULL when a limit is reached or memory runs out.
 * A series is an array of numbers, called cells. lua/dozor/runtime/metrics.lua defines what the cells
 * mean. */
#ifndef BASE_METRICS_H
#define BASE_METRICS_H

#include <pthread.h>
#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>

#define METRICS_MAX    1000u
#define METRIC_BUCKETS 64u /* buckets in a metric's hash table of series */

struct series {
    struct series *next;
    _Atomic double *cells; /* several copies of the cells, so that workers rarely share a cache line */
    _Atomic(struct recent *) recent; /* see timings.h; usually NULL */
    uint32_t stride;                 /* distance from one copy of the cells to the next */
    uint32_t key_len;
    char key[]; /* the label values, separated by zero bytes */
};

struct metric_spec {
    const char *name;
    const char *about; /* the metric's type, labels and other metadata, as JSON */
    uint32_t cells;
    uint32_t max_series;
    /* The endings of the name in the metric's samples, such as "_sum": a static list that ends with
     * NULL. May be NULL. */
    const char *const *suffixes;
};

struct metric {
    struct metric *next;
    struct metrics *all;
    struct metric_spec spec;  /* owns the strings */
    uint32_t series_count;    /* protected by all->lock */
    _Atomic uint64_t dropped; /* number of times a new series was refused */
    _Atomic(struct series *) series[METRIC_BUCKETS];
};

struct metrics {
    pthread_mutex_t lock; /* held while adding a metric or a series, and by timings.c */
    _Atomic(struct metric *) first;
    uint32_t count; /* protected by `lock` */
};

void metrics_init(struct metrics *all);
void metrics_fini(struct metrics *all);
/* Returns the `suffixes` of a "counter", a "gauge" or a "histogram". */
const char *const *metrics_suffixes(const char *type);
/* Returns the metric named in `spec`, creating it if necessary. The first definition takes precedence:
 * compare the result's `spec` to detect a conflict. The result has a different name if one of the two metrics
 * is named like a sample of the other. */
struct metric *metrics_define(struct metrics *all, const struct metric_spec *spec);
/* Returns the series with this key, creating it if necessary. */
struct series *metrics_series(struct metric *m, const char *key, size_t len);
/* Adds `amount` to a cell. `thread` can be any number that identifies the calling thread. */
void metrics_add(struct series *s, uint32_t thread, uint32_t cell, double amount);
/* Sets a cell. Valid only for a cell that every thread updates with `thread` = 0. */
void metrics_set(struct series *s, uint32_t cell, double value);
/* Returns the sum of the cell over all threads. */
double metrics_get(const struct series *s, uint32_t cell);

#endif
