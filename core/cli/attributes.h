/* attributes.h - a node's attributes on the command line. They are kept as an encoded map, which may be empty.
 * Threads: any; pure.
 * Fails:   ERR_CONFIG, ERR_NOMEM; the map is then unchanged. */
#ifndef CLI_ATTRIBUTES_H
#define CLI_ATTRIBUTES_H

#include "term/fields.h"

/* Sets the attribute that the text KEY=VALUE describes. After a failure, `why` has the reason. */
int attributes_set(struct term_copy *attributes, const char *text, struct buf *why);
/* Adds the entries of `more`, replacing those that have the same key. */
int attributes_merge(struct term_copy *attributes, const struct term_copy *more);

#endif
