/* pid.h - process identity: pids, refs, and the table of the hosts they refer to.
 * Owns:    struct nodes: every host known to this host, with all the names it has had.
 * Threads: any; reads take no lock, while nodes_learn and nodes_end take the table's lock.
 * Fails:   ERR_FORMAT (malformed text), ERR_TOOLARGE (more than NODES_MAX names at once).
 *
 * Each run of a host is identified by a random number, its `life`. A pid contains that number, which alone
 * determines where the process runs. The text before the number is the name that the host had when the
 * process was created: "local@127.0.0.1:0" if it had no node id yet. A pid therefore stays valid and
 * compares equal on every node, even if the host's node id changes.
 *
 * Hosts exchange their names in the handshake. Parsing a pid never changes the table: a pid of an unknown
 * host gets the node NODE_UNKNOWN, which has no connection. */
#ifndef PROC_PID_H
#define PROC_PID_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <pthread.h>
#include "base/list.h"
#include "base/map.h"
#include "term/build.h"
#include "term/read.h"

#define LOCAL_NODE_ID "local@127.0.0.1:0"
#define NODE_ID_MAX   327 /* 64 + "@" + 255 + ":" + 5, and the zero byte */
#define NODES_MAX     65536u
#define NODE_UNKNOWN  UINT32_MAX
#define PID_TEXT_MAX  400 /* with the zero byte */
/* How long the records of a departed host are retained. Pointers to them stay valid for the same time
 * after their removal. */
#define NODES_KEEP_MS 3600000u

struct pid {
    uint32_t node; /* number of a name in `nodes`; 0: this host, before it had a node id */
    uint32_t slot; /* 0: no process */
    uint32_t gen;
};

struct ref {
    struct pid owner; /* the process whose mailbox the answer goes to */
    uint64_t num;     /* unique in the owner's host */
};

#define PID_NONE ((struct pid){0, 0, 0})

static inline bool pid_is_none(struct pid p)
{
    return p.slot == 0;
}
static inline bool pid_eq(struct pid a, struct pid b)
{
    return a.slot == b.slot && a.gen == b.gen && a.node == b.node;
}

/* One name of one host. */
struct node_entry {
    const char
        *_Atomic id; /* "name@host:port", zero-terminated. In a host's first entry: its current name. */
    uint64_t life;   /* the random number of the host's life */
    uint32_t number;
    uint32_t host; /* the number of the host's first name, "local@127.0.0.1:0", which stands for the host */
    uint32_t prefix_len;
    char prefix[NODE_ID_MAX + 24]; /* "<name@host:port/LIFE." */
    char text[NODE_ID_MAX];        /* the name itself */
    struct node_entry *next;       /* the host's next name */
    /* Used only in the entry of a host's first name: */
    _Atomic uint32_t named;  /* the number of the host's present name */
    _Atomic uint64_t route;  /* the session to the host; 0: none (cluster/routes.h) */
    atomic_bool unreachable; /* also describes that session */
    atomic_bool suspect;
    atomic_bool overrun;
    struct list ended; /* in nodes.ended or .removed */
    uint64_t ended_ms;
};

#define NODES_CHUNK 64u
struct node_cell {
    _Atomic(struct node_entry *) entry;
};

struct nodes {
    pthread_mutex_t lock;
    struct smap by_prefix; /* "name@host:port/LIFE" -> struct node_entry */
    struct map by_life;    /* -> the first name */
    /* By number modulo NODES_MAX. Numbers only grow, so none is used twice. */
    _Atomic(struct node_cell *) chunks[NODES_MAX / NODES_CHUNK];
    uint32_t count;
    uint32_t next;
    struct list ended;         /* departed hosts, oldest first */
    struct list removed;       /* no longer in the table; other threads may still read them */
    _Atomic uint32_t self;     /* number of this host's present name; new pids carry it */
    struct node_entry unknown; /* for NODE_UNKNOWN, and for numbers whose records are gone */
};

/* life: this host's random number; ERR_NOMEM. */
int nodes_init(struct nodes *n, uint64_t life);
void nodes_fini(struct nodes *n);
/* Records the current name of the host identified by `life`. `id` must be a well-formed node id; *host
 * receives the number that represents the host. Errors: ERR_NODEID, ERR_TOOLARGE, ERR_NOMEM. */
int nodes_learn(struct nodes *n, uint64_t life, const char *id, size_t len, uint32_t *host);
/* Notes that the host is gone. Its records are removed by the first such call after NODES_KEEP_MS, unless
 * the host is learnt again. */
void nodes_end(struct nodes *n, uint32_t host, uint64_t now_ms);
/* Gives this host its node id, which new pids carry; nodes_unname_self takes it away again. */
int nodes_name_self(struct nodes *n, const char *id);
void nodes_unname_self(struct nodes *n);

/* Returns the most recently seen host with this node id, or NODE_UNKNOWN. */
uint32_t nodes_find(const struct nodes *n, const char *id, size_t len);
/* Builds an array of strings with the former names of this host, oldest first. If there are very many,
 * only the most recent are listed. */
void nodes_build_former(const struct nodes *n, struct build *b);

/* True if the number has a record. Use it to validate numbers from external input. */
bool nodes_has(const struct nodes *n, uint32_t number);
/* Returns the table cell for a number, or NULL if its chunk was never allocated. */
static inline struct node_cell *nodes_cell(const struct nodes *n, uint32_t number)
{
    uint32_t at = number % NODES_MAX;
    /* acquire: pairs with the release in take_cell. */
    struct node_cell *chunk =
        atomic_load_explicit(&((struct nodes *)(uintptr_t)n)->chunks[at / NODES_CHUNK], memory_order_acquire);
    return chunk ? &chunk[at % NODES_CHUNK] : NULL;
}
/* Returns the entry for this number; never NULL. */
static inline struct node_entry *nodes_get(const struct nodes *n, uint32_t number)
{
    struct node_cell *cell = nodes_cell(n, number);
    /* acquire: pairs with the release in add_name. */
    struct node_entry *e = cell ? atomic_load_explicit(&cell->entry, memory_order_acquire) : NULL;
    return e && e->number == number ? e : (struct node_entry *)(uintptr_t)&n->unknown;
}
/* The number of the host that has this name; it is the same for all its names. 0: this host. */
static inline uint32_t nodes_resolve(const struct nodes *n, uint32_t number)
{
    return nodes_get(n, number)->host;
}
/* True for two pids of one process, whichever names of its host they carry. */
static inline bool pid_same(const struct nodes *n, struct pid a, struct pid b)
{
    return a.slot == b.slot && a.gen == b.gen &&
           (a.node == b.node || nodes_resolve(n, a.node) == nodes_resolve(n, b.node));
}
/* True for this host, and for one that has a session and is not suspect. Any thread; may be outdated at once. */
static inline bool nodes_is_connected(const struct nodes *n, uint32_t number)
{
    const struct node_entry *host = nodes_get(n, nodes_resolve(n, number));
    return nodes_resolve(n, number) == 0 || (atomic_load_explicit(&host->route, memory_order_relaxed) &&
                                             !atomic_load_explicit(&host->suspect, memory_order_relaxed));
}
static inline bool nodes_is_self(const struct nodes *n, uint32_t number)
{
    /* relaxed: every value that `self` ever had names this host. Most pids carry the present one. */
    return number == 0 ||
           number == atomic_load_explicit(&((struct nodes *)(uintptr_t)n)->self, memory_order_relaxed) ||
           nodes_resolve(n, number) == 0;
}
/* This host's node id ("local@127.0.0.1:0" without a cluster). */
const char *nodes_self_id(const struct nodes *n);

/* Parses "name@host:port". If it is malformed, returns ERR_NODEID and sets *why to a static string. The
 * returned lengths locate the name and the host within `id`. */
int node_id_parse(const char *id, size_t len, size_t *name_len, size_t *host_len, uint16_t *port,
                  const char **why);

/* Text forms; `out` has PID_TEXT_MAX bytes; the length without the zero byte is returned. */
size_t pid_format(const struct nodes *n, struct pid pid, char *out);
size_t ref_format(const struct nodes *n, struct ref ref, char *out);
/* Parse the text forms. Return ERR_FORMAT for malformed input. */
int pid_parse(const struct nodes *n, const char *s, size_t len, struct pid *pid);
int ref_parse(const struct nodes *n, const char *s, size_t len, struct ref *ref);

/* Encode a pid as a term, and decode it. */
void build_pid_of(struct build *b, const struct nodes *n, struct pid pid); /* nil for none */
int read_pid_of(struct read *r, const struct nodes *n, struct pid *pid);   /* nil gives none */

#endif
