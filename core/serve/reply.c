#include "serve/reply.h"

#include "base/ascii.h"
#include "term/json.h"

#define MAX_FIELDS 8u /* a table with more fields is plain data, and is not searched for the tag */

static const char *const kinds[] = {
    [REPLY_RESPONSE] = "response", [REPLY_FILE] = "file",   [REPLY_TEXT] = "text",
    [REPLY_BINARY] = "binary",     [REPLY_CLOSE] = "close",
};

static inline bool is_word(const struct value *v, const char *word)
{
    return v->type == TERM_STRING && ascii_equals(v->as.str.bytes, v->as.str.len, word);
}

static enum reply_kind read_kind(struct read r)
{
    struct value v;
    if (read_next(&r, &v))
        return REPLY_DATA;

    for (enum reply_kind kind = REPLY_RESPONSE; kind <= REPLY_CLOSE; kind++)
        if (is_word(&v, kinds[kind]))
            return kind;
    return REPLY_DATA;
}

/* `r` is positioned at the value that belongs to `key`. */
static void read_field(const struct value *key, struct read r, struct reply *a)
{
    if (key->type == TERM_BOOL && key->as.boolean) {
        a->kind = read_kind(r);
    } else if (is_word(key, "status")) {
        if (read_int(&r, &a->status))
            a->status = 0;
        a->resembles_response |= a->status > 100 && a->status < 600;
    } else if (is_word(key, "headers")) {
        a->headers = r;
        a->resembles_response |= read_map(&a->headers, &a->header_count) == 0;
    } else if (is_word(key, "body")) {
        (void)read_skip(&r, &a->body, &a->body_len);
    } else if (is_word(key, "stream")) {
        (void)read_bool(&r, &a->stream);
    }
}

void reply_read(const uint8_t *value, size_t len, struct reply *out)
{
    struct read r;
    struct value key;
    uint32_t count;
    *out = (struct reply){.status = 200};

    read_init(&r, value, len);
    if (read_map(&r, &count) || count > MAX_FIELDS)
        count = 0;
    while (count-- > 0 && read_next(&r, &key) == 0) {
        read_field(&key, r, out);
        if (count > 0)
            (void)read_skip(&r, NULL, NULL);
    }

    /* A value without the tag is itself the body, so any fields that were read from it are discarded. */
    bool is_nil = len == 1 && value[0] == 0xc0;
    if (out->kind == REPLY_DATA)
        *out = (struct reply){.resembles_response = out->resembles_response,
                              .status = 200,
                              .body = value,
                              .body_len = is_nil ? 0 : len};
    else
        out->resembles_response = false;
}

void reply_build(struct build *b, enum reply_kind kind, uint32_t fields)
{
    build_map(b, fields + 1);
    build_bool(b, true);
    build_cstring(b, kinds[kind]);
}

bool reply_string(const struct reply *a, const char **s, size_t *len)
{
    struct read r;
    if (a->body_len == 0)
        return false;

    read_init(&r, a->body, a->body_len);
    return read_string(&r, s, len) == 0;
}

int reply_write_body(const struct reply *a, struct buf *out)
{
    const char *s;
    size_t len;
    if (a->body_len == 0)
        return 0;
    return reply_string(a, &s, &len) ? buf_append(out, s, len) : json_write(out, a->body, a->body_len);
}

int reply_write_last(const char *s, size_t len, struct buf *out, struct written *written)
{
    if (len < REPLY_TAIL_BYTES || !written->accepts_tail)
        return buf_append(out, s, len);

    written->tail = s;
    written->tail_len = len;
    return 0;
}
