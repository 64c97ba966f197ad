/* read.h - decodes values from bytes, without copying.
 * Owns:    nothing; strings point into the input.
 * Threads: each reader is used by one thread.
 * Fails:   ERR_FORMAT for malformed or truncated input, ERR_TOODEEP; on failure the cursor does not move.
 *          Callers that have validated the input with term_check may treat errors as impossible. */
#ifndef TERM_READ_H
#define TERM_READ_H

#include <stddef.h>
#include <stdint.h>
#include "term/types.h"

struct read {
    const uint8_t *at;
    const uint8_t *end;
};

struct value {
    enum term_type type;
    union {
        bool boolean; /* BOOL: the value; NIL: true for JSON's null */
        int64_t integer;
        uint64_t uinteger;
        double number;
        uint32_t count; /* number of elements (ARRAY) or pairs (MAP) that follow in the input */
        struct {
            const char *bytes; /* STRING, PID, REF, FUNCTION (13 bytes: see types.h) */
            uint32_t len;
        } str;
    } as;
};

void read_init(struct read *r, const uint8_t *data, size_t len);
bool read_at_end(const struct read *r);
/* Reads the next scalar, or the header of the next array or map. */
int read_next(struct read *r, struct value *out);
/* Reads the next value without moving the cursor. */
int read_peek(const struct read *r, struct value *out);
/* Skips one whole value. `data` and `len` (may be NULL) receive its encoded bytes. */
int read_skip(struct read *r, const uint8_t **data, size_t *len);

/* True if the value `v`, read from `at`, is a TERM_EMPTY_LIST. */
static inline bool read_is_empty_list(const uint8_t *at, const struct value *v)
{
    return v->type == TERM_ARRAY && v->as.count == 0 && *at != 0x90;
}

/* Reads the next value if it is encoded as a MessagePack uint 8, uint 16 or uint 32, which is the usual form
 * of a counter or an id. This function is a fast path for loops. For any other encoding, including the
 * one-byte form of 0 to 127, it returns false and consumes nothing. The caller must then use a general
 * function such as read_next. */
static inline bool read_usual_uint(struct read *r, uint32_t *out)
{
    const uint8_t *p = r->at;
    size_t left = (size_t)(r->end - p);

    /* Each branch advances the cursor by a constant size. By predicting the branch, the processor can
     * therefore find where the next value of a list begins before it has loaded the current value's tag. */
    if (left >= 5 && *p == 0xce) {
        *out = (uint32_t)p[1] << 24 | (uint32_t)p[2] << 16 | (uint32_t)p[3] << 8 | p[4];
        r->at += 5;
    } else if (left >= 3 && *p == 0xcd) {
        *out = (uint32_t)p[1] << 8 | p[2];
        r->at += 3;
    } else if (left >= 2 && *p == 0xcc) {
        *out = p[1];
        r->at += 2;
    } else {
        return false;
    }
    return true;
}

/* Typed reads. If the next value has another type, they return ERR_FORMAT and do not move the cursor. */
int read_string(struct read *r, const char **s, size_t *len);
int read_int(struct read *r, int64_t *v); /* also accepts a float with an exact integer value */
int read_uint(struct read *r, uint64_t *v);
int read_number(struct read *r, double *v); /* INT, UINT or FLOAT */
int read_bool(struct read *r, bool *v);
int read_array(struct read *r, uint32_t *count);
int read_map(struct read *r, uint32_t *count);

/* Looks up a string key in the map at `data` and sets `value` to the bytes of the key's value. Returns false
 * if the key is missing or the input is not a map. */
bool read_find(const uint8_t *data, size_t len, const char *key, struct read *value);
/* Finds a field and reads it as a string. */
bool read_find_string(const uint8_t *data, size_t len, const char *key, const char **s, size_t *slen);
bool read_find_int(const uint8_t *data, size_t len, const char *key, int64_t *v);
/* Returns the number of an error table's `code`, or `other` if it has none or an application's own. */
int read_error_code(const uint8_t *data, size_t len, int other);
/* True if the field exists and is `true`. */
bool read_field_is_true(const uint8_t *data, size_t len, const char *key);
/* True if the field exists and is the string `word`. */
bool read_field_is(const uint8_t *data, size_t len, const char *key, const char *word);

#endif
