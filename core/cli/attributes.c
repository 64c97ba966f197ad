#include "cli/attributes.h"

#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "base/err.h"
#include "base/utf8.h"

/* A value is a number only if printing that number gives the same text, so "007" and "1.10" stay strings. */
static void build_attribute(struct build *b, const char *text)
{
    char printed[32];
    size_t len = strlen(text);
    double number = strtod(text, NULL);
    snprintf(printed, sizeof printed, "%.15g", number);

    if (strcmp(text, "true") == 0 || strcmp(text, "false") == 0)
        build_bool(b, *text == 't');
    else if (isfinite(number) && strcmp(text, printed) == 0)
        build_number(b, number);
    else if (len >= 2 && text[0] == '"' && text[len - 1] == '"')
        build_string(b, text + 1, len - 2);
    else
        build_cstring(b, text);
}

/* Appends the entries of a map, apart from those whose key is in `except`. Returns how many it has appended. */
static uint32_t copy_entries(struct buf *out, const struct term_copy *map, const struct term_copy *except)
{
    struct read r;
    uint32_t count = 0, copied = 0;
    read_init(&r, map->data, map->len);
    if (!map->data || read_map(&r, &count))
        return 0;

    while (count-- > 0) {
        struct read key = r, unused;
        const uint8_t *entry = NULL;
        const char *text = "";
        size_t key_len = 0, value_len = 0, len = 0;
        read_skip(&r, &entry, &key_len);
        read_skip(&r, NULL, &value_len);
        read_string(&key, &text, &len);

        char *name = strndup_must(text, len);
        if (!except || !read_find(except->data, except->len, name, &unused))
            copied += buf_append(out, entry, key_len + value_len) == OK;
        mem_free(name);
    }
    return copied;
}

int attributes_merge(struct term_copy *attributes, const struct term_copy *more)
{
    struct buf entries, map;
    struct build b;
    buf_init(&entries);
    buf_init(&map);

    uint32_t count = copy_entries(&entries, attributes, more);
    count += copy_entries(&entries, more, NULL);

    build_init(&b, &map);
    build_map(&b, count);
    int err = buf_append(&map, entries.data, entries.len);
    if (!err) {
        mem_free(attributes->data);
        *attributes = (struct term_copy){(uint8_t *)strndup_must((const char *)map.data, map.len), map.len};
    }

    buf_fini(&entries);
    buf_fini(&map);
    return err;
}

int attributes_set(struct term_copy *attributes, const char *text, struct buf *why)
{
    struct build b = BUILD_EMPTY;
    size_t key_len = strcspn(text, "=");
    if (key_len == 0 || !text[key_len]) {
        buf_printf(why, "expected KEY=VALUE, got '%s'", text);
        return ERR_CONFIG;
    }

    const char *value = text + key_len + 1;
    if (utf8_has_stray_end(text, key_len) || utf8_has_stray_end(value, strlen(value))) {
        buf_printf(why, "the key or the value of '%.*s' " UTF8_STRAY_END, (int)key_len, text);
        return ERR_CONFIG;
    }

    if (utf8_has_quote(text, key_len)) {
        buf_printf(why, "the key %.*s has a quote; write KEY=VALUE without quotes around it", (int)key_len,
                   text);
        return ERR_CONFIG;
    }

    build_map(&b, 1);
    build_string(&b, text, key_len);
    build_attribute(&b, value);

    int err = build_done(&b);
    err = err ? err : attributes_merge(attributes, &(struct term_copy){b.buf->data, b.buf->len});
    if (err)
        buf_printf(why, "%s", err_text(err));

    build_fini(&b);
    return err;
}
