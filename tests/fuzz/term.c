/* term.c - fuzzes terms that arrive over a socket. Each term is validated, read, printed and rebuilt. */
#include <math.h>
#include <string.h>
#include "base/buf.h"
#include "fuzz.h"
#include "term/build.h"
#include "term/read.h"

static void copy_value(struct read *r, struct build *b);

static void copy_many(struct read *r, struct build *b, uint64_t count)
{
    for (uint64_t i = 0; i < count; i++)
        copy_value(r, b);
}

static void copy_value(struct read *r, struct build *b)
{
    struct value v, again;
    FUZZ_CHECK(read_peek(r, &again) == 0);
    FUZZ_CHECK(read_next(r, &v) == 0 && v.type == again.type);
    switch (v.type) {
    case TERM_NIL:
        build_nil(b);
        break;
    case TERM_BOOL:
        build_bool(b, v.as.boolean);
        break;
    case TERM_INT:
        build_int(b, v.as.integer);
        break;
    case TERM_UINT:
        build_uint(b, v.as.uinteger);
        break;
    case TERM_FLOAT:
        build_number(b, v.as.number);
        break;
    case TERM_STRING:
        build_string(b, v.as.str.bytes, v.as.str.len);
        break;
    case TERM_ARRAY:
        build_array(b, v.as.count);
        copy_many(r, b, v.as.count);
        break;
    case TERM_MAP:
        build_map(b, v.as.count);
        copy_many(r, b, 2 * (uint64_t)v.as.count);
        break;
    case TERM_PID:
        FUZZ_CHECK(term_is_pid(v.as.str.bytes, v.as.str.len));
        build_pid(b, v.as.str.bytes, v.as.str.len);
        break;
    case TERM_REF:
        FUZZ_CHECK(term_is_ref(v.as.str.bytes, v.as.str.len));
        build_ref(b, v.as.str.bytes, v.as.str.len);
        break;
    case TERM_INT64:
        build_int64(b, v.as.integer);
        break;
    case TERM_UINT64:
        build_uint64(b, v.as.uinteger);
        break;
    default:
        FUZZ_CHECK(!"a type that the check lets through");
    }
}

static void copy(struct buf *out, const uint8_t *data, size_t len)
{
    struct read r;
    struct build b;
    buf_init(out);
    build_init(&b, out);
    read_init(&r, data, len);
    copy_value(&r, &b);
    FUZZ_CHECK(read_at_end(&r));
    FUZZ_CHECK(build_done(&b) == 0);
}

static void print(const uint8_t *data, size_t len)
{
    char text[200];
    for (size_t cap = 1; cap <= sizeof text; cap += 13) {
        FUZZ_CHECK(term_print(data, len, text, cap) < cap);
        FUZZ_CHECK(term_reason_text(data, len, text, cap) < cap);
    }
}

/* Runs the typed readers on arbitrary bytes. */
static void look(const uint8_t *data, size_t len)
{
    struct read r, found;
    const char *s;
    size_t slen;
    int64_t n;
    read_init(&r, data, len);
    while (read_skip(&r, NULL, NULL) == 0)
        ;
    (void)read_find(data, len, "code", &found);
    (void)read_find_string(data, len, "message", &s, &slen);
    (void)read_find_int(data, len, "seq", &n);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    struct buf first, second;
    int err = term_check(data, len, 0);
    int with_functions = term_check(data, len, TERM_ALLOW_FUNCTIONS);
    look(data, len);
    print(data, len);
    FUZZ_CHECK(err || !with_functions);
    if (err)
        return 0;
    copy(&first, data, len);
    FUZZ_CHECK(term_check(first.data, first.len, 0) == 0);
    copy(&second, first.data, first.len);
    FUZZ_CHECK(first.len == second.len && memcmp(first.data, second.data, first.len) == 0);
    buf_fini(&first);
    buf_fini(&second);
    return 0;
}
