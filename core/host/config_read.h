/* config_read.h - reads configuration maps field by field, with errors that name the field and the nearest
 * known key.
 * Owns:    nothing; what a field's reader allocates is its target's.
 * Threads: any; pure.
 * Fails:   ERR_CONFIG, ERR_NODEID, ERR_NOMEM, described in `error`. */
#ifndef HOST_CONFIG_READ_H
#define HOST_CONFIG_READ_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include "base/buf.h"
#include "term/build.h"
#include "term/read.h"

struct config_error {
    int code;
    char field[128];   /* "cluster.secret", "nodes[2].id"; empty: the whole */
    char message[512]; /* for people; begins with the field */
};

typedef void (*config_tell)(void *ctx, const struct config_error *error);

struct config_reader {
    struct config_error *error;
    config_tell tell; /* gets each error; NULL: reading ends at the first */
    void *ctx;
    char path[128];
};

/* The type of a field. */
enum config_type {
    CONFIG_TEXT,  /* char * */
    CONFIG_BOOL,  /* bool */
    CONFIG_COUNT, /* uint64_t from `least` to `most` */
    CONFIG_WORD,  /* int: the word's place in `words` */
    CONFIG_TEXTS, /* struct config_list */
    CONFIG_TERM,  /* struct config_term */
    CONFIG_TABLE, /* the fields of `table`, in the same target */
    CONFIG_OWN,   /* read by the field's own function, `read` */
};

struct config_field {
    const char *name;
    enum config_type type;
    size_t offset; /* in the target */
    uint64_t least;
    uint64_t most;
    const char *const *words; /* up to NULL */
    const char *expected;     /* one of the words, as people say it */
    const struct config_field *table;
    size_t table_count;
    /* Takes exactly one value. */
    int (*read)(struct config_reader *x, struct read *r, const struct config_field *field, void *target);
    /* Checks the value after it was read; r is at its beginning. May be NULL. */
    int (*check)(struct config_reader *x, const struct read *r, const struct config_field *field,
                 void *target);
    /* For the help of the command line, where - stands for _: the name of the value, and the field's
     * purpose. */
    const char *value;
    const char *help;
};

/* A list of texts. */
struct config_list {
    char **items;
    size_t count;
};
void config_list_fini(struct config_list *list);
int config_list_push(struct config_list *list, const char *s, size_t len);

/* A copy of one value's bytes. */
struct config_term {
    uint8_t *data;
    size_t len;
};

void config_reader_init(struct config_reader *x, struct config_error *error, const char *path);
int config_fail(struct config_reader *x, int code, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
/* Names one more step of the path; the mark takes it back. */
size_t config_enter(struct config_reader *x, const char *key);
size_t config_enter_index(struct config_reader *x, uint32_t index);
void config_leave(struct config_reader *x, size_t mark);
/* "expected <expected>, got <value>". */
int config_wrong(struct config_reader *x, const struct read *r, const char *expected);

/* Called after an error in the value at `value`. True when all errors are to be told: then r stands behind
 * the value. An error is told once. */
bool config_goes_on(struct config_reader *x, struct read *r, const struct read *value);

/* All entries of the map at r. `what` names the table in errors ("a cluster configuration"). */
int config_read_table(struct config_reader *x, struct read *r, const char *what,
                      const struct config_field *fields, size_t count, void *target);

/* Reads one value into its field. */
int config_read_field(struct config_reader *x, struct read *r, const struct config_field *f, void *target);
/* A check: the value is a table with named fields, or empty. */
int config_check_map(struct config_reader *x, const struct read *r, const struct config_field *f,
                     void *target);
/* The fields that are set, as a map that can be read again; without those of type OWN. */
void config_write_table(struct build *b, const struct config_field *fields, size_t count, const void *target);
/* The value of a COUNT, BOOL or WORD as the command line has it. */
void config_show(const struct config_field *f, const void *target, char *out, size_t size);
/* Frees the memory of the fields and zeroes them. */
void config_free(const struct config_field *fields, size_t count, void *target);

/* The name among `names` most like `word`, or NULL when none is near. */
const char *config_nearest(const char *word, size_t len, const char *const *names, size_t count);

#endif
