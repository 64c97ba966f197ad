/* spec.h - a supervisor's specification, validated and with every default filled in.
 * Owns:    a sup_spec owns everything it points to, including nested specs; sup_spec_delete frees it.
 * Threads: any; a spec never changes after it has been read.
 * Fails:   ERR_SPEC, ERR_DUPLICATECHILD, ERR_SIMPLE, ERR_NOTEMPLATE, ERR_NOMEM; `error` then gives the
 *          location and the cause, and nothing stays allocated. The input must have passed
 *          term_check(TERM_ALLOW_FUNCTIONS). */
#ifndef SUP_SPEC_H
#define SUP_SPEC_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include "base/buf.h"
#include "base/map.h"
#include "sup/backoff.h"
#include "term/fields.h"
#include "sup/selector.h"
#include "sup/strategy.h"
#include "sup/types.h"

enum auto_shutdown {
    AUTO_NEVER,
    AUTO_ANY_SIGNIFICANT,
    AUTO_ALL_SIGNIFICANT,
};

/* The role for which a spec is read. A *part* runs one node's units of a shared supervisor: see units.h. */
enum sup_role {
    ROLE_PLAIN,     /* supervisor.start */
    ROLE_UNITS,     /* a part in which each child is a unit */
    ROLE_TREE_PART, /* a part whose only child is the spec itself, as a supervisor */
    ROLE_TREE, /* the child of a ROLE_TREE_PART: a plain supervisor that accepts supervisor.ensure fields */
};

/* restart_intensity.per_child */
enum per_child {
    PER_CHILD_IF_DURABLE,
    PER_CHILD_ALWAYS,
    PER_CHILD_NEVER,
};

enum child_kind {
    CHILD_BEHAVIOR,   /* `what`, or `function` (a table of one Lua state) when `what` is NULL */
    CHILD_SUPERVISOR, /* `supervisor` (inline), or `what` (a registered spec) when that is NULL */
    CHILD_FUNCTION,   /* `function` returns the pid */
};

/* Flags for the fields that a child's spec sets explicitly. */
enum child_given {
    GIVEN_ID = 1,
    GIVEN_BEHAVIOR = 2,
    GIVEN_SUPERVISOR = 4,
    GIVEN_START = 8,
    GIVEN_RESTART = 16,
    GIVEN_SELECTOR = 32,
    GIVEN_SHUTDOWN = 64,
    GIVEN_START_TIMEOUT = 128,
};

struct sup_spec;

struct child_spec {
    uint32_t given; /* enum child_given */
    char *id;       /* NULL in a child_template */
    enum child_kind kind;
    char *what;
    struct sup_function function;
    struct sup_spec *supervisor;
    const uint8_t *args; /* one array term, holes filled with nil */
    size_t args_len;
    uint8_t *given_args; /* owns `args`; NULL when none were given */
    char *name;          /* local registered name or NULL */
    char *global_name;   /* cluster-wide name or NULL */
    enum restart restart;
    struct dz_selector selector; /* used with GIVEN_SELECTOR; otherwise the supervisor's applies */
    bool brutal_kill;
    uint64_t shutdown_ms; /* 0 when brutal_kill */
    uint64_t start_local_ms;
    uint64_t start_remote_ms;
    uint64_t mailbox_messages; /* 0: the default */
    uint64_t mailbox_bytes;    /* 0: the default */
    bool significant;
    bool own_worker; /* each of its processes runs on a worker of its own */
    /* The path of the first function or behaviour table in the spec, including nested specs. Such a value
     * restricts the child to its host. NULL if any node may run the child. */
    char *function_at;
    struct backoff backoff;
    const uint8_t *source; /* the encoded spec: inside the supervisor's source, or after this struct */
    size_t source_len;
};

struct sup_spec {
    enum sup_role role;
    enum strategy strategy;
    struct dz_selector selector;
    struct child_spec *children;
    size_t child_count;
    struct smap by_id;                 /* the static children; in a part only */
    struct child_spec *child_template; /* simple_one_for_one only */
    uint32_t max_restarts;             /* INTENSITY_UNLIMITED for "infinity" */
    uint64_t within_ms;
    enum per_child per_child;
    bool rebalance;
    enum auto_shutdown auto_shutdown;
    char *name;        /* cluster-wide name or NULL */
    char *function_at; /* as in child_spec, but selector functions are included */
    uint8_t *source;
    size_t source_len;
    /* The offset of `node_selector` in `source`, or 0 if absent. Avoids a search past all the children. */
    size_t selector_at;
};

int sup_spec_read(struct sup_spec **out, const uint8_t *data, size_t len, struct field_error *error);
/* Like sup_spec_read, for any role. */
int sup_spec_read_as(struct sup_spec **out, enum sup_role role, const uint8_t *data, size_t len,
                     struct field_error *error);
static inline bool sup_spec_is_part(const struct sup_spec *spec)
{
    return spec->role == ROLE_UNITS || spec->role == ROLE_TREE_PART;
}
/* The selector that places this child. */
static inline const struct dz_selector *sup_spec_selector(const struct sup_spec *spec,
                                                          const struct child_spec *child)
{
    return child->given & GIVEN_SELECTOR ? &child->selector : &spec->selector;
}
/* Reports every error in a spec through `tell`. Returns the code of the first error. */
int sup_spec_check(const uint8_t *data, size_t len, field_report tell, void *ctx);
/* Like sup_spec_check, for ROLE_UNITS or ROLE_TREE. */
int sup_spec_check_as(enum sup_role role, const uint8_t *data, size_t len, field_report tell, void *ctx);
void sup_spec_delete(struct sup_spec *spec);

/* Reads a child spec for start_child. The strategy of `parent` must not be simple_one_for_one. */
int child_spec_read(struct child_spec **out, const struct sup_spec *parent, const uint8_t *data, size_t len,
                    struct field_error *error);
void child_spec_delete(struct child_spec *spec);

/* Appends the error as the table Lua raises: code, message, field, child_id. */
int spec_error_encode(const struct field_error *error, struct buf *out);

#endif
