/* fields.h - reads a table into a struct, from a list of its fields. Supervisor specs, host options and
 * cluster configs are read this way, so their errors have one wording.
 * Owns:    nothing; what a field's reader allocates belongs to the record.
 * Threads: any; a reader belongs to one.
 * Fails:   ERR_NOMEM, or the code of the error described in `error`. */
#ifndef TERM_FIELDS_H
#define TERM_FIELDS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include "term/build.h"
#include "term/read.h"

/* The longest id, name or selector name. */
#define FIELD_MAX_NAME 255u

struct field_error {
    int code;
    /* Path: `children[2].restart`, `cluster.secret`; empty: the value itself. */
    char field[192];
    char child_id[256]; /* the child concerned, empty if none or unnamed */
    char message[704];  /* for people: the field, what would be valid, and the value */
};

typedef void (*field_report)(void *ctx, const struct field_error *error);

struct fields {
    struct field_error *error;
    int code;          /* of a wrong value or an unknown key */
    field_report tell; /* gets every error; NULL: reading ends at the first one */
    void *ctx;
    const char *whole; /* what messages call the value itself, whose path is empty; may be NULL */
    char path[sizeof(((struct field_error *)0)->field)];
    const char *child_id; /* not terminated; the innermost child that has an id */
    size_t child_id_len;
};

struct string_list {
    char **items;
    size_t count;
};
void string_list_fini(struct string_list *list);
int string_list_push(struct string_list *list, const char *s, size_t len);
void string_list_write(struct build *b, const struct string_list *list);

/* A copy of one value's bytes. */
struct term_copy {
    uint8_t *data;
    size_t len;
};

/* The C type that a field is read into. */
enum field_type {
    FIELD_BOOL,       /* bool */
    FIELD_STRING,     /* char *: not empty, without zero bytes */
    FIELD_STRINGS,    /* struct string_list */
    FIELD_NAME,       /* char *: 1 to 255 bytes */
    FIELD_REGISTERED, /* char *: a name for a process, which does not begin as a pid does */
    FIELD_WORD,       /* an enum: the word's place in `words` */
    FIELD_TIME,       /* uint64_t: milliseconds from `least` on, rounded up, or UINT64_MAX for "infinity" */
    FIELD_NUMBER,     /* double from `least` to `most` */
    FIELD_COUNT,      /* uint64_t: a whole number from `least` to `most` */
    FIELD_TERM,       /* struct term_copy */
    FIELD_TABLE,      /* the fields of `table`, in the same record */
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
    const struct field *table;
    size_t table_count;
    /* Checks the record after the value was read; r is at the value's beginning. May be NULL. */
    int (*check)(struct fields *x, const struct read *r, void *record);
    const char *value; /* for the help of a command line option: the name of its value, */
    const char *help;  /* and its purpose */
};

/* `path` is that of the value to be read, or "". */
void fields_init(struct fields *x, struct field_error *error, int code, const char *path);

/* Extends the path; the mark restores it. A path that is too long is cut. */
size_t fields_enter(struct fields *x, const char *key);
size_t fields_enter_index(struct fields *x, uint32_t index);
void fields_leave(struct fields *x, size_t mark);

/* Describes an error at the present path and returns its code. */
int fields_fail(struct fields *x, int code, const char *format, ...) __attribute__((format(printf, 3, 4)));
int fields_no_memory(struct fields *x);
/* "expected <expected>, got <the value at r>", with the reader's code. */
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
/* A `check`: the value is a table with named fields, or empty. */
int fields_check_map(struct fields *x, const struct read *r, void *record);

/* Writes the record as a map that fields_read accepts. It has the bools, words and counts, and those strings,
 * lists, terms and tables that are set. */
void fields_write(struct build *b, const struct field *list, size_t count, const void *record);
/* Frees the record's strings, lists and terms, and zeroes them. */
void fields_free(const struct field *list, size_t count, void *record);

#endif
