/* term.h - validates encoded values and formats them as human-readable text.
 * Threads: any; everything here is pure.
 * Fails:   ERR_FORMAT, ERR_TOOLARGE, ERR_TOODEEP. */
#ifndef TERM_TERM_H
#define TERM_TERM_H

#include <stddef.h>
#include <stdint.h>
#include "term/types.h"

/* Checks that [data, data+len) is exactly one value within the limits. Also checks that pids and refs are
 * well-formed and that no map key is nil or NaN. All data received from a socket is checked here once, before
 * any other code reads it. */
int term_check(const uint8_t *data, size_t len, unsigned flags);

/* These functions check the syntax of a pid or ref. The name must match [A-Za-z0-9][A-Za-z0-9_-]{0,63}. The
 * host must not contain '/', '>', '@' or control characters. The port must be in 0..65535. Numbers are decimal
 * without leading zeros. */
bool term_is_pid(const char *s, size_t len);
bool term_is_ref(const char *s, size_t len);

/* Formats a value in Lua-like syntax for logs and events: {1, 2, code = "x"}. Writes at most `cap` bytes,
 * including the terminating zero; truncated output ends with "...". Returns the length written. */
size_t term_print(const uint8_t *data, size_t len, char *out, size_t cap);
/* Like term_print, but omits values that may be credentials: see secret.h. Of an HTTP message's body that is
 * neither JSON nor a form, only the size is shown. */
size_t term_print_redacted(const uint8_t *data, size_t len, char *out, size_t cap);

/* Formats the short form of an exit reason, as used in events. A string is written without escapes, except
 * that each zero byte is replaced by UTF8_NUL_SYMBOL. A table that has a `code` is represented by that code.
 * If the code is "error" or is not a string, the table's `message` is used instead. Anything else is
 * formatted by term_print_redacted. Returns the length written. */
size_t term_reason_text(const uint8_t *data, size_t len, char *out, size_t cap);
/* True if the error only reports that a process or the host was shut down. */
bool term_is_by_shutdown(const uint8_t *data, size_t len);
/* Formats a complete exit reason the way Lua displays the error: location, code, message, and the chain of
 * causes down to the root cause. Returns the length written. */
size_t term_error_text(const uint8_t *data, size_t len, char *out, size_t cap);
/* Formats the combined traceback of an exit reason: the traceback of the root cause, followed by the calls
 * that led to the root cause. Writes "" if there is no traceback. Returns the length written. */
size_t term_traceback(const uint8_t *data, size_t len, char *out, size_t cap);

#endif
