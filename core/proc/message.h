/* message.h - one message or signal on its way to one process.
 * Owns:    its payload, or a reference to a blob.
 * Threads: one at a time; blobs are reference-counted and may be shared between threads.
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
    /* Graceful stop. data: reason; from + ref: reply address (ref 0: no reply); code: stop_code (send.h). */
    MSG_STOP,
    MSG_REQUEST, /* to core processes: code: the operation, data: arguments, from + ref as in CALL */
    MSG_NOTICE,  /* to core processes; code: from request.h; no answer */

    /* The following kinds are handled on the thread of the process instead of being queued directly. */

    /* ref: that of the request; data: the value, or an error table with MSG_FAILED; code: 0 or REPLY_CHILD */
    MSG_REPLY,
    /* ref: the monitor; from: the process that exited; data: reason. Queued in the mailbox unchanged if
     * the monitor is still active; the process kind converts it to { type="down", ref=, pid=, reason= } on
     * receipt. */
    MSG_DOWN,
    /* from: the linked process that exited; data: reason. Queued in the mailbox unchanged if the recipient
     * traps exits; the process kind converts it to { type="exit", pid=, reason= }. */
    MSG_EXIT,
    MSG_KILL,
    MSG_LINK, /* from asks to be linked */
    MSG_UNLINK,
    /* `from` monitors the recipient under `ref`. With a nonzero code, `from` is a supervisor that adopts
     * the process; code: the child's attempt number, starting at 1; data: its shutdown timeout in ms. */
    MSG_MONITOR,
    MSG_DEMONITOR,
    /* The request `ref` of `from` is no longer pending: another process replied, or it was abandoned. */
    MSG_ANSWERED,
    MSG_GET_INFO, /* ref: answered with the table of dozor.info */
    MSG_SPAWN,    /* to a reserved slot: data: struct spawn packed or held (spawn.h) */
    /* The supervisor has exited without stopping its children: the recipient exits now, and `terminate`
     * runs; data: reason. With code EXIT_NODE_LOST the supervisor is alive, but this host is about to
     * leave its cluster. */
    MSG_PARENT_EXIT,
    MSG_CHILD_EXIT, /* to a supervisor: its child `from` ended; data: reason; code: enum exit_how */
    /* Local only. data: the pid of a process that becomes a dependent of the recipient (dependent.h); ref:
     * the time the dependent is given to exit, in ms. */
    MSG_DEPENDENT,

    /* To a thread itself (slot 0). */

    /* code: 1 if the other node declared this node lost; ref: the node's number. Breaks links and monitors
     * with that node. */
    MSG_NODE_LOST,
    MSG_TASK, /* a function to run there, see thread_post in rt.h */
};

/* Code of an EXIT or DOWN made here because the node of `from` is lost. */
#define DOWN_NODE_LOST 1u

enum msg_flag {
    MSG_FAILED = 1,          /* a REPLY that carries an error */
    MSG_RESERVED = 2,        /* counted in the slot's `load`, */
    MSG_RESERVED_LOCAL = 32, /* or in its `load_local`; released when the message is dequeued */
    MSG_WIRE = 4,            /* came from another node */
    MSG_PATIENT =
        16,        /* a REPLY to another node; its sender waits for room on the link (proc_send_patiently) */
    MSG_HOST = 64, /* a SPAWN in the form that stays on this host (spawn.h) */
    /* A SEND, CAST or CALL that was sent to an address. If no process begins to handle it, a CALL fails with noproc,
     * and the others go back to `from` as an INFO with this flag, their `ref`, and their kind as `code`. A SEND with
     * `ref` 0 is a marker: it goes back by way of the thread `code`, after the messages that were waiting there. */
    MSG_ADDRESSED = 128,
    /* The block has room for MSG_SMALL_ROOM bytes regardless of `len`, so a thread can reuse it (rt.h). */
    MSG_SMALL = 8,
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

/* Reference-counted bytes shared by many messages, usually an exit reason. */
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
/* Like msg_new, for small messages that must be sent: aborts when out of memory. The payload is a
 * reference to the blob, or `len` bytes if `blob` is NULL. */
struct msg *msg_new_must(enum msg_kind kind, struct blob *blob, size_t len);
/* A message made of `block`, which it takes over. The payload `data` stays where it is in the block; the
 * header goes to the start, so there must be room for it. */
struct msg *msg_new_within(enum msg_kind kind, struct buf *block, const uint8_t *data, size_t len);
/* A message whose payload is the blob; adds a reference to the blob. */
struct msg *msg_new_blob(enum msg_kind kind, struct blob *blob);
/* A message with a copy of the bytes. */
struct msg *msg_new_copy(enum msg_kind kind, const uint8_t *data, size_t len);
/* Sets the payload of an empty message to a reference to the blob. Allocates nothing. */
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
/* True if the reason, an encoded term, is this string. */
bool reason_is(const uint8_t *reason, size_t len, const char *text);
/* A blob holding the string as a term. */
struct blob *blob_new_string(const char *s);

#endif
