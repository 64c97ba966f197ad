/* selector.h - chooses the node on which a child is placed.
 * Owns:    nothing.
 * Threads: any; everything here is pure. */
#ifndef SUP_SELECTOR_H
#define SUP_SELECTOR_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include "sup/types.h"

/* The kinds that a spec names by a keyword come first, in the order of `words` in read_selector (spec.c). */
enum selector_kind {
    SELECT_LOCAL_FIRST,
    SELECT_LOCAL,
    SELECT_ROUND_ROBIN,
    SELECT_LEAST_LOADED,
    SELECT_RANDOM,
    SELECT_HASH,
    SELECT_NODE,     /* `name` is the node id */
    SELECT_NAMED,    /* `name` identifies a registered selector function */
    SELECT_FUNCTION, /* `function` */
};

struct dz_selector {
    enum selector_kind kind;
    char *name;
    struct sup_function function;
};

/* A node as a selector sees it. In lists the local node comes first, then peers by id. */
struct candidate {
    uint32_t node; /* index */
    const char *id;
    bool local;
    bool connected; /* always true for the local node */
    bool draining;
    uint32_t process_count; /* last reported */
    uint32_t placed_since;  /* processes placed on the node since that report */
    bool down;              /* lost, not merely unresponsive; such nodes are listed last */
};

/* The interface through which the state machine gets the list of nodes. */
struct sup_nodes {
    /* Sets *out to the current nodes and returns their number. They stay valid until the next call. */
    size_t (*get)(struct sup_nodes *nodes, const struct candidate **out);
};

/* Represents the local node in `pinned_to`, because the node's id changes when it joins or leaves a
 * cluster. */
#define SELECTOR_HERE 1u

struct node_set {
    uint32_t count;
    uint32_t nodes[]; /* indexes */
};

struct selector_query {
    const struct candidate *nodes;
    size_t count;
    const char *child_id;            /* for SELECT_HASH */
    uint32_t excluded;               /* index of a node that may not be chosen, SUP_NO_NODE: none */
    const struct node_set *declined; /* nodes that cannot run this child; may be NULL */
    uint64_t pinned_to; /* selector_hash of the only node that has the child's saved state; 0: none */
    bool local_only;    /* the spec holds functions: only this host can run it */
};

/* FNV-1a of an id. */
uint64_t selector_hash(const char *id, size_t len);
/* Rendezvous hashing (Thaler and Ravishankar, 1996): a key belongs to the node with the highest score. Both
 * arguments come from selector_hash. All nodes of a cluster must compute the same scores. */
uint64_t selector_score(uint64_t key_hash, uint64_t node_hash);
/* True if the selectors may choose nodes[i]. */
bool selector_fits(const struct selector_query *query, size_t i);

/* Results of selector_choose other than a node. */
#define SELECTOR_ASK 1 /* a selector function must choose; see selector_check_answer */

/* Chooses a node. `counter` is the state of round_robin; `random` is 64 unpredictable bits. Returns:
 *  - OK: the node is nodes[*chosen].
 *  - SELECTOR_ASK: a selector function must choose.
 *  - ERR_NONODE: no node is eligible; *cause is the reason, as a static string.
 *  - ERR_SPEC: only the functions in the spec prevent the child from running on its node; *cause is set
 *    too. */
int selector_choose(const struct dz_selector *selector, const struct selector_query *query, uint64_t *counter,
                    uint64_t random, size_t *chosen, const char **cause);

/* Like selector_choose, but checks the node id that a selector function returned (NULL for nil). */
int selector_check_answer(const struct selector_query *query, const char *answer, size_t *chosen,
                          const char **cause);

/* Writes the reason why each node cannot run the child, truncated to `size` bytes. For example:
 * "a@h:1: the node is draining; b@h:2: ...". */
void selector_explain(const struct selector_query *query, char *out, size_t size);

#endif
