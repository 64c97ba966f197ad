/* pid.h - process identity: pids, refs, and the table of the hosts they refer to.
 * Owns:    struct nodes, which lists every known host and all the names that each host has had.
 * Threads: any; reads take no lock, while nodes_learn and nodes_end take the table's lock.
 * Fails:   ERR_FORMAT (malformed text), ERR_TOOLARGE (more than NODES_MAX names at once).
 *
 * Each run of a host is identified by a random number, its host id. A pid contains that number, which alone
 * determines where the process runs. In a pid's string form, the number is preceded by the name that the host
 * had when the process was created. That name is "local@127.0.0.1:0" if the host had no node id yet. A pid
 * therefore stays valid and compares equal on every node, even if the host's node id changes.
 *
 * Hosts exchange their names in the handshake. Parsing a pid never changes the table. A pid of an unknown
 * host gets the node NODE_UNKNOWN, which has no connection. */
#ifndef PROC_PID_H
#define PROC_PID_H

#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>
#include <pthread.h>
#include "base/list.h"
#include "base/map.h"
#include "term/build.h"
#include "term/read.h"

#define LOCAL_NODE_ID "local@127.0.0.1:0"
#define NODE_ID_MAX   327 /* 64 + "@" + 255 + ":" + 5, plus the terminating NUL */
#define NODES_MAX     65536u
#define NODE_UNKNOWN  UINT32_MAX
#define PID_TEXT_MAX  400 /* including the terminating NUL */
/* How long the records of a departed host are retained. After a record is removed, pointers to the record
 * stay valid for another NODES_KEEP_MS. */
#define NODES_KEEP_MS 3600000u

struct pid {
    uint32_t node; /* identifies an entry in struct nodes; 0: this host, before it had a node id */
    uint32_t slot; /* 0: no process */
    uint32_t gen;
};

struct ref {
    struct pid owner; /* the process that receives the reply */
    uint64_t num;     /* unique within the owner's host */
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
    /* "name@host:port", NUL-terminated. In a host's first entry, this is the host's current name. */
    const char *_Atomic id;
    uint64_t host_id; /* the random number that identifies this run of the host */
    uint32_t number;
    uint32_t host; /* the number of the host's first name ("local@127.0.0.1:0"); identifies the host */
    uint32_t prefix_len;
    char prefix[NODE_ID_MAX + 24]; /* "<name@host:port/HOST_ID." */
    char text[NODE_ID_MAX];        /* the name itself */
    struct node_entry *next;       /* the host's next name */
    /* Used only in the entry of a host's first name: */
    _Atomic uint32_t named;  /* the number of the host's current name */
    _Atomic uint64_t route;  /* the session to the host; 0: none (cluster/routes.h) */
    atomic_bool unreachable; /* this flag and the next two describe the state of the session */
    atomic_bool suspect;
    atomic_bool overrun;
    _Atomic uint16_t version; /* the session's protocol version */
    struct list ended;        /* entry in nodes.ended or nodes.removed */
    uint64_t ended_ms;
};

#define NODES_CHUNK 64u
struct node_cell {
    _Atomic(struct node_entry *) entry;
};

struct nodes {
    pthread_mutex_t lock;
    struct smap by_prefix; /* "name@host:port/HOST_ID" -> struct node_entry */
    struct map by_host_id; /* host id -> the entry of the host's first name */
    /* The entries, indexed by number modulo NODES_MAX. Numbers only increase, so a number is never reused. */
    _Atomic(struct node_cell *) chunks[NODES_MAX / NODES_CHUNK];
    uint32_t count;
    uint32_t next;
    struct list ended;         /* departed hosts, oldest first */
    struct list removed;       /* entries removed from the table, which other threads may still be reading */
    _Atomic uint32_t self;     /* the number of this host's current name, used in new pids */
    struct node_entry unknown; /* returned for NODE_UNKNOWN and for numbers whose records have been removed */
};

/* `host_id` is the random number that identifies this run of the host. Returns 0 or ERR_NOMEM. */
int nodes_init(struct nodes *n, uint64_t host_id);
void nodes_fini(struct nodes *n);
/* Records the current name of the host identified by `host_id`. `id` must be a well-formed node id; *host
 * receives the number that represents the host. Errors: ERR_NODEID, ERR_TOOLARGE, ERR_NOMEM. */
int nodes_learn(struct nodes *n, uint64_t host_id, const char *id, size_t len, uint32_t *host);
/* Records that the host has departed. The first call to nodes_end after NODES_KEEP_MS removes the host's
 * records, unless nodes_learn has been called for the host again. */
void nodes_end(struct nodes *n, uint32_t host, uint64_t now_ms);
/* Sets this host's node id, which is used in new pids. nodes_unname_self clears the node id. */
int nodes_name_self(struct nodes *n, const char *id);
void nodes_unname_self(struct nodes *n);

/* Returns the most recently seen host with this node id, or NODE_UNKNOWN. */
uint32_t nodes_find(const struct nodes *n, const char *id, size_t len);
/* Builds an array of strings with the former names of this host, oldest first. If there are very many,
 * only the most recent are listed. */
void nodes_build_former(const struct nodes *n, struct build *b);

/* True if the number has a record. Use it to validate numbers from external input. */
bool nodes_has(const struct nodes *n, uint32_t number);
/* Returns the table cell for a number, or NULL if the cell's chunk was never allocated. */
static inline struct node_cell *nodes_cell(const struct nodes *n, uint32_t number)
{
    uint32_t at = number % NODES_MAX;
    /* acquire: pairs with the release in find_free_cell. */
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
/* Maps the number of any of a host's names to the one number that identifies the host. The result is 0 for
 * this host. */
static inline uint32_t nodes_resolve(const struct nodes *n, uint32_t number)
{
    return nodes_get(n, number)->host;
}
/* True if both pids refer to the same process, even if the pids use different names for the host. */
static inline bool pid_same(const struct nodes *n, struct pid a, struct pid b)
{
    return a.slot == b.slot && a.gen == b.gen &&
           (a.node == b.node || nodes_resolve(n, a.node) == nodes_resolve(n, b.node));
}
/* True for this host, and for any host that has not been declared down. Any thread may call this function, but
 * the result may be stale immediately. */
static inline bool nodes_has_session(const struct nodes *n, uint32_t number)
{
    uint32_t host = nodes_resolve(n, number);
    return host == 0 || atomic_load_explicit(&nodes_get(n, host)->route, memory_order_relaxed);
}
/* True for this host, and for any host that has a session and is not suspected of having failed. Any thread
 * may call this function, but the result may be stale immediately. */
static inline bool nodes_is_connected(const struct nodes *n, uint32_t number)
{
    const struct node_entry *host = nodes_get(n, nodes_resolve(n, number));
    return nodes_resolve(n, number) == 0 || (atomic_load_explicit(&host->route, memory_order_relaxed) &&
                                             !atomic_load_explicit(&host->suspect, memory_order_relaxed));
}
static inline bool nodes_is_self(const struct nodes *n, uint32_t number)
{
    /* relaxed: every past value of `self` also refers to this host. Most pids contain the current value. */
    return number == 0 ||
           number == atomic_load_explicit(&((struct nodes *)(uintptr_t)n)->self, memory_order_relaxed) ||
           nodes_resolve(n, number) == 0;
}
/* True while this host has been given a node id. Without a cluster, its id is LOCAL_NODE_ID. */
static inline bool nodes_self_is_named(const struct nodes *n)
{
    /* relaxed: the result may be stale immediately anyway. */
    return atomic_load_explicit(&((struct nodes *)(uintptr_t)n)->self, memory_order_relaxed) != 0;
}
/* Returns this host's node id, which is "local@127.0.0.1:0" without a cluster. */
const char *nodes_self_id(const struct nodes *n);

/* Parses "name@host:port". If the id is malformed, returns ERR_NODEID and sets *why to a static string. The
 * returned lengths locate the name and the host within `id`. */
int node_id_parse(const char *id, size_t len, size_t *name_len, size_t *host_len, uint16_t *port,
                  const char **why);
/* True if `host` is in 127.0.0.0/8, or is ::1 or localhost. */
bool node_host_is_loopback(const char *host, size_t len);

/* Format a pid or a ref as a string. `out` must have room for PID_TEXT_MAX bytes. Both functions return the
 * length without the terminating NUL. */
size_t pid_format(const struct nodes *n, struct pid pid, char *out);
size_t ref_format(const struct nodes *n, struct ref ref, char *out);
/* Parse a pid or a ref from its string form. Both functions return ERR_FORMAT for malformed input. */
int pid_parse(const struct nodes *n, const char *s, size_t len, struct pid *pid);
int ref_parse(const struct nodes *n, const char *s, size_t len, struct ref *ref);

/* Encode a pid as a term, and decode it. */
void build_pid_of(struct build *b, const struct nodes *n, struct pid pid); /* encodes PID_NONE as nil */
int read_pid_of(struct read *r, const struct nodes *n, struct pid *pid);   /* decodes nil as PID_NONE */
/* Writes a map entry whose value is a pid. */
void build_kpid(struct build *b, const char *key, const struct nodes *n, struct pid pid);

#endif
