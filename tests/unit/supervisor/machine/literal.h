/* literal.h - converts a Lua table literal to a term, so that tests can write specs as strings.
 * Owns:    nothing.
 * The parser supports tables, strings in double quotes, numbers, true, false, nil, inf, and the words
 * `function` and `table` for references into a Lua state. */
#ifndef TESTS_SUP_LITERAL_H
#define TESTS_SUP_LITERAL_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <ctype.h>
#include <math.h>
#include <stdlib.h>
#include <string.h>
#include "base/buf.h"
#include "term/build.h"

static inline void literal_space(const char **p)
{
    while (isspace((unsigned char)**p))
        (*p)++;
}

static inline bool literal_word(const char **p, const char *word)
{
    size_t n = strlen(word);
    if (strncmp(*p, word, n) != 0 || isalnum((unsigned char)(*p)[n]))
        return false;
    *p += n;
    return true;
}

/* Parses a name followed by '='. */
static inline bool literal_key(const char **p, const char **key, size_t *len)
{
    const char *at = *p;
    while (isalnum((unsigned char)*at) || *at == '_')
        at++;
    *key = *p;
    *len = (size_t)(at - *p);

    while (isspace((unsigned char)*at))
        at++;
    if (*len == 0 || *at != '=')
        return false;

    *p = at + 1;
    return true;
}

static inline void literal_value(const char **p, struct build *b);

/* The items of a table are collected in `items` first, because the encoding puts their count before them. */
static inline void literal_table(const char **p, struct build *b)
{
    struct buf items;
    struct build inner;
    uint32_t count = 0;
    bool map = false;
    buf_init(&items);
    build_init(&inner, &items);

    for (literal_space(p); **p != '}'; literal_space(p)) {
        const char *key;
        size_t len;
        if (literal_key(p, &key, &len)) {
            map = true;
            char *end;
            long n = strtol(key, &end, 10);
            if (end != key)
                build_int(&inner, n);
            else
                build_string(&inner, key, len);
        }

        literal_value(p, &inner);
        count++;

        literal_space(p);
        if (**p == ',')
            (*p)++;
    }
    (*p)++;

    if (map)
        build_map(b, count);
    else
        build_array(b, count);
    build_raw(b, items.data, items.len);
    buf_fini(&items);
}

static inline void literal_value(const char **p, struct build *b)
{
    static const char reference[] = "\0\0\0\1\0\0\0\2\0\0\0\3";
    char bytes[13];
    memcpy(bytes, reference, 13);

    literal_space(p);
    if (**p == '{') {
        (*p)++;
        literal_table(p, b);
    } else if (**p == '"') {
        const char *end = strchr(*p + 1, '"');
        build_string(b, *p + 1, (size_t)(end - *p - 1));
        *p = end + 1;
    } else if (literal_word(p, "true")) {
        build_bool(b, true);
    } else if (literal_word(p, "false")) {
        build_bool(b, false);
    } else if (literal_word(p, "nil")) {
        build_nil(b);
    } else if (literal_word(p, "inf")) {
        build_number(b, INFINITY);
    } else if (literal_word(p, "function")) {
        bytes[12] = 'f';
        build_ext(b, EXT_FUNCTION, bytes, 13);
    } else if (literal_word(p, "table")) {
        bytes[12] = 't';
        build_ext(b, EXT_FUNCTION, bytes, 13);
    } else {
        char *end;
        double v = strtod(*p, &end);
        assert_ptr_not_equal(end, *p);
        build_number(b, v);
        *p = end;
    }
}

/* Returns the term for the text. The caller frees it with buf_fini. */
static inline struct buf literal(const char *text)
{
    struct buf buf;
    struct build b;
    buf_init(&buf);
    build_init(&b, &buf);
    literal_value(&text, &b);
    literal_space(&text);
    assert_int_equal(*text, 0);
    assert_int_equal(build_done(&b), 0);
    assert_int_equal(term_check(buf.data, buf.len, TERM_ALLOW_FUNCTIONS), 0);
    return buf;
}

#endif
