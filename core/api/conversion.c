#include "api/conversion.h"

#include "base/alloc.h"
#include "term/build.h"
#include "term/read.h"

#define MAX_HOLES (1u << 20) /* limits the array that a small map with a large key becomes */

/* A conversion never changes, so a reader that is inside it can still be copied by assignment. */
struct dz_conversion {
    struct dz_conversion *next;
    dz_reader after; /* positioned after the original table */
    struct buf table;
};

struct element {
    const uint8_t *data; /* NULL for a hole */
    size_t len;
};

/* Reads an element of an array. JSON's null is a value in Lua, so it is not a hole. */
static bool read_element(struct read *r, struct element *out)
{
    struct value v;
    if (read_peek(r, &v) || read_skip(r, &out->data, &out->len))
        return false;
    if (v.type == TERM_NIL && !v.as.boolean)
        out->data = NULL;
    return true;
}

static bool write_as_map(struct read *r, struct build *b)
{
    struct element element;
    uint32_t count, pairs = 0;
    if (read_array(r, &count))
        return false;

    /* The first pass counts the pairs, because the map omits the holes. */
    struct read elements = *r;
    for (uint32_t i = 0; i < count; i++) {
        if (!read_element(r, &element))
            return false;
        pairs += element.data != NULL;
    }

    build_map(b, pairs);
    for (uint32_t i = 0; i < count && read_element(&elements, &element); i++) {
        if (!element.data)
            continue;
        build_uint(b, i + 1);
        build_raw(b, element.data, element.len);
    }
    return true;
}

static bool write_as_array(struct read *r, struct build *b)
{
    uint32_t pairs;
    int64_t key, count = 0;
    if (read_map(r, &pairs))
        return false;

    /* The first pass finds the largest key, which becomes the length of the array. */
    struct read entries = *r;
    for (uint32_t i = 0; i < pairs; i++) {
        if (read_int(r, &key) || key < 1 || key > (int64_t)pairs + MAX_HOLES || read_skip(r, NULL, NULL))
            return false;
        count = key > count ? key : count;
    }

    struct element *elements = mem_zalloc((size_t)count + 1, sizeof *elements); /* indexed by key */
    if (!elements)
        return false;
    for (uint32_t i = 0; i < pairs && read_int(&entries, &key) == 0; i++)
        (void)read_element(&entries, &elements[key]);

    build_array(b, (uint32_t)count);
    for (key = 1; key <= count; key++) {
        if (elements[key].data)
            build_raw(b, elements[key].data, elements[key].len);
        else
            build_nil(b);
    }

    mem_free(elements);
    return true;
}

bool conversion_begin(dz_reader *reader, dz_type type)
{
    struct read r;
    struct buf table;
    struct build b;
    if (!reader || !reader->conversions)
        return false;

    read_init(&r, reader->at, (size_t)(reader->end - reader->at));
    buf_init(&table);
    build_init(&b, &table);
    bool is_written = type == DZ_TYPE_MAP ? write_as_map(&r, &b) : write_as_array(&r, &b);
    struct dz_conversion *c = is_written && !build_done(&b) ? mem_alloc(sizeof *c) : NULL;
    if (!c) {
        buf_fini(&table);
        return false;
    }

    *c = (struct dz_conversion){.next = *reader->conversions, .after = *reader, .table = table};
    conversion_advance(&c->after, r.at);
    *reader->conversions = c;

    reader->at = c->table.data;
    reader->end = c->table.data + c->table.len;
    reader->conversion = c;
    return true;
}

void conversion_advance(dz_reader *reader, const uint8_t *at)
{
    reader->at = at;
    if (at == reader->end && reader->conversion)
        *reader = reader->conversion->after;
}

void conversion_free_all(struct dz_conversion **list)
{
    while (*list) {
        struct dz_conversion *c = *list;
        *list = c->next;
        buf_fini(&c->table);
        mem_free(c);
    }
}
