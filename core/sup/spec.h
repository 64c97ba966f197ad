/* spec.h - a supervisor's specification, checked and with every default filled in.
 * Owns:    a sup_spec owns all it points to, nested specs too; sup_spec_delete frees it.
 * Threads: any; a spec never changes after it was read.
 * Fails:   ERR_SPEC, ERR_DUPLICATECHILD, ERR_SIMPLE, ERR_NOTEMPLATE, ERR_NOMEM; `error` then says where and
 *          why, and nothing is left behind. The bytes have passed term_check(TERM_ALLOW_FUNCTIONS). */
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

/* What a spec is read for. A *part* runs the units of a shared supervisor that one node holds: see units.h. */
enum sup_role {
    ROLE_PLAIN,     /* supervisor.start */
    ROLE_UNITS,     /* a part in which each child is a unit */
    ROLE_TREE_PART, /* a part whose only child is the spec itself, as a supervisor */
    ROLE_TREE,      /* that child: a plain supervisor whose spec may have the fields of supervisor.ensure */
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

/* Fields that a child's spec named. */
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
    struct dz_selector selector; /* with GIVEN_SELECTOR, else the supervisor's counts */
    bool brutal_kill;
    uint64_t shutdown_ms; /* 0 when brutal_kill */
    uint64_t start_local_ms;
    uint64_t start_remote_ms;
    uint64_t mailbox_messages; /* 0: the default */
    uint64_t mailbox_bytes;    /* 0: the default */
    bool significant;
    bool own_worker; /* each of its processes runs on a worker of its own */
    /* Path of the first function or behaviour table in the spec, nested specs included, which keeps the
     * child on its host. NULL: any node may run it. */
    char *function_at;
    struct backoff backoff;
    const uint8_t *source; /* its term: inside the supervisor's source, or behind this struct */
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
    char *function_at; /* as a child's; selector functions count, too */
    uint8_t *source;
    size_t source_len;
    size_t selector_at; /* of `node_selector` in the source, where a search may pass all children; 0: none */
};

int sup_spec_read(struct sup_spec **out, const uint8_t *data, size_t len, struct field_error *error);
/* The same for any role. */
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
/* Tells of every error in a spec; returns the first one's code. */
int sup_spec_check(const uint8_t *data, size_t len, field_report tell, void *ctx);
/* The same for ROLE_UNITS or ROLE_TREE. */
int sup_spec_check_as(enum sup_role role, const uint8_t *data, size_t len, field_report tell, void *ctx);
void sup_spec_delete(struct sup_spec *spec);

/* One child for start_child of a supervisor with this spec (the strategy is not simple_one_for_one). */
int child_spec_read(struct child_spec **out, const struct sup_spec *parent, const uint8_t *data, size_t len,
                    struct field_error *error);
void child_spec_delete(struct child_spec *spec);

/* Appends the error as the table Lua raises: code, message, field, child_id. */
int spec_error_encode(const struct field_error *error, struct buf *out);

#endif
