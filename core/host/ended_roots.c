#include "host/ended_roots.h"

#include <string.h>
#include "base/alloc.h"
#include "term/read.h"

struct ended_root {
    struct list by_age;
    const char *path; /* points into `bytes` */
    size_t path_len, record_len, spec_len;
    uint8_t bytes[]; /* the record, then the spec */
};

void ended_roots_init(struct ended_roots *t)
{
    smap_init(&t->ends);
    for (unsigned i = 0; i < ENDED_ROOTS_RANKS; i++)
        list_init(&t->by_rank[i]);
    t->bytes = 0;
}

static void drop(struct ended_roots *t, struct ended_root *e)
{
    if (!e)
        return;

    smap_remove(&t->ends, e->path, e->path_len);
    list_remove(&e->by_age);
    t->bytes -= e->record_len + e->spec_len;
    mem_free(e);
}

static void drop_oldest(struct ended_roots *t)
{
    struct list *list = t->by_rank;
    while (list_empty(list))
        list++;
    drop(t, list_entry(list->next, struct ended_root, by_age));
}

void ended_roots_fini(struct ended_roots *t)
{
    while (t->ends.count > 0)
        drop_oldest(t);
    smap_fini(&t->ends);
}

static unsigned rank_of(const struct ended_root *e)
{
    if (read_find(e->bytes, e->record_len, "parent", &(struct read){0}))
        return 2;
    bool is_missed = read_field_is_true(e->bytes, e->record_len, "is_missed");
    return 3u * is_missed + read_field_is_true(e->bytes, e->record_len, "named");
}

/* Returns NULL if out of memory, if the value is not [record, spec], or if the record has no path. */
static struct ended_root *ended_root_new(const uint8_t *data, size_t len)
{
    struct read r;
    const uint8_t *record, *spec;
    size_t record_len, spec_len;
    uint32_t count;
    read_init(&r, data, len);
    if (read_array(&r, &count) || read_skip(&r, &record, &record_len) || read_skip(&r, &spec, &spec_len))
        return NULL;

    struct ended_root *e = mem_alloc(sizeof *e + record_len + spec_len);
    if (!e)
        return NULL;
    *e = (struct ended_root){.record_len = record_len, .spec_len = spec_len};
    memcpy(e->bytes, record, record_len + spec_len);

    if (read_find_string(e->bytes, record_len, "path", &e->path, &e->path_len))
        return e;
    mem_free(e);
    return NULL;
}

void ended_roots_put(struct ended_roots *t, const uint8_t *data, size_t len)
{
    struct ended_root *e = ended_root_new(data, len);
    if (!e)
        return;

    /* A record with `is_running` only removes the earlier record of its path. */
    drop(t, smap_get(&t->ends, e->path, e->path_len));
    if (read_field_is_true(e->bytes, e->record_len, "is_running") ||
        smap_put(&t->ends, e->path, e->path_len, e)) {
        mem_free(e);
        return;
    }

    list_push_back(&t->by_rank[rank_of(e)], &e->by_age);
    t->bytes += e->record_len + e->spec_len;

    while (t->ends.count > ENDED_ROOTS_MAX || t->bytes > ENDED_ROOTS_BYTES)
        drop_oldest(t);
}

void ended_roots_remove(struct ended_roots *t, const char *path, size_t len)
{
    drop(t, smap_get(&t->ends, path, len));
}

void ended_roots_remove_earlier(struct ended_roots *t, const uint8_t *record, size_t len)
{
    const char *path;
    size_t path_len;
    int64_t at, own_at;
    if (!read_find_string(record, len, "path", &path, &path_len) || !read_find_int(record, len, "at", &at))
        return;

    struct ended_root *e = smap_get(&t->ends, path, path_len);
    if (e && read_find_int(e->bytes, e->record_len, "at", &own_at) && own_at < at)
        drop(t, e);
}

static void build_records(struct build *b, const struct list *list)
{
    for (struct list *it = list->next; it != list; it = it->next) {
        const struct ended_root *e = list_entry(it, struct ended_root, by_age);
        build_raw(b, e->bytes, e->record_len);
    }
}

void ended_roots_build(const struct ended_roots *t, struct build *b)
{
    build_array(b, t->ends.count);
    for (unsigned i = ENDED_ROOTS_RANKS; i > 0; i--)
        build_records(b, &t->by_rank[i - 1]);
}

void ended_roots_build_spec(const struct ended_roots *t, struct build *b, const char *path, size_t len)
{
    const struct ended_root *e = smap_get(&t->ends, path, len);
    if (e)
        build_raw(b, e->bytes + e->record_len, e->spec_len);
    else
        build_nil(b);
}
