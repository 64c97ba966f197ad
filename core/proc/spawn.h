/* spawn.h - the request to create a process. Another node receives the request encoded as a term. A thread of
 * this host receives the struct itself, followed by its data.
 * Owns:    nothing; the strings and byte arrays point into the message.
 * Threads: any.
 * Fails:   ERR_FORMAT for malformed requests from other nodes. */
#ifndef PROC_SPAWN_H
#define PROC_SPAWN_H

#include <string.h>

#include "proc/lease.h"
#include "proc/message.h"
#include "proc/proc.h"

enum spawn_what {
    SPAWN_BEHAVIOR = 0, /* name: the name of a registered behaviour, a file or a supervisor spec */
    SPAWN_TABLE = 1,    /* function: a behaviour table of the worker's Lua state */
    SPAWN_FUNCTION = 2, /* function: the function that the process runs, without a behaviour */
    SPAWN_START = 3,    /* function: a child's start function; the pid that it returns is sent as the reply */
    SPAWN_SUPERVISOR = 4, /* spec: an inline supervisor spec */
};

enum spawn_flag {
    SPAWN_LINK = 1,    /* linked to `from` before init runs */
    SPAWN_MONITOR = 2, /* monitored by `from` under monitor_ref before init runs */
    SPAWN_HIDDEN = 4,  /* RANK_HELPER, unless SPAWN_SERVICE or SPAWN_ESSENTIAL is also set */
    SPAWN_COMPUTE = 8, /* used with SPAWN_OWN_WORKER in a local spawn: the worker is a compute thread */
    SPAWN_OWN_WORKER = 16,
    SPAWN_BOUND = 32, /* the child, or a supervisor above it, is placed by a `where` or a `node` */
    /* The process is a unit (a child of a shared supervisor, or that supervisor's whole tree). Units are
     * started even on a draining node. */
    SPAWN_UNIT = 64,
    /* Used with `coordinator`: the spec describes a tree, which becomes the new supervisor's only child. */
    SPAWN_TREE_AS_UNIT = 128,
    /* Used with ports.spawn_remote (rt.h): the SPAWN is only a probe, and starts nothing. The target node
     * replies nil if it has both the behaviour and enough capacity for the child's weight. If SPAWN_BY_UPDATE
     * is also set, the probe instead sets the weight of the running child whose pid is in `parent`. */
    SPAWN_PROBE = 256,
    /* Sets ROLE_GUARDED; used for a unit of a shared supervisor and for its descendants. */
    SPAWN_GUARDED = 512,
    SPAWN_GENERATED_ID = 1024, /* the supervisor generated the child's id */
    /* The child, or a supervisor above it, was added at run time. If the supervisor to which it was added is
     * lost, nothing starts the child again. On a root supervisor, the flag means that a child of another
     * supervisor started the root. */
    SPAWN_DYNAMIC = 2048,
    SPAWN_REMOTE_CHILD = 4096, /* used with SPAWN_GUARDED: sets ROLE_REMOTE_CHILD */
    SPAWN_SERVICE = 8192,
    SPAWN_ESSENTIAL = 16384,
    /* The process is started by an update, or is a root that is started again after it gave up. If the
     * process is a supervisor, a child for which no node is available becomes pending, and does not fail the
     * supervisor's start. */
    SPAWN_BY_UPDATE = 32768,
    /* The child has no selector, and starts on its supervisor's node even if that node is draining. This flag
     * does not fit into the 16 bits of msg.spawn_flags, so it exists only in struct spawn. */
    SPAWN_FOLLOWS = 65536,
    /* On this host only: the new process is a member of a pool, and becomes a dependent of that pool. */
    SPAWN_MEMBER = 131072,
};

static inline enum rank spawn_rank(uint32_t flags)
{
    if (!(flags & SPAWN_HIDDEN))
        return RANK_USER;
    if (flags & SPAWN_ESSENTIAL)
        return RANK_ESSENTIAL;
    if (flags & SPAWN_SERVICE)
        return RANK_SERVICE;
    return RANK_HELPER;
}

struct str {
    const char *s; /* NULL: absent */
    size_t len;
};

static inline struct str str_of(const char *s)
{
    return (struct str){s, s ? strlen(s) : 0};
}

struct spawn {
    enum spawn_what what;
    uint32_t flags;
    struct str name;         /* the behaviour's name */
    const uint8_t *function; /* an EXT_FUNCTION term */
    size_t function_len;
    const uint8_t *args; /* an array term; NULL: none */
    size_t args_len;
    const uint8_t *spec; /* for SPAWN_SUPERVISOR: the spec, encoded as a term */
    size_t spec_len;
    struct str local_name; /* registered before init runs */
    struct str global_name;
    uint64_t monitor_ref;
    uint32_t max_messages; /* 0: default */
    uint64_t max_bytes;    /* 0: default */
    /* Time limit for init, or TIME_FOREVER. The spawner enforces the limit. In a remote spawn, the target
     * node enforces it too. */
    uint64_t timeout_ms;
    struct pid parent; /* supervisor, or none */
    struct str child_id;
    uint32_t attempt; /* the child's attempt number, starting at 1; 0: not a child, or unknown */
    struct str path;  /* "root/child/child", or absent; '/' and '%' in an id are escaped as %2F and %25 */
    struct str epoch; /* the epoch numbers along the path, root first, each 8 bytes big-endian; or absent */
    struct str hash;  /* SHA-256 (32 bytes) of the behaviour file on the requesting node; or absent */
    /* For a unit of a shared supervisor: its record in the store, which the coordinator has claimed, in
     * packed form. Otherwise absent. */
    struct str grant;
    uint64_t shutdown_ms; /* time a child has to exit once its supervisor is gone; 0: unknown */
    uint64_t max_work_ms; /* after this time, the child's work is stalled (work.h); 0: default */
    /* The child is a *job*: together with its subtree, it counts as one piece of its supervisor's work
     * (work.h). */
    bool is_job;
    uint32_t weight; /* see table.h; 0 for a unit, because its coordinator counts the unit's weight */
    /* For SPAWN_SUPERVISOR, on this host only. If set, the new supervisor is a share, which runs a
     * shared supervisor's units on this node and reports to this process. */
    struct pid coordinator;
    /* On this host only: the path of the child whose start function spawns the process, or absent. */
    struct str made_for;
};

/* The `cause` of the no_available_node error with which a draining node rejects a SPAWN. Another node may
 * accept the request. */
#define SPAWN_DRAINING "draining"

/* Encodes the request as a SPAWN message for any node. The caller sets from, ref and to. Returns NULL when
 * out of memory. */
struct msg *spawn_pack(const struct nodes *nodes, const struct spawn *s);
/* Like spawn_pack, but for this host only, which avoids encoding and decoding a term. */
struct msg *spawn_hold(const struct spawn *s);
/* Returns the struct of a local SPAWN, such as one from spawn_hold, or NULL if the message contains a
 * term. */
static inline const struct spawn *spawn_held(const struct msg *m)
{
    return m->flags & MSG_HOST ? (const struct spawn *)(const void *)m->data : NULL;
}
/* Decodes a SPAWN message in either form. */
int spawn_unpack(const struct nodes *nodes, const struct msg *m, struct spawn *s);

/* Reserves a slot on `thread` (on the system thread for a supervisor) and sends the SPAWN to that slot.
 * `from` receives a REPLY with the SPAWN's ref, which contains the pid or an error table. If `pid` is not
 * NULL, *pid receives the pid of the reserved slot; killing that pid cancels the start. A spawned supervisor
 * replies with a different pid. */
int spawn_send(struct thread *t, uint32_t thread, struct msg **take, struct pid *pid);
/* Sends the SPAWN to its reserved slot, `m->to`, and adds the child's weight to the node's load (table.h). If
 * the weight exceeds the node's free capacity, frees the slot instead, and replies with an error
 * (spawn_refuse_weight). Takes ownership of the message. */
void spawn_admit(struct thread *t, struct msg *m, uint32_t weight);
/* Builds the error with which the node `node_id` declines a child because the node lacks capacity for the
 * child's weight. The error's field `weight` identifies this cause. */
void spawn_build_no_room(const struct table *t, struct build *b, const char *node_id, int64_t weight);
/* Answers the SPAWN `m` with an error, which says that this node has no room for `weight`. The reply comes
 * from the pid `by`. */
void spawn_refuse_weight(struct thread *t, const struct msg *m, struct pid by, uint32_t weight);

/* Sets the role that the SPAWN requests. Call it before the new process first runs. */
static inline void spawn_set_role(const struct rt *rt, struct proc *p, const struct msg *spawn)
{
    if (!(spawn->spawn_flags & SPAWN_GUARDED))
        return;
    p->role = ROLE_GUARDED | (spawn->spawn_flags & SPAWN_REMOTE_CHILD ? ROLE_REMOTE_CHILD : 0);
    p->lease_generation = lease_generation(rt);
}
/* Copies a path in the form that users see. That form omits the suffix "#<host id>", which distinguishes the
 * unnamed roots of different hosts. `out` must have room for path.len bytes. Returns the length; no NUL is
 * added. */
size_t spawn_show_path(struct str path, char *out);
/* Records the process's parent in its slot of the process table. */
void spawn_note_parent(const struct rt *rt, struct slot *slot, struct pid parent);
/* Applies a spawn request to a new process before init runs. Sets the mailbox limits, the local name, the
 * path, the supervisor and the owner of its work. Also creates the new process's side of the link and the
 * monitor. The spawner creates its own side before it sends the request, so that an exit during init is
 * reported to the spawner.
 * Returns 0, ERR_NAMETAKEN (and sets *owner), ERR_NOCONNECTION (the supervisor's node is lost) or ERR_NOMEM.
 * After an error the caller must fail the start. Use process_refuse if process_init has not been called yet,
 * and process_begin_exit otherwise. */
int spawn_apply(struct thread *t, struct proc *p, const struct spawn *s, struct pid from, struct pid *owner);
/* Builds the error table for a start that failed because `owner` already has the name. */
void spawn_build_name_taken(struct build *b, const struct nodes *nodes, struct str name, struct pid owner);
/* Requests a cluster-wide name for p. The result arrives as a REPLY with the ref *ref. Returns 0 or
 * ERR_NOMEM. */
int spawn_request_global(struct thread *t, struct proc *p, struct str name, uint64_t *ref);

#endif
