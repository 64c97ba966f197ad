/* args.h - lists of arguments: up to their largest integer key, holes filled with nil.
 * Fails:   ERR_SPEC for what is no list or too long, ERR_NOMEM; the error says which. */
#ifndef SUP_ARGS_H
#define SUP_ARGS_H

#include "base/buf.h"
#include "term/fields.h"

/* The longest list. */
#define SPEC_MAX_ARGS 1000u

/* Appends to `out` one array: the elements of the list `base`, then those of `more`. */
int args_join(struct buf *out, const uint8_t *base, size_t base_len, const uint8_t *more, size_t more_len,
              struct field_error *error);
/* The list at r as one array; the caller owns it. */
int args_read(struct fields *x, struct read *r, uint8_t **out, size_t *len);

#endif
