/* metrics.h - metrics shared by all threads of a host. A metric has one series for each set of label values.
 * Owns:    all metrics and their series, until metrics_fini. metrics_update and metrics_remove may free a
 *          series earlier, which would invalidate a pointer that metrics_series has returned. So do not call
 *          metrics_series for a metric that is also passed to metrics_update or metrics_remove.
 * Threads: any. metrics_update holds the calling thread's gate (see struct metrics), and takes metrics.lock
 *          only to add a series.
 * Fails:   returns NULL when a limit is reached or memory runs out.
 * A series is an array of numbers, called cells. lua/dozor/runtime/metrics.lua defines what the cells
 * mean. */
#ifndef BASE_METRICS_H
#define BASE_METRICS_H

#include <pthread.h>
#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>

struct log;

#define METRICS_MAX  1000u
#define METRIC_GATES 64u

/* A *writer* is a number that identifies the code that updates a series. The writer of a supervised child is
 * the child's table_key (proc/table.h). The writer of any other code is WRITER_OTHER. */
#define WRITER_OTHER UINT64_C(1)
/* This flag is added to the writer when a child sets a gauge. The gauge's value is then valid only while the
 * child's process runs. */
#define WRITER_ENDS_VALUE (UINT64_C(1) << 63)

struct series {
    struct series *next;   /* changes only while all gates are held */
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
    /* The number of series created so far. This number also serves as a logical clock: each update of a
     * series records the current number as the time of that series' last use. */
    _Atomic uint64_t created;
    /* Lets a metric that has reached `max_series` skip a useless search for series whose writers have exited.
     * If the last search left no such series behind, this field is 1 plus the value that
     * `*all->writers.exits` had before that search. The search is then not repeated until another writer
     * exits. Protected by all->lock. */
    uint64_t searched_at;
    uint32_t list_count;
    _Atomic(struct series *) lists[]; /* a hash table of the series */
};

/* Lets the metrics find out which writers have exited. While this struct is all zeros, every writer is
 * treated as still running. */
struct metric_writers {
    bool (*has_ended)(void *ctx, uint64_t child);
    void *ctx;
    /* Counts the exits of children that have updated a metric. The counter is incremented after `has_ended`
     * has become true for the child that exited. */
    const _Atomic uint64_t *exits;
};

struct metrics {
    /* A thread holds this lock while it changes or lists the metrics or their series. timings.c also takes
     * this lock. */
    pthread_mutex_t lock;
    _Atomic(struct metric *) first;
    uint32_t count; /* protected by `lock` */
    struct metric_writers writers;
    /* A gate is a spin lock. An update holds its thread's gate, and a series is freed only while all gates
     * are held. Each gate has its own cache line, so updates stay as cheap on many threads as on one. `lock`
     * is taken before any gate. */
    struct {
        atomic_bool is_held;
        char padding[63];
    } gates[METRIC_GATES];
};

/* These values must match the constants in lua/dozor/runtime/metrics.lua. */
enum metric_change {
    METRIC_COUNT, /* adds to a counter */
    METRIC_ADD,   /* adds to a gauge */
    METRIC_SET,   /* sets a gauge */
    /* Records a value in a histogram. Set metric_update.change to this constant plus the index of a bucket.
     * The update adds metric_update.number to the histogram's sum, and increments that bucket. */
    METRIC_OBSERVE,
};

struct metric_update {
    uint32_t change; /* enum metric_change */
    uint32_t thread; /* as for metrics_add */
    uint64_t writer;
    double number;
};

void metrics_init(struct metrics *all);
void metrics_fini(struct metrics *all);
/* Returns the `suffixes` of a "counter", a "gauge" or a "histogram". */
const char *const *metrics_suffixes(const char *type);
/* Returns the metric named in `spec`, creating it if necessary. The first definition takes precedence:
 * compare the result's `spec` to detect a conflict. The result has a different name if one of the two metrics
 * is named like a sample of the other. */
struct metric *metrics_define(struct metrics *all, const struct metric_spec *spec);

/* Updates the series with this key, creating the series if necessary. If a new series would exceed
 * `max_series`, this function first makes room. The function considers only the series whose last writers
 * have exited, and removes the least recently used of them. If there is still no room, the update is dropped.
 * The first dropped update of each metric is reported to `log`. */
void metrics_update(struct metric *m, const char *key, size_t len, const struct metric_update *update,
                    const struct log *log);
/* Removes the series with this key, if it exists. */
void metrics_remove(struct metric *m, const char *key, size_t len);
/* Calls `visit` for each series, with m->all->lock held. Skips a gauge whose value is invalid because its
 * writer has exited (see WRITER_ENDS_VALUE). */
void metrics_each_series(struct metric *m,
                         void (*visit)(void *ctx, const struct metric *m, const struct series *s), void *ctx);

/* Returns the series with this key, creating it if necessary. */
struct series *metrics_series(struct metric *m, const char *key, size_t len);
/* Adds `amount` to a cell. `thread` can be any number that identifies the calling thread. */
void metrics_add(struct series *s, uint32_t thread, uint32_t cell, double amount);
/* Returns the sum of the cell over all threads. */
double metrics_get(const struct series *s, uint32_t cell);

#endif
