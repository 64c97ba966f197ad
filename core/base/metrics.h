/* metrics.h - the numbers that a host's threads add up together: metrics, each with a series for each set of labels.
 * Owns:    all metrics and series, until metrics_fini. None is ever removed, so pointers to them stay valid.
 * Threads: any. Finding and updating a series takes no lock.
 * Fails:   by returning NULL, at a limit or without memory.
 * A series is a row of numbers, its cells. Their meaning is the business of lua/dozor/runtime/metrics.lua. */
#ifndef BASE_METRICS_H
#define BASE_METRICS_H

#include <pthread.h>
#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>

#define METRICS_MAX    1000u
#define METRIC_BUCKETS 64u /* of the hash table of its series */

struct series {
    struct series *next;
    _Atomic double *cells; /* several copies, so that workers rarely share a cache line */
    uint32_t stride;       /* from one copy to the next */
    uint32_t key_len;
    char key[]; /* the values of its labels, separated by zero bytes */
};

struct metric_spec {
    const char *name;
    const char *about; /* its type, labels and so on, as JSON */
    uint32_t cells;
    uint32_t max_series;
};

struct metric {
    struct metric *next;
    struct metrics *all;
    struct metric_spec spec;  /* owns the strings */
    uint32_t series_count;    /* the lock of `all` */
    _Atomic uint64_t dropped; /* how often a series was refused */
    _Atomic(struct series *) series[METRIC_BUCKETS];
};

struct metrics {
    pthread_mutex_t lock; /* to add a metric or a series */
    _Atomic(struct metric *) first;
    uint32_t count; /* lock */
};

void metrics_init(struct metrics *all);
void metrics_fini(struct metrics *all);
/* The metric of that name. The first definition counts: compare `spec` to detect a conflict. */
struct metric *metrics_define(struct metrics *all, const struct metric_spec *spec);
/* The series with this key, created if necessary. */
struct series *metrics_series(struct metric *m, const char *key, size_t len);
/* `thread` is any number that differs between threads. */
void metrics_add(struct series *s, uint32_t thread, uint32_t cell, double amount);
/* For a cell to which all threads add as thread 0. */
void metrics_set(struct series *s, uint32_t cell, double value);
/* The sum over all threads. */
double metrics_get(const struct series *s, uint32_t cell);

#endif
