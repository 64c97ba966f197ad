/* state_json.h - converts between encoded values and the JSON in which SQL databases store saved state.
 * Threads: any; everything here is pure.
 * Fails:   ERR_FORMAT, ERR_TOODEEP, ERR_NOMEM.
 * Unlike json.h, this conversion loses nothing but the sign of -0. Plain values are plain JSON. Any other
 * value is wrapped where it occurs:
 *
 *     {"$bytes": "00ff"}        a string that contains NUL or is not valid UTF-8, in hexadecimal
 *     {"$number": "nan"}        also "inf" and "-inf"
 *     {"$int64": "-7"}          a boxed integer; also "$uint64"
 *     {"$nil": true}            nil, because JSON's null stands for EXT_NULL
 *     {"a": 1, "$pairs": [[5, "x"]]}
 *                               "$pairs" lists the entries whose key is not a plain string, or begins with $
 *
 * A pid or a ref becomes a string, which is what it is in Lua. */
#ifndef TERM_STATE_JSON_H
#define TERM_STATE_JSON_H

#include "base/buf.h"
#include "term/build.h"
#include "term/read.h"

/* Appends the JSON text of the reader's next value, which must have passed term_check. */
int state_json_write(struct buf *out, struct read *r);
/* Appends the JSON text of a string. */
int state_json_write_string(struct buf *out, const char *s, size_t len);
/* The inverse of state_json_write. The database may have reordered keys and respelled numbers. The result has
 * not passed term_check. */
int state_json_read(struct build *out, const char *text, size_t len);
/* Returns the size of an encoded value for the store's limits: its length, plus about one byte for each power
 * of ten of a number above 1e20 or below 1e-20. PostgreSQL writes numbers without an exponent, so 5e-324 has
 * 326 characters there. The JSON text is at most a small multiple of this size. Accepts any bytes. */
size_t state_json_size(const uint8_t *data, size_t len);

#endif
