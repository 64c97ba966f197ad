/* fields.h - reads a table into a struct, driven by a list of field descriptions. Supervisor specs, host
 * options and cluster configs are all read this way, so their error messages are consistent.
 * Owns:    nothing; memory allocated while reading a field belongs to the record.
 * Threads: any; each reader is used by one thread.
 * Fails:   ERR_NOMEM, or the code of the error described in `error`. */
#ifndef TERM_FIELDS_H
#define TERM_FIELDS_H

#include <stddef.h>
#include <stdint.h>
#include "term/build.h"
#include "term/read.h"

/* The maximum length of an id, name or selector name. */
#define FIELD_MAX_NAME 255u

struct field_error {
    int code;
    /* The path of the field, such as `children[2].restart` or `cluster.secret`; empty for the top-level
     * value. */
    char field[192];
    char child_id[256]; /* the id of the affected child; empty if there is none, or it has no id */
    char message[704];  /* a message that names the field, the valid values and the actual value */
};

typedef void (*field_report)(void *ctx, const struct field_error *error);

struct fields {
    struct field_error *error;
    int code;              /* error code for an invalid value or an unknown key */
    field_report on_error; /* called for every error; if NULL, reading stops at the first error */
    void *ctx;
    const char *whole; /* name of the top-level value (empty path) in messages; may be NULL */
    char path[sizeof(((struct field_error *)0)->field)];
    const char *child_id; /* id of the innermost child that has one; not zero-terminated */
    size_t child_id_len;
};

struct string_list {
    char **items;
    size_t count;
};
void string_list_fini(struct string_list *list);
int string_list_push(struct string_list *list, const char *s, size_t len);
void string_list_write(struct build *b, const struct string_list *list);

/* A copy of one encoded value. */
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
    FIELD_REGISTERED, /* char *: a process name, which must not begin with '<' as a pid does */
    FIELD_WORD,       /* an enum: the word's index in `words` */
    FIELD_TIME,       /* uint64_t: milliseconds (at least `least`), rounded up; UINT64_MAX for "infinity" */
    FIELD_NUMBER,     /* double from `least` to `most` */
    FIELD_COUNT,      /* uint64_t: a whole number from `least` to `most` */
    FIELD_TERM,       /* struct term_copy */
    FIELD_TABLE,      /* a nested table: the fields listed in `table` are read into the same record */
    FIELD_LATER,      /* no storage: the value is skipped, and the caller reads it later */
    FIELD_OWN,        /* any type: the `read` callback consumes exactly one value */
};

struct field {
    const char *name;
    enum field_type type;
    size_t at;      /* offset in the record */
    uint32_t mark;  /* the flag to set in `given` if the field is present */
    bool is_secret; /* FIELD_STRING: an error does not show the value */
    double least;
    double most;
    const char *expected;     /* describes valid values; if NULL, the type's default is used */
    const char *const *words; /* FIELD_WORD: the valid words, NULL-terminated */
    int (*read)(struct fields *x, struct read *r, void *target);
    const struct field *table;
    size_t table_count;
    /* Validates the record after the value has been read; `r` is at the start of the value. May be NULL. */
    int (*check)(struct fields *x, const struct read *r, void *record);
    const char *value; /* command line help: the name of the option's value */
    const char *help;  /* command line help: the option's description */
};

/* `path` is the path of the value to be read, or "". */
void fields_init(struct fields *x, struct field_error *error, int code, const char *path);

/* Extends the path and returns a value that fields_leave uses to restore the previous path. A path that is
 * too long is truncated. */
size_t fields_enter(struct fields *x, const char *key);
size_t fields_enter_index(struct fields *x, uint32_t index);
void fields_leave(struct fields *x, size_t mark);

/* Records an error at the current path and returns its code. */
int fields_fail(struct fields *x, int code, const char *format, ...) __attribute__((format(printf, 3, 4)));
int fields_no_memory(struct fields *x);
/* Records the error "expected <expected>, got <the value at r>" with the code x->code. */
int fields_wrong(struct fields *x, const struct read *r, const char *expected);
/* Call this after an error in the value at `value`. Returns true if reading should continue. Reading
 * continues when x->on_error is collecting all errors. `r` is then positioned after the invalid value. */
bool fields_recover(struct fields *x, struct read *r, const struct read *value);

/* Reads all entries of the table at `r` into the record. Unknown and duplicate keys are errors. `given` (may
 * be NULL) receives the `mark` flags of the fields that were present. */
int fields_read(struct fields *x, struct read *r, const struct field *list, size_t count, void *record,
                uint32_t *given);
/* Reads one value according to the field's type. */
int fields_value(struct fields *x, struct read *r, const struct field *f, void *record);
/* Reads the header of a list, which is an array or an empty table. */
int fields_list(struct fields *x, struct read *r, const char *expected, uint32_t *count);
/* If the next value is the string `word`, skips it and returns true. */
bool fields_is(struct read *r, const char *word);
/* Like fields_is, for the string "infinity" and the number inf. */
bool fields_is_infinity(struct read *r);
/* A `check` callback that accepts a table with named fields, or an empty table. */
int fields_check_map(struct fields *x, const struct read *r, void *record);

/* Writes the record as a map that fields_read accepts. Bool, word and count fields are always written.
 * Strings, lists, terms and tables are written only if they are set. */
void fields_write(struct build *b, const struct field *list, size_t count, const void *record);
/* Frees the record's strings, lists and terms, and zeroes them. */
void fields_free(const struct field *list, size_t count, void *record);

#endif
