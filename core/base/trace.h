/* trace.h - a trace context: which trace, and which span of it, some work belongs to. The formats are those of
 * W3C Trace Context, level 2.
 * Owns:    nothing; a context is immutable and reference-counted.
 * Threads: any.
 * Fails:   returns NULL when out of memory, so that the work continues without a trace. */
#ifndef BASE_TRACE_H
#define BASE_TRACE_H

#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>

#define TRACE_ID_TEXT   33u  /* 32 hex digits and a zero byte */
#define TRACEPARENT_LEN 55u  /* in version 00 */
#define TRACESTATE_MAX  512u /* the length that section 3.3.1.5 requires; later members are dropped */
/* The text form of a context is its `traceparent`, followed by a space and its `tracestate` if it has one. */
#define TRACE_TEXT_MAX (TRACEPARENT_LEN + 1 + TRACESTATE_MAX)

enum trace_flag {
    TRACE_SAMPLED = 1,
    TRACE_RANDOM = 2, /* the trace id is random */
};

struct trace {
    _Atomic uint32_t refs;
    uint8_t flags; /* enum trace_flag */
    uint16_t state_len;
    uint64_t id[2]; /* the high half comes first */
    uint64_t span_id;
    char state[];
};

/* Returns a new context with one reference. */
struct trace *trace_new(const uint64_t id[2], uint64_t span_id, uint8_t flags, const char *state, size_t len);
/* Both accept NULL. */
static inline struct trace *trace_ref(struct trace *trace)
{
    if (trace) /* relaxed: the caller already has a reference. */
        atomic_fetch_add_explicit(&trace->refs, 1, memory_order_relaxed);
    return trace;
}
void trace_unref(struct trace *trace);

/* Returns the context of the two headers, or NULL if `parent` is not valid. An invalid `state` is ignored. */
struct trace *trace_from_headers(const char *parent, size_t parent_len, const char *state, size_t state_len);
/* Returns the context that has this text form, or NULL if the text is not valid. */
struct trace *trace_parse(const char *text, size_t len);
/* Writes the text form, without a zero byte, and returns its length. */
size_t trace_format(const struct trace *trace, char out[TRACE_TEXT_MAX]);
/* Writes the trace id and returns `out`, or returns NULL if `trace` is NULL. */
const char *trace_format_id(const struct trace *trace, char out[TRACE_ID_TEXT]);

#endif
