/* metric.c - the section "metrics" of dozor.h. It repeats the rules and the cells of
 * lua/dozor/runtime/metrics.lua, because a program defines and updates metrics on threads without Lua.
 * Owns:    each dz_metric, through the host's map, until the host is freed.
 * Threads: any. */
#include <math.h>
#include <sched.h>
#include <string.h>

#include "api/values.h"
#include "base/alloc.h"
#include "base/ascii.h"
#include "base/err.h"
#include "base/metrics.h"
#include "proc/work.h"
#include "term/digest.h"
#include "term/json.h"
#include "term/read.h"

#define DEFAULT_SERIES 1000u
#define MAX_SERIES     10000u
#define MAX_LABELS     16u
#define MAX_BUCKETS    64u
#define LABEL_BYTES    256u

static const double seconds[] = {0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10};
static const char *const type_names[] = {
    [DZ_METRIC_COUNTER] = "counter", [DZ_METRIC_GAUGE] = "gauge", [DZ_METRIC_HISTOGRAM] = "histogram"};

struct dz_metric {
    struct metric *metric;
    struct dz_host *host;
    dz_metric_type type;
    uint32_t label_count;
    uint32_t bucket_count;
    double buckets[MAX_BUCKETS];
};

/* --- checking a definition; each function returns a description of the problem, or NULL --- */

static bool is_identifier(const char *text)
{
    return *text && text[ascii_identifier_length(text)] == 0;
}

static const char *read_labels(struct dz_metric *m, const char *const *labels)
{
    for (; labels && labels[m->label_count]; m->label_count++) {
        const char *label = labels[m->label_count];
        bool is_valid = m->label_count < MAX_LABELS && is_identifier(label) && strncmp(label, "__", 2) != 0 &&
                        strcmp(label, "node") != 0 && strcmp(label, "le") != 0;
        for (uint32_t i = 0; i < m->label_count; i++)
            is_valid = is_valid && strcmp(labels[i], label) != 0;
        if (!is_valid)
            return "labels must be at most 16 unique names of letters, digits and _, other than node and le";
    }
    return NULL;
}

static const char *read_buckets(struct dz_metric *m, const double *buckets, size_t count)
{
    static const char problem[] = "buckets must be at most 64 ascending finite numbers";
    if (m->type != DZ_METRIC_HISTOGRAM)
        return count ? "only a histogram has buckets" : NULL;

    if (count == 0) {
        buckets = seconds;
        count = sizeof seconds / sizeof seconds[0];
    }
    if (!buckets || count > MAX_BUCKETS)
        return problem;

    for (size_t i = 0; i < count; i++) {
        if (!isfinite(buckets[i]) || (i > 0 && buckets[i] <= buckets[i - 1]))
            return problem;
        m->buckets[m->bucket_count++] = buckets[i];
    }
    return NULL;
}

static const char *read_definition(struct dz_metric *m, const char *name, const dz_metric_options *options)
{
    if (!api_is_name(name) || !is_identifier(name) || strncmp(name, "dozor_", 6) == 0)
        return "the name must be 1 to 255 letters, digits and _, without the prefix dozor_";
    if (options->type < DZ_METRIC_COUNTER || options->type > DZ_METRIC_HISTOGRAM)
        return "type must be DZ_METRIC_COUNTER, DZ_METRIC_GAUGE or DZ_METRIC_HISTOGRAM";
    if (options->max_series > MAX_SERIES)
        return "max_series must be at most 10000";

    m->type = options->type;
    const char *problem = read_labels(m, options->labels);
    return problem ? problem : read_buckets(m, options->buckets, options->bucket_count);
}

/* --- defining --- */

static void build_about(dz_builder *about, const struct dz_metric *m, const dz_metric_options *options)
{
    struct build *b = &about->build;
    size_t map = build_open_map(b);
    build_kstring(b, "type", type_names[m->type]);
    if (options->help)
        build_kstring(b, "help", options->help);

    build_key(b, "labels");
    build_array(b, m->label_count);
    for (uint32_t i = 0; i < m->label_count; i++)
        build_cstring(b, options->labels[i]);

    build_key(b, "buckets");
    build_array(b, m->bucket_count);
    for (uint32_t i = 0; i < m->bucket_count; i++)
        build_number(b, m->buckets[i]);

    build_close_map(b, map);
}

static uint64_t digest_of_field(const dz_builder *about, const char *key)
{
    struct read value;
    bool found = read_find(about->buf.data, about->buf.len, key, &value);
    return found ? digest_of(value.at, (size_t)(value.end - value.at)) : 0;
}

/* Returns ERR_EXIST unless the metric was first defined with the type, labels and buckets of `about`. */
static int compare_with_first(const struct metric *metric, const dz_builder *about)
{
    static const char *const keys[] = {"type", "labels", "buckets"};
    struct dz_builder first;
    const char *why;
    size_t at;

    builder_init(&first);
    int err =
        json_read(&first.build, metric->spec.about, strlen(metric->spec.about), JSON_KEEP_NULLS, &why, &at);
    for (size_t i = 0; !err && i < sizeof keys / sizeof keys[0]; i++)
        err = digest_of_field(&first, keys[i]) == digest_of_field(about, keys[i]) ? OK : ERR_EXIST;

    builder_fini(&first);
    return err;
}

/* Sets m->metric. */
static int find_or_add(struct dz_metric *m, const char *name, const dz_metric_options *options)
{
    struct dz_builder about;
    struct buf json;
    builder_init(&about);
    buf_init(&json);

    build_about(&about, m, options);
    int err = dz_builder_error(&about);
    err = err ? err : json_write(&json, about.buf.data, about.buf.len);
    err = err ? err : buf_append(&json, "", 1);
    if (err)
        goto out;

    struct metric_spec spec = {.name = name,
                               .about = (const char *)json.data,
                               .cells = m->type == DZ_METRIC_HISTOGRAM ? m->bucket_count + 2 : 1,
                               .max_series = options->max_series ? options->max_series : DEFAULT_SERIES,
                               .suffixes = metrics_suffixes(type_names[m->type])};
    m->metric = metrics_define(&m->host->core.metrics, &spec);
    if (!m->metric)
        err = ERR_TOOLARGE;
    else
        err = strcmp(m->metric->spec.name, name) == 0 ? compare_with_first(m->metric, &about) : ERR_EXIST;

out:
    buf_fini(&json);
    builder_fini(&about);
    return err;
}

/* Stores a copy of a checked definition in the host, unless the host already has one. */
static int define(struct dz_metric *m, const char *given, const dz_metric_options *options, dz_metric **out)
{
    static const char total[] = "_total";
    char name[NAME_BYTES_MAX + 1];

    /* A counter is registered without the suffix "_total". */
    size_t len = strlen(given), stem = len - (sizeof total - 1);
    if (m->type == DZ_METRIC_COUNTER && len >= sizeof total && strcmp(given + stem, total) == 0)
        len = stem;
    memcpy(name, given, len);
    name[len] = 0;

    int err = find_or_add(m, name, options);
    if (err)
        return err;

    struct dz_metric *copy = mem_alloc(sizeof *copy);
    if (!copy)
        return ERR_NOMEM;
    *copy = *m;
    err = api_register(m->host, &m->host->metrics, name, copy, offsetof(struct dz_metric, host));
    if (m->label_count == 0) /* adding 0 exports the metric before its first update */
        metrics_update(m->metric, "", 0, &(struct metric_update){METRIC_COUNT, .writer = WRITER_OTHER}, NULL);

    /* The host's entry is an earlier copy if the metric was already defined. */
    pthread_mutex_lock(&m->host->lock);
    *out = smap_get(&m->host->metrics, name, len);
    pthread_mutex_unlock(&m->host->lock);
    return err;
}

int dz_host_define_metric(dz_host *host, const char *name, const dz_metric_options *options, dz_metric **out)
{
    struct dz_metric m = {.host = host};
    dz_metric_options o = {.size = 0};
    if (out)
        *out = NULL;
    if (!host || !name || !out)
        return ERR_ARGUMENT;

    const char *problem = api_copy_struct(&o, sizeof o, options) ? read_definition(&m, name, &o)
                                                                 : API_SIZE_RULE(dz_metric_options);
    int err = problem ? ERR_ARGUMENT : define(&m, name, &o, out);

    if (err == ERR_EXIST)
        problem = "the name is in use by a metric with another type, other labels or other buckets";
    if (err)
        log_error(&host->core.log, "cannot define a metric", "metric", name, "cause",
                  problem ? problem : err_text(err), NULL);
    return err;
}

/* --- updating --- */

struct key {
    size_t len;
    char bytes[MAX_LABELS * (LABEL_BYTES + 1)]; /* the label values, separated by NUL bytes */
};

static int build_series_key(const dz_metric *m, const char *const *labels, struct key *key)
{
    key->len = 0;
    if ((m->label_count > 0) != (labels != NULL))
        return ERR_ARGUMENT;

    for (uint32_t i = 0; i < m->label_count; i++) {
        if (!labels[i])
            return ERR_ARGUMENT;
        size_t bytes = strnlen(labels[i], LABEL_BYTES);
        if (i > 0)
            key->bytes[key->len++] = 0;
        memcpy(key->bytes + key->len, labels[i], bytes);
        key->len += bytes;
    }
    return OK;
}

static int update(const dz_metric *m, uint32_t change, double number, const char *const *labels)
{
    struct key key;
    if (!isfinite(number) || build_series_key(m, labels, &key))
        return ERR_ARGUMENT;

    /* metric_update.thread needs a number for the calling thread. The caller may be any thread of the
     * program, so the number of the current CPU core is used. */
    struct proc *p = labels ? host_running_process(&m->host->core) : NULL;
    struct metric_update u = {change, (uint32_t)sched_getcpu(), work_metric_writer(p, change == METRIC_SET),
                              number};
    metrics_update(m->metric, key.bytes, key.len, &u, &m->host->core.log);
    return OK;
}

int dz_metric_inc(dz_metric *metric, double amount, const char *const *labels)
{
    if (!metric || metric->type == DZ_METRIC_HISTOGRAM || (metric->type == DZ_METRIC_COUNTER && amount < 0))
        return ERR_ARGUMENT;
    return update(metric, metric->type == DZ_METRIC_GAUGE ? METRIC_ADD : METRIC_COUNT, amount, labels);
}

int dz_metric_set(dz_metric *metric, double value, const char *const *labels)
{
    if (!metric || metric->type != DZ_METRIC_GAUGE)
        return ERR_ARGUMENT;
    return update(metric, METRIC_SET, value, labels);
}

int dz_metric_observe(dz_metric *metric, double value, const char *const *labels)
{
    if (!metric || metric->type != DZ_METRIC_HISTOGRAM)
        return ERR_ARGUMENT;

    uint32_t bucket = 0;
    while (bucket < metric->bucket_count && value > metric->buckets[bucket])
        bucket++;
    return update(metric, METRIC_OBSERVE + bucket, value, labels);
}

int dz_metric_remove(dz_metric *metric, const char *const *labels)
{
    struct key key;
    if (!metric || build_series_key(metric, labels, &key))
        return ERR_ARGUMENT;

    metrics_remove(metric->metric, key.bytes, key.len);
    return OK;
}
