/* secret.h - recognizes credentials by their names, so that logs and events can omit them.
 * Threads: any; everything here is pure.
 * Fails:   never. When in doubt, these functions take too much for a credential rather than too little. */
#ifndef TERM_SECRET_H
#define TERM_SECRET_H

#include <stddef.h>

#define SECRET_MARK "<redacted>" /* is shown in place of a credential */

/* True if the name of a field contains a word such as "password" or "token". The beginning of a longer
 * word, as in "secretary", does not count. */
bool secret_is_field(const char *name, size_t len);
/* Like secret_is_field, for a parameter of a URL or a form. Short names such as "key" count as well. */
bool secret_is_parameter(const char *name, size_t len);
/* True unless the HTTP header is a common one that is known to carry no credential. */
bool secret_is_header(const char *name, size_t len);

/* Finds the first credential in JSON, a form, a URL or Lua source, which need not be well-formed: the value
 * after a name such as those above, or the password in "scheme://user:password@host". Sets [*from, *to) to
 * its bytes; *to is never 0. Takes linear time. `names` lists further fields, which must match exactly: each
 * ends with a zero byte, and an empty one ends the list. */
bool secret_find(const char *text, size_t len, const char *names, size_t *from, size_t *to);

#endif
