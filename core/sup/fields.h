/* fields.h - reads tables whose fields are listed, with errors that say where, what, and what instead.
 * Threads: any; a reader belongs to one.
 * Fails:   ERR_NOMEM, or the code of the error described in `error`. */
#ifndef SUP_FIELDS_H
#define SUP_FIELDS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include "sup/types.h"
#include "term/read.h"

/* The longest id, name or selector name. */
#define SPEC_MAX_NAME 255u

struct fields {
    struct spec_error *error;
    spec_tell tell; /* gets every error; NULL: reading ends at the first one */
    void *ctx;
    char path[sizeof(((struct spec_error *)0)->field)];
    const char *child_id; /* not terminated; the innermost child that has an id */
    size_t child_id_len;
};

/* The C type that a field is read into. */
enum field_type {
    FIELD_BOOL,       /* bool */
    FIELD_NAME,       /* char *: 1 to 255 bytes */
    FIELD_REGISTERED, /* char *: a name for a process, which does not begin as a pid does */
    FIELD_WORD,       /* an enum: the word's place in `words` */
    FIELD_TIME,       /* uint64_t: milliseconds from `least` on, rounded up, or TIME_INFINITY */
    FIELD_NUMBER,     /* double from `least` to `most` */
    FIELD_COUNT,      /* uint64_t: a whole number from `least` to `most` */
    FIELD_LATER,      /* nothing: the value is skipped, and read later from the table's bytes */
    FIELD_OWN,        /* anything: `read` takes exactly one value */
};

struct field {
    const char *name;
    enum field_type type;
    size_t at;     /* offset in the record */
    uint32_t mark; /* set in `given` when the field is there */
    double least;
    double most;
    const char *expected;     /* describes valid values; NULL: the type's own text */
    const char *const *words; /* FIELD_WORD: up to NULL */
    int (*read)(struct fields *x, struct read *r, void *target);
};

void fields_init(struct fields *x, struct spec_error *error);

/* Extends the path; the mark restores it. A path that is too long is cut. */
size_t fields_enter(struct fields *x, const char *key);
size_t fields_enter_index(struct fields *x, uint32_t index);
void fields_leave(struct fields *x, size_t mark);

/* Describes an error at the present path and returns its code. */
int fields_fail(struct fields *x, int code, const char *format, ...) __attribute__((format(printf, 3, 4)));
int fields_no_memory(struct fields *x);
/* "got <the value at r>, expected <expected>", ERR_SPEC. */
int fields_wrong(struct fields *x, const struct read *r, const char *expected);
/* After an error in the value at `value`: true when reading goes on, because every error is wanted. r then
 * stands behind the value. */
bool fields_go_on(struct fields *x, struct read *r, const struct read *value);

/* All entries of the table at r into the record. Unknown and repeated keys are errors. `given` (may be NULL) gets
 * the marks of the fields that were there. */
int fields_read(struct fields *x, struct read *r, const struct field *list, size_t count, void *record,
                uint32_t *given);
/* One value, as the field's type says. */
int fields_value(struct fields *x, struct read *r, const struct field *f, void *record);
/* The head of a list: an array, or a table without entries. */
int fields_list(struct fields *x, struct read *r, const char *expected, uint32_t *count);
/* Skips the value and returns true if it is this string. */
bool fields_is(struct read *r, const char *word);
/* The same for "infinity" and inf. */
bool fields_is_infinity(struct read *r);

#endif
