#include "base/trace.h"

#include <string.h>
#include "base/alloc.h"
#include "base/ascii.h"
#include "base/assert.h"

/* The offsets in "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01". */
#define ID_AT    3u
#define SPAN_AT  36u
#define FLAGS_AT 53u

#define INVALID_VERSION 0xffu
#define MEMBERS_MAX     32u
#define KEY_MAX         256u
#define VALUE_MAX       256u

struct trace *trace_new(const uint64_t id[2], uint64_t span_id, uint8_t flags, const char *state, size_t len)
{
    ASSERT(len <= TRACESTATE_MAX);
    struct trace *trace = mem_alloc(sizeof *trace + len);
    if (!trace)
        return NULL;

    atomic_init(&trace->refs, 1);
    trace->flags = flags;
    trace->state_len = (uint16_t)len;
    trace->id[0] = id[0];
    trace->id[1] = id[1];
    trace->span_id = span_id;
    if (len)
        memcpy(trace->state, state, len);
    return trace;
}

void trace_unref(struct trace *trace)
{
    /* acq_rel: all reads by other owners happen before the last owner frees the context. */
    if (trace && atomic_fetch_sub_explicit(&trace->refs, 1, memory_order_acq_rel) == 1)
        mem_free(trace);
}

/* --- tracestate --- */

static bool is_blank(char c)
{
    return c == ' ' || c == '\t';
}

static bool is_key(const char *s, size_t len)
{
    for (size_t i = 0; i < len; i++) {
        bool is_alphanumeric = (s[i] >= 'a' && s[i] <= 'z') || (s[i] >= '0' && s[i] <= '9');
        if (!is_alphanumeric && (i == 0 || !memchr("_-*/@", s[i], 5)))
            return false;
    }
    return len > 0 && len <= KEY_MAX;
}

static bool is_value(const char *s, size_t len)
{
    for (size_t i = 0; i < len; i++)
        if (s[i] < ' ' || s[i] > '~' || s[i] == '=')
            return false;
    return len > 0 && len <= VALUE_MAX;
}

static bool is_member(const char *s, const char *end)
{
    const char *equals = memchr(s, '=', (size_t)(end - s));
    return equals && is_key(s, (size_t)(equals - s)) && is_value(equals + 1, (size_t)(end - equals - 1));
}

/* Copies the list's members that fit, without whitespace. Returns 0 if the list is not valid. */
static size_t copy_state(const char *s, size_t len, char out[TRACESTATE_MAX])
{
    size_t copied = 0;
    unsigned count = 0;
    for (size_t next = 0; next < len;) {
        const char *member = s + next;
        const char *comma = memchr(member, ',', len - next);
        const char *end = comma ? comma : s + len;
        next = (size_t)(end - s) + 1;

        while (member < end && is_blank(*member))
            member++;
        while (member < end && is_blank(end[-1]))
            end--;
        size_t member_len = (size_t)(end - member);
        if (member_len == 0)
            continue;

        if (++count > MEMBERS_MAX || !is_member(member, end))
            return 0;
        if (copied + (copied > 0) + member_len > TRACESTATE_MAX)
            continue;

        if (copied > 0)
            out[copied++] = ',';
        memcpy(out + copied, member, member_len);
        copied += member_len;
    }
    return copied;
}

/* --- traceparent --- */

static bool read_hex(const char *s, size_t digits, uint64_t *out)
{
    *out = 0;
    for (size_t i = 0; i < digits; i++) {
        int digit = ascii_hex_value(s[i]);
        if (digit < 0)
            return false;
        *out = *out << 4 | (uint64_t)digit;
    }
    return true;
}

/* A later version may append fields (section 3.2.4). */
static bool has_valid_layout(const char *s, size_t len)
{
    uint64_t version;
    if (len < TRACEPARENT_LEN || !read_hex(s, 2, &version) || version == INVALID_VERSION)
        return false;
    if (len > TRACEPARENT_LEN && (version == 0 || s[TRACEPARENT_LEN] != '-'))
        return false;
    return s[ID_AT - 1] == '-' && s[SPAN_AT - 1] == '-' && s[FLAGS_AT - 1] == '-';
}

struct trace *trace_from_headers(const char *parent, size_t parent_len, const char *state, size_t state_len)
{
    uint64_t id[2], span_id, flags;
    char members[TRACESTATE_MAX];
    bool is_valid = has_valid_layout(parent, parent_len) && read_hex(parent + ID_AT, 16, &id[0]) &&
                    read_hex(parent + ID_AT + 16, 16, &id[1]) && read_hex(parent + SPAN_AT, 16, &span_id) &&
                    read_hex(parent + FLAGS_AT, 2, &flags);
    if (!is_valid || (id[0] | id[1]) == 0 || span_id == 0)
        return NULL;

    uint8_t known_flags = (uint8_t)(flags & (TRACE_SAMPLED | TRACE_RANDOM));
    return trace_new(id, span_id, known_flags, members, copy_state(state, state_len, members));
}

struct trace *trace_parse(const char *text, size_t len)
{
    if (len <= TRACEPARENT_LEN)
        return trace_from_headers(text, len, NULL, 0);
    return trace_from_headers(text, TRACEPARENT_LEN, text + TRACEPARENT_LEN, len - TRACEPARENT_LEN);
}

const char *trace_format_id(const struct trace *trace, char out[TRACE_ID_TEXT])
{
    if (!trace)
        return NULL;

    ascii_write_hex(out, 16, trace->id[0]);
    ascii_write_hex(out + 16, 16, trace->id[1]);
    out[TRACE_ID_TEXT - 1] = '\0';
    return out;
}

size_t trace_format(const struct trace *trace, char out[TRACE_TEXT_MAX])
{
    memcpy(out, "00-", ID_AT);
    trace_format_id(trace, out + ID_AT);
    out[SPAN_AT - 1] = '-';
    ascii_write_hex(out + SPAN_AT, 16, trace->span_id);
    out[FLAGS_AT - 1] = '-';
    ascii_write_hex(out + FLAGS_AT, 2, trace->flags);
    if (trace->state_len == 0)
        return TRACEPARENT_LEN;

    out[TRACEPARENT_LEN] = ' ';
    memcpy(out + TRACEPARENT_LEN + 1, trace->state, trace->state_len);
    return TRACEPARENT_LEN + 1 + trace->state_len;
}
