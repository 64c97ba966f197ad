/* spawn.h - the request to create a process. It is sent to another node as a term, and to a thread of this
 * host as the struct itself, followed by its data.
 * Owns:    nothing: strings and bytes point into the message.
 * Threads: any.
 * Fails:   ERR_FORMAT for malformed requests of other nodes. */
#ifndef PROC_SPAWN_H
#define PROC_SPAWN_H

#include "proc/message.h"
#include "proc/proc.h"

enum spawn_what {
    SPAWN_BEHAVIOR,   /* name: a registered behaviour, file, or supervisor spec by name */
    SPAWN_TABLE,      /* function: a behaviour table of the worker's Lua state */
    SPAWN_FUNCTION,   /* function: a plain process */
    SPAWN_START,      /* function: a child's start function; it returns the pid that is the answer */
    SPAWN_SUPERVISOR, /* spec: an inline supervisor spec */
};

enum spawn_flag {
    SPAWN_LINK = 1,    /* linked to `from` before init runs */
    SPAWN_MONITOR = 2, /* monitored by `from` under monitor_ref before init runs */
    SPAWN_HIDDEN = 4,
    SPAWN_OWN_WORKER = 16,
    SPAWN_FRESH = 32,      /* the behaviour's file is read again if it has changed */
    SPAWN_UNIT = 64,       /* a child of a part, which a draining node starts, too */
    SPAWN_TREE_PART = 128, /* with `keeper`: the part's only child is the spec itself */
    SPAWN_PROBE = 256,   /* for spawn_remote: starts nothing, and replies nil if the node has the behaviour */
    SPAWN_GUARDED = 512, /* ROLE_GUARDED: a unit, and everything below it on its node */
};

struct str {
    const char *s; /* NULL: absent */
    size_t len;
};

struct spawn {
    enum spawn_what what;
    uint32_t flags;
    struct str name;         /* of the behaviour */
    const uint8_t *function; /* a EXT_FUNCTION term */
    size_t function_len;
    const uint8_t *args; /* an array term; NULL: none */
    size_t args_len;
    const uint8_t *spec; /* SUPERVISOR: the spec's term */
    size_t spec_len;
    struct str local_name; /* registered before init runs */
    struct str global_name;
    uint64_t monitor_ref;
    uint32_t max_messages; /* 0: default */
    uint64_t max_bytes;    /* 0: default */
    uint64_t timeout_ms;   /* for init, or TIME_FOREVER. Enforced by the spawner, and by a remote node */
    struct pid parent;     /* supervisor, or none */
    struct str child_id;
    uint32_t attempt;     /* the child's attempt number, starting at 1; 0: not a child, or unknown */
    struct str path;      /* "root/child/child", '/' and '%' inside an id written %2F and %25; or absent */
    struct str epoch;     /* its numbers, root first, 8 bytes big-endian each; or absent */
    struct str hash;      /* SHA-256 of the behaviour file on the asking node, 32 bytes; or absent */
    uint64_t shutdown_ms; /* time a child has to exit once its supervisor is gone; 0: unknown */
    struct pid keeper; /* SUPERVISOR: it is a part, and reports to this process; or none. On this host only */
};

/* The `cause` of the no_available_node error with which a draining node rejects a SPAWN. Another node may
 * accept the request. */
#define SPAWN_DRAINING "draining"

/* Encodes the request as a SPAWN message for any node. The caller sets from, ref and to. Returns NULL when
 * out of memory. */
struct msg *spawn_pack(const struct nodes *nodes, const struct spawn *s);
/* Like spawn_pack, but for this host only, which avoids encoding and decoding a term. */
struct msg *spawn_hold(const struct spawn *s);
/* Returns the struct inside a message from spawn_hold, or NULL if the message contains a term. */
static inline const struct spawn *spawn_held(const struct msg *m)
{
    return m->flags & MSG_HOST ? (const struct spawn *)(const void *)m->bytes : NULL;
}
/* Decodes a SPAWN message in either form. */
int spawn_unpack(const struct nodes *nodes, const struct msg *m, struct spawn *s);

/* Reserves a slot on `thread` (for a supervisor: on the system thread) and sends the SPAWN there. The answer is a REPLY (ref) to `from`: the pid, or
 * an error table. *pid (may be NULL) is the reserved slot: killing it cancels the start. A spawned supervisor
 * answers with another pid. */
int spawn_send(struct thread *t, uint32_t thread, struct msg **take, struct pid *pid);

/* Gives a new process the role that its SPAWN asks for, before its first turn. */
static inline void spawn_set_role(struct proc *p, const struct msg *spawn)
{
    p->role = spawn->code & SPAWN_GUARDED ? ROLE_GUARDED : 0;
}
/* Records the parent of the process in this slot in the process table. */
void spawn_note_parent(const struct rt *rt, struct slot *slot, struct pid parent);
/* Applies a spawn request to a new process before init runs: limits, local name, supervisor, and its side
 * of the link and the monitor. The spawner adds its own side for the reserved pid before it sends the
 * request, so that it sees an end during init. ERR_NAMETAKEN with *owner, ERR_NOCONNECTION (the
 * supervisor's node is lost), ERR_NOMEM: the caller refuses the start (process_begin_exit with the error,
 * or process_refuse before process_init). */
int spawn_apply(struct thread *t, struct proc *p, const struct spawn *s, struct pid from, struct pid *owner);
/* Builds the error table for a start that failed because `owner` already has the name. */
void spawn_build_name_taken(struct build *b, const struct nodes *nodes, struct str name, struct pid owner);
/* Asks for a cluster-wide name for p; the answer is a REPLY with *ref. ERR_NOMEM. */
int spawn_ask_global(struct thread *t, struct proc *p, struct str name, uint64_t *ref);

#endif
