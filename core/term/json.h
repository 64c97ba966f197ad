/* json.h - converts between JSON text and encoded values.
 * Threads: any; everything here is pure.
 * Fails:   ERR_FORMAT, ERR_TOODEEP, ERR_NOMEM, ERR_TOOLARGE.
 * Values survive a round trip. An integer beyond 2^53 is read as a string of its digits, so a double of that
 * size is written with an exponent. JSON null is preserved as EXT_NULL, and every list is marked as one
 * (types.h). While it runs, the parser needs a copy of the text, and 16 bytes for each key and value. */
#ifndef TERM_JSON_H
#define TERM_JSON_H

#include "base/buf.h"
#include "term/build.h"

/* The treatment of an object's null fields. A null in a list, or on its own, is always kept. */
enum json_nulls {
    JSON_KEEP_NULLS,
    JSON_OMIT_NULLS, /* the field's value is nil, so a Lua table does not have the field */
};

/* Parses the whole text as one JSON value and appends the value to `out`. On failure, *why describes the
 * error and *at is the byte offset of the error. To bound the memory that the value takes in Lua, fails with
 * ERR_TOOLARGE beyond 180,000 lists and objects for each MiB of text. A shorter text counts as one MiB. */
int json_read(struct build *out, const char *text, size_t len, enum json_nulls nulls, const char **why,
              size_t *at);
/* Like json_read with JSON_KEEP_NULLS, but allows any number of lists and objects. */
int json_read_trusted(struct build *out, const char *text, size_t len, const char **why, size_t *at);
/* Like json_read_trusted, for a value that dozor has saved. Reads every number as a number,
 * because jsonb writes 1e18 as digits, and marks only empty lists. The result may be too deep for term_check. */
int json_read_saved(struct build *out, const char *text, size_t len, int max_depth);
/* Appends the JSON text of a value that has passed term_check. Pids and 64-bit integers are written as
 * strings. NaN, infinities and holes in lists are written as null. Each byte that is not valid UTF-8 is
 * written as U+FFFD (RFC 8259, section 8.1). */
int json_write(struct buf *out, const uint8_t *data, size_t len);
int json_write_string(struct buf *out, const char *s, size_t len);

#endif
