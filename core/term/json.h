/* json.h - converts between JSON text and encoded values.
 * Threads: any; everything here is pure.
 * Fails:   ERR_FORMAT, ERR_TOODEEP, ERR_NOMEM, ERR_TOOLARGE, ERR_EXIST.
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

/* Parses the whole text, after any byte order mark, as one JSON value and appends the value to `out`. On failure,
 * *why describes the error and *at is its byte offset. To bound the memory that the value takes in Lua, fails with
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
 * written as U+FFFD (RFC 8259, section 8.1). Fails with ERR_EXIST if two keys of a map would have the same
 * text, as 1 and "1" do, because a reader would lose one of them. After a failure, `out` is unchanged. */
int json_write(struct buf *out, const uint8_t *data, size_t len);

/* What to do with a map in which two keys would have the same text. */
struct json_clash {
    bool uses_brackets; /* instead of failing, write that map's key 1 as "[1]"; for logs and reports */
    struct buf *key;    /* if not NULL, receives the text of the key, with its quotes */
};

int json_write_with(struct buf *out, const uint8_t *data, size_t len, const struct json_clash *clash);
int json_write_string(struct buf *out, const char *s, size_t len);

#endif
