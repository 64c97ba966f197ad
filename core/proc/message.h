/* message.h - one message or signal on its way to one process.
 * Owns:    its bytes, or a share of a blob.
 * Threads: one at a time; blobs are counted and may be shared between threads.
 * Fails:   ERR_NOMEM.
 *
 * The header fills one cache line, and the bytes follow it. */
#ifndef PROC_MESSAGE_H
#define PROC_MESSAGE_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include "base/buf.h"
#include "base/mpsc.h"
#include "proc/pid.h"

enum msg_kind {
    /* For the mailbox: counted against its limits (CALL, CAST, SEND) or in reserved room (the others). */
    MSG_SEND = 1, /* data: the value */
    MSG_CAST,     /* data: the value */
    MSG_CALL,     /* data: the value; from + ref: where the reply goes */
    MSG_INFO,     /* a notice to handle_info, made by the core (name_conflict): data: the value */
    MSG_STOP, /* orderly end; data: reason; from + ref: reply address (ref 0: no reply); code: stop_code (send.h) */
    MSG_REQUEST, /* to core processes: code: the operation, data: arguments, from + ref as in CALL */
    MSG_NOTICE,  /* to core processes; code: from request.h; no answer */
    /* Answered or acted upon where the process lives, never in the mailbox. */
    MSG_REPLY, /* ref: of the question; data: the value, or with MSG_FAILED an error table; code: 0, or
                          REPLY_CHILD */
    MSG_DOWN, /* ref: the monitor; from: the process that ended; data: reason. Mailed as it is when the monitor stands:
                          the kind makes { type="down", ref=, pid=, reason= } of it when it is taken */
    MSG_EXIT, /* from: the linked process that ended; data: reason. Mailed as it is to a process that traps:
                          the kind makes { type="exit", pid=, reason= } of it */
    MSG_KILL,
    MSG_LINK, /* from asks to be linked */
    MSG_UNLINK,
    MSG_MONITOR, /* from watches, under ref; with a code: from is the supervisor that takes the process on; code: which
                          process of that child it is, from 1 on; data: its shutdown time in ms */
    MSG_DEMONITOR,
    MSG_ANSWERED, /* the question `ref` of `from` is over: it was answered by somebody else, or given up */
    MSG_GET_INFO, /* ref: answered with the table of dozor.info */
    MSG_SPAWN,    /* to a reserved slot: data: struct spawn packed or held (spawn.h) */
    /* the supervisor has ended without stopping its children: end now, terminate runs; data: reason. With
     * code EXIT_NODE_LOST it lives, and this host is about to leave it */
    MSG_PARENT_EXIT,
    MSG_CHILD_EXIT, /* to a supervisor: its child `from` ended; data: reason; code: enum exit_how */
    MSG_DEPENDENT, /* on this host only: data: the pid of a process that is a dependent of this one from now on (dependent.h);
                          ref: the time it has to end, in ms */
    /* To a thread itself (slot 0). */
    MSG_NODE_LOST, /* code: 1 when it had lost us; ref: number of the node; links and monitors with it end */
    MSG_TASK,      /* a function to run there, see thread_post in rt.h */
};

/* Code of an EXIT or DOWN made here because the node of `from` is lost. */
#define DOWN_NODE_LOST 1u

enum msg_flag {
    MSG_FAILED = 1,          /* a REPLY that carries an error */
    MSG_RESERVED = 2,        /* counted in the slot's `load`, */
    MSG_RESERVED_LOCAL = 32, /* or in its `load_local`; given back when the message is taken */
    MSG_WIRE = 4,            /* came from another node */
    MSG_PATIENT =
        16, /* a REPLY for another node whose sender waits for room on the link (proc_send_patiently) */
    MSG_HOST = 64, /* a SPAWN in the form that stays on this host (spawn.h) */
    /* A SEND, CAST or CALL that was sent to an address. If no process begins to handle it, a CALL fails with noproc,
     * and the others go back to `from` as an INFO with this flag, their `ref`, and their kind as `code`. A SEND with
     * `ref` 0 is a marker: it goes back by way of the thread `code`, after the messages that were waiting there. */
    MSG_ADDRESSED = 128,
    MSG_SMALL =
        8, /* the block has room for MSG_SMALL_ROOM bytes, whatever len says: for a thread's spares (rt.h) */
};

/* `code` of a CALL or CAST for the code around an owner's callbacks (lua/dozor/failover/owner.lua). */
enum owner_code {
    OWNER_REQUEST = 1, /* CALL; data: { id, message }, with names because crash reports show it */
    OWNER_LOAD,        /* CAST: read the record */
    OWNER_TIMER,       /* CAST: an alarm or the idle timeout is due */
    OWNER_STAY,        /* CAST: the child is always on from now on */
};

#define MSG_SMALL_ROOM 48u
#define REPLY_STARTED  1u /* `code` of a REPLY whose value is the pid it comes from */

/* `code` of a REPLY to a supervisor: the value is the pid of a process made for it that does not know it yet,
 * and ends when the supervisor is gone before it takes the reply. */
#define REPLY_CHILD 2u

/* How a process ended, for its supervisor. */
enum exit_how {
    EXIT_BY_ITSELF = 0, /* returned, raised, exited, was killed */
    EXIT_WORKER_LOST,   /* its worker was lost; it was not the one running */
    EXIT_WORKER_STUCK,  /* its worker was lost and it was the one running */
    EXIT_SUPERSEDED,
    /* its host is about to leave the cluster; the supervisor acts on the loss of the node that follows */
    EXIT_NODE_LOST,
    EXIT_BY_MESSAGE, /* raised an error while it handled a call, or a message with MSG_ADDRESSED */
};
/* Added to the `code` of a CHILD_EXIT if the process had PROC_DURABLE. */
#define EXIT_DURABLE 256u

/* Bytes shared by many messages: an exit reason, mostly. */
struct blob {
    _Atomic uint32_t refs;
    uint32_t len;
    uint8_t data[];
};

struct msg {
    struct mpsc_node node; /* inbox, mailbox, or the owner's own list */
    struct pid to;
    struct pid from;
    uint64_t ref;
    uint32_t len;
    uint8_t kind;  /* enum msg_kind */
    uint8_t flags; /* enum msg_flag */
    uint16_t code;
    const uint8_t *data; /* len bytes, one term; inline or the blob's */
    struct blob *blob;
    uint8_t bytes[];
};

/* A message with room for `len` bytes, which `data` points to. All else is zero. NULL when out of memory. */
struct msg *msg_new(enum msg_kind kind, size_t len);
/* The same for small messages that must be sent: aborts when out of memory. The payload is a share of the
 * blob, or (NULL) `len` bytes. */
struct msg *msg_new_must(enum msg_kind kind, struct blob *blob, size_t len);
/* A message made of `block`, which it takes over. The payload `data` stays where it is in the block; the
 * header goes to the start, so there must be room for it. */
struct msg *msg_new_within(enum msg_kind kind, struct buf *block, const uint8_t *data, size_t len);
/* A message whose payload is a share of the blob (the share is taken here). */
struct msg *msg_new_blob(enum msg_kind kind, struct blob *blob);
/* A message with a copy of the bytes. */
struct msg *msg_new_copy(enum msg_kind kind, const uint8_t *data, size_t len);
/* Gives a message without a payload a share of the blob. Allocates nothing. */
void msg_set_blob(struct msg *m, struct blob *blob);
void msg_free(struct msg *m); /* NULL is fine */

static inline struct msg *msg_next(const struct msg *m)
{
    return (struct msg *)(void *)atomic_load_explicit(&((struct msg *)(uintptr_t)m)->node.next,
                                                      memory_order_relaxed);
}
static inline void msg_set_next(struct msg *m, struct msg *next)
{
    atomic_store_explicit(&m->node.next, next ? &next->node : NULL, memory_order_relaxed);
}

struct blob *blob_new(const uint8_t *data, size_t len);
struct blob *blob_ref(struct blob *b);
void blob_unref(struct blob *b); /* NULL is fine */
/* The reason, one term, is this string. */
bool reason_is(const uint8_t *reason, size_t len, const char *text);
/* A blob holding the string as a term. */
struct blob *blob_new_string(const char *s);

#endif
