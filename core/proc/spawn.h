/* spawn.h - the request to make a process. It travels as a term to another node, and as the struct itself, with its
 * data behind it, to a thread of this host.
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
    uint32_t attempt;     /* which process of that child it is, from 1 on; 0: of none, or not known */
    struct str path;      /* "root/child/child", '/' and '%' inside an id written %2F and %25; or absent */
    struct str epoch;     /* its numbers, root first, 8 bytes big-endian each; or absent */
    struct str hash;      /* SHA-256 of the behaviour file on the asking node, 32 bytes; or absent */
    uint64_t shutdown_ms; /* of a child, for its end without its supervisor; 0: not known */
    struct pid keeper; /* SUPERVISOR: it is a part, and reports to this process; or none. On this host only */
};

/* A SPAWN message holding all of it, for any node; from, ref and to are the caller's to fill. NULL when out
 * of memory. */
/* `cause` of the no_available_node with which a draining node answers a SPAWN: another one may take it. */
#define SPAWN_DRAINING "draining"

struct msg *spawn_pack(const struct nodes *nodes, const struct spawn *s);
/* The same for this host only: no term to write and to read. */
struct msg *spawn_hold(const struct spawn *s);
/* Such a message's struct, in place; NULL for one that came as a term. */
static inline const struct spawn *spawn_held(const struct msg *m)
{
    return m->flags & MSG_HOST ? (const struct spawn *)(const void *)m->bytes : NULL;
}
/* Reads either. */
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
/* Notes in the process table whose child the process in this slot is. */
void spawn_note_parent(const struct rt *rt, struct slot *slot, struct pid parent);
/* Applies a spawn request to a new process before init runs: limits, local name, supervisor, and its side
 * of the link and the monitor. The spawner adds its own side for the reserved pid before it sends the
 * request, so that it sees an end during init. ERR_NAMETAKEN with *owner, ERR_NOCONNECTION (the
 * supervisor's node is lost), ERR_NOMEM: the caller refuses the start (process_begin_exit with the error,
 * or process_refuse before process_init). */
int spawn_apply(struct thread *t, struct proc *p, const struct spawn *s, struct pid from, struct pid *owner);
/* The error table for a start whose name `owner` has. */
void spawn_build_name_taken(struct build *b, const struct nodes *nodes, struct str name, struct pid owner);
/* Asks for a cluster-wide name for p; the answer is a REPLY with *ref. ERR_NOMEM. */
int spawn_ask_global(struct thread *t, struct proc *p, struct str name, uint64_t *ref);

#endif
