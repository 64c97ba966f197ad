#include "supervisor/machine/args.h"

#include "base/alloc.h"
#include "base/assert.h"
#include "base/err.h"
#include "term/build.h"

static int largest_key(struct fields *x, struct read r, uint32_t pairs, uint64_t *largest)
{
    *largest = 0;
    for (uint32_t i = 0; i < pairs; i++) {
        struct read key = r;
        uint64_t n;
        if (read_uint(&r, &n) != OK || n == 0)
            return fields_wrong(x, &key, "a list (keys 1, 2, ...)");
        read_skip(&r, NULL, NULL);
        *largest = n > *largest ? n : *largest;
    }
    return OK;
}

/* Reads the header of the list at `r`, and sets *count to the length of the list. */
static int list_size(struct fields *x, struct read *r, struct value *head, uint64_t *count)
{
    int err = OK;
    if (read_peek(r, head) != OK || (head->type != TERM_ARRAY && head->type != TERM_MAP))
        return fields_wrong(x, r, "a list");

    read_next(r, head);
    *count = head->as.count;
    if (head->type == TERM_MAP)
        err = largest_key(x, *r, head->as.count, count);

    if (err == OK && *count > SPEC_MAX_ARGS)
        return fields_fail(x, ERR_SPEC, "expected at most %u elements, got %llu", SPEC_MAX_ARGS,
                           (unsigned long long)*count);
    return err;
}

static void append_map(struct build *b, struct read r, uint32_t pairs, uint64_t count)
{
    struct read *values = mem_zalloc((size_t)count, sizeof *values);
    if (values == NULL) {
        b->err = ERR_NOMEM;
        return;
    }

    /* The keys are positions. They may come in any order, and a missing one becomes nil. */
    for (uint32_t i = 0; i < pairs; i++) {
        uint64_t n = 0;
        read_uint(&r, &n);
        values[n - 1].at = r.at;
        read_skip(&r, NULL, NULL);
        values[n - 1].end = r.at;
    }

    for (uint64_t i = 0; i < count; i++) {
        if (values[i].at == NULL)
            build_nil(b);
        else
            build_raw(b, values[i].at, (size_t)(values[i].end - values[i].at));
    }

    mem_free(values);
}

static void append(struct build *b, const struct read *r, const struct value *head, uint64_t count)
{
    if (head->type == TERM_MAP && count > 0)
        append_map(b, *r, head->as.count, count);
    else
        build_raw(b, r->at, (size_t)(r->end - r->at));
}

static int join(struct fields *x, struct buf *out, struct read base, struct read more)
{
    struct value base_head, more_head;
    uint64_t base_count = 0, more_count = 0;
    struct build b;
    int err = list_size(x, &base, &base_head, &base_count);
    err = err ? err : list_size(x, &more, &more_head, &more_count);
    if (err != OK)
        return err;
    if (base_count + more_count > SPEC_MAX_ARGS)
        return fields_fail(x, ERR_SPEC, "more than %u args in total", SPEC_MAX_ARGS);

    build_init(&b, out);
    build_array(&b, (uint32_t)(base_count + more_count));
    append(&b, &base, &base_head, base_count);
    append(&b, &more, &more_head, more_count);
    return build_done(&b) == OK ? OK : fields_no_memory(x);
}

int args_join(struct buf *out, const uint8_t *base, size_t base_len, const uint8_t *more, size_t more_len,
              struct field_error *error)
{
    struct fields x;
    struct read b, m;
    fields_init(&x, error, ERR_SPEC, "args");
    read_init(&b, base, base_len);
    read_init(&m, more, more_len);
    return join(&x, out, b, m);
}

int args_read(struct fields *x, struct read *r, uint8_t **out, size_t *len)
{
    static const uint8_t empty[] = {0x90};
    struct buf buf;
    struct read base, list = *r;
    if (read_skip(r, NULL, NULL) != OK)
        return fields_wrong(x, &list, "a list");
    list.end = r->at;

    /* Joining with an empty list checks the args, and converts a map to an array. */
    read_init(&base, empty, sizeof empty);
    buf_init(&buf);
    int err = join(x, &buf, base, list);

    ASSERT(*out == NULL);
    if (err == OK)
        *out = buf_detach(&buf, len);
    buf_fini(&buf);
    return err;
}

/* Returns the length of the array, and leaves `r` at its first element. */
static uint32_t open_array(struct read *r, const uint8_t *data, size_t len)
{
    uint32_t count = 0;
    read_init(r, data, len);
    read_array(r, &count);
    return count;
}

uint8_t *args_replace_base(const uint8_t *joined, size_t *len, const uint8_t *old, size_t old_len,
                           const uint8_t *base, size_t base_len)
{
    struct read own, first;
    uint32_t old_count = open_array(&own, old, old_len), count = open_array(&own, joined, *len);
    for (uint32_t i = 0; i < old_count; i++)
        read_skip(&own, NULL, NULL);

    struct build b = BUILD_EMPTY;
    buf_reserve_must(b.buf, base_len + *len + 8);
    build_array(&b, open_array(&first, base, base_len) + count - old_count);
    build_raw(&b, first.at, (size_t)(first.end - first.at));
    build_raw(&b, own.at, (size_t)(own.end - own.at));
    return buf_detach(b.buf, len);
}
