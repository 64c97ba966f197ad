/* term.h - whether bytes are one well-formed value, and values as text for people.
 * Threads: any; everything here is pure.
 * Fails:   ERR_FORMAT, ERR_TOOLARGE, ERR_TOODEEP. */
#ifndef TERM_TERM_H
#define TERM_TERM_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include "term/types.h"

/* Checks that [data, data+len) is exactly one value within the limits; pids and refs have their fixed form,
 * map keys are not nil or NaN. Everything that came over a socket passes here once, before anyone else reads
 * it. */
int term_check(const uint8_t *data, size_t len, unsigned flags);

/* The fixed forms. A name is [A-Za-z][A-Za-z0-9_-]{0,63}, a host has no '/', '>', '@' or control byte, a port
 * is 0..65535, numbers are decimal without leading zeros. */
bool term_is_pid(const char *s, size_t len);
bool term_is_ref(const char *s, size_t len);

/* Readable text of a value for logs and events, Lua-like: {1, 2, code = "x"}; at most `cap` bytes with the
 * zero byte, cut with "...". Returns the length written. */
size_t term_print(const uint8_t *data, size_t len, char *out, size_t cap);
/* The same without the values of the HTTP headers that carry credentials. */
size_t term_print_redacted(const uint8_t *data, size_t len, char *out, size_t cap);

/* The short text of an exit reason as events carry it: a string as it is, a table's `message` when its code
 * is "error" or not a string, else its `code`, else term_print. Returns the length written. */
size_t term_reason_text(const uint8_t *data, size_t len, char *out, size_t cap);
/* True for an error that only says that a process or the host was shut down. */
bool term_is_by_shutdown(const uint8_t *data, size_t len);
/* The whole of an exit reason for people, as an error reads in Lua: where, code, message, and what was behind it, down to
 * the first cause. Returns the length written. */
size_t term_error_text(const uint8_t *data, size_t len, char *out, size_t cap);
/* The traceback of an exit reason: that of its first cause, then the calls that led there, as one. "" when there is none.
 * Returns the length written. */
size_t term_traceback(const uint8_t *data, size_t len, char *out, size_t cap);

#endif
