/* proc.h - the thread-local data of one process: its state, its mailbox and its current wait.
 * Owns:    its mailbox, links, monitors, pending calls and exit reason.
 * Threads: the one it lives on.
 *
 * Lua processes, C behaviours, the host's services and those of the core differ in how they run a turn (struct
 * proc_kind). When a turn is due:
 *
 *     new process                        -> READY (in the run queue)
 *     READY    its turn begins           -> RUNNING
 *     RUNNING  its turn is over          -> IDLE, READY (more messages) or WAITING
 *     IDLE     a message comes           -> READY
 *     WAITING  a reply, message, timeout -> READY
 *     IDLE or WAITING, exit requested    -> READY with PROC_EXITING; the next turn ends it: ENDED */
#ifndef PROC_PROC_H
#define PROC_PROC_H

#include "base/list.h"
#include "proc/calls.h"
#include "proc/mailbox.h"
#include "proc/rt.h"
#include "proc/timer.h"

/* How long `terminate` may take in a process without a supervisor: the default shutdown_timeout. */
#define ORPHAN_LIMIT_MS 5000u

enum proc_state {
    PROC_IDLE,
    PROC_READY, /* also before its first turn: whether init has returned is the flag PROC_STARTED */
    PROC_RUNNING,
    PROC_WAITING,
    PROC_ENDED,
};

enum proc_flag {
    PROC_STARTED = 1,      /* init returned */
    PROC_TRAPS = 2,        /* trap_exit */
    PROC_EXITING = 4,      /* `exit` is the reason; the kind ends it in its next turn */
    PROC_NO_TERMINATE = 8, /* killed, runaway, out of memory, worker lost: terminate does not run */
    PROC_TERMINATING = 16, /* terminate runs (or waits) */
    PROC_PLAIN = 32,       /* a function: no callbacks; exit signals of its supervisor can be trapped */
    PROC_SYSTEM = 64,
    PROC_GLOBAL = 128, /* has cluster-wide names */
    PROC_HIDDEN = 256,
    PROC_GIVES_WAY = 512,    /* a STOP interrupts its wait, which might otherwise never end */
    PROC_STOP_MAILED = 1024, /* a STOP waits in the mailbox */
    PROC_ADOPTED = 2048,     /* `parent` did not spawn it and sees its exit through a monitor */
    PROC_ORPHAN = 4096,      /* its supervisor is gone: it is killed if it exits too slowly */
    PROC_SCRIPT = 8192,      /* the host's main script; the host reports its exit */
    /* A crash is not counted by its supervisor, which starts it again after a pause. */
    PROC_PAUSES = 16384,
    PROC_DURABLE = 32768, /* keeps a record in the store: by default it has a restart limit of its own */
};

enum proc_role {
    ROLE_GUARDED = 1, /* runs only while the host's lease is valid (lease.h) */
    ROLE_PAUSED = 2,  /* READY, but in thread.paused instead of the run queue */
};

/* Kinds of waits. A process has one wait at a time, which its kind fills and process_wake ends. */
enum wait_kind {
    WAIT_REPLY,   /* a REPLY with `ref` */
    WAIT_MESSAGE, /* a message for receive: SEND or INFO (and CAST, CALL for a plain process) */
    WAIT_TIME,    /* only the deadline */
    WAIT_EVENT,   /* process_wake called by the kind itself (await) */
};

struct wait {
    enum wait_kind kind;
    bool answered; /* the reply has come (it may be taken already) */
    bool timed_out;
    bool woken;
    bool addressed; /* a call that was sent to an address */
    bool timed;     /* `timer` may be running, */
    bool listed;    /* `remote` is in a list */
    uint64_t ref;
    struct pid target; /* for a call: the callee; the loss of its node ends the wait */
    struct msg *reply; /* the answer, owned here until the kind takes it */
    struct proc *proc;
    struct list remote; /* in thread.remote_waits when target is on another node */
    struct timer timer;
};

struct proc;

/* The functions of one kind of process. */
struct proc_kind {
    const char *name;
    /* Runs a batch of consecutive turns of a RUNNING process. Dequeues messages with process_take, and
     * ends the process if it is exiting. Must call process_end_turn or process_finish before it returns. */
    void (*run)(struct thread *t, struct proc *p);
    /* Called when the exit is complete: frees the kind's data for the process, and the struct itself. */
    void (*dispose)(struct thread *t, struct proc *p);
    /* Adds the kind's fields to dozor.info: "behavior" (text or NULL) and memory in bytes. */
    void (*describe)(struct thread *t, struct proc *p, const char **behavior, size_t *memory);
    bool no_requests;   /* its processes take no requests: a REQUEST is refused when it arrives */
    bool takes_replies; /* its processes do not wait for answers: a REPLY goes to the mailbox */
    /* Takes every message when it arrives, instead of process_deliver. NULL for most kinds. */
    void (*deliver)(struct thread *t, struct proc *p, struct msg *msg);
};

struct proc {
    struct list run; /* thread.runq */
    struct slot *slot;
    const struct proc_kind *kind;
    struct mailbox mail;
    struct pid pid;
    uint8_t state;            /* enum proc_state */
    uint8_t role;             /* enum proc_role */
    uint16_t flags;           /* enum proc_flag */
    struct proc_links *links; /* links.h; NULL while there are none */
    struct calls calls;       /* pending; their senders are notified of the exit */
    struct blob *exit;        /* the reason, once exiting */
    struct wait *wait;        /* while WAITING or until its result is taken */
    uint64_t started_ms;      /* wall clock, for display */
    struct pid parent;        /* its supervisor, or none */
    uint32_t handled;         /* messages taken */
    /* Private to the kind: */
    void *kind_data;
    void *kind_state;
    uint32_t kind_index;
    uint8_t exit_how; /* enum exit_how */
    uint16_t attempt; /* as in struct spawn, at most UINT16_MAX */
};

/* True when the running process, which is about to wait, has to end instead: a STOP is in its mailbox. */
static inline bool process_must_heed_stop(const struct proc *p)
{
    return (p->flags & PROC_STOP_MAILED) &&
           ((p->flags & (PROC_PLAIN | PROC_GIVES_WAY)) || !(p->flags & PROC_STARTED));
}
static inline void process_enqueue(struct thread *t, struct proc *p)
{
    p->state = PROC_READY;
    list_push_back(&t->runq, &p->run);
}

/* Dequeues the next message and releases its reserved room; NULL if there is none. The caller owns the
 * message. A mailbox can contain SEND, CAST, CALL, INFO, REQUEST, NOTICE, CHILD_EXIT, STOP, DOWN and EXIT.
 * A plain process that traps exits receives an EXIT from its supervisor instead of the supervisor's STOP. */
static inline struct msg *process_take(struct proc *p);
/* Releases the mailbox room that was reserved for the message. */
static inline void slot_give_back(struct slot *slot, struct msg *msg)
{
    if (msg->flags & MSG_RESERVED)
        table_give_back(slot, msg->len);
    else if (msg->flags & MSG_RESERVED_LOCAL)
        table_give_back_local(slot, msg->len);
    msg->flags &= (uint8_t) ~(MSG_RESERVED | MSG_RESERVED_LOCAL);
}
/* For kinds that remove a message from the middle of the mailbox: releases its room and counts it as
 * handled. */
static inline void process_taken(struct proc *p, struct msg *msg)
{
    slot_give_back(p->slot, msg);
    p->handled++;
}
static inline struct msg *process_take(struct proc *p)
{
    struct msg *m = mailbox_pop(&p->mail);
    const struct msg *next = mailbox_peek(&p->mail);
    /* fetched while the process handles this one: a long mailbox is not in the processor's cache */
    if (next)
        __builtin_prefetch(next);
    if (m)
        process_taken(p, m);
    return m;
}
/* False when the process has as many pending calls as its mailbox may hold messages. */
static inline bool process_may_take_call(const struct proc *p)
{
    return p->calls.count == 0 ||
           p->calls.count < atomic_load_explicit(&p->slot->limit, memory_order_relaxed) / LOAD_MESSAGE;
}
/* Puts an idle process into the run queue. Nothing happens in other states. */
static inline void process_ready(struct thread *t, struct proc *p)
{
    if (p->state == PROC_IDLE)
        process_enqueue(t, p);
}
/* Ends the wait of the process (reply, message, time): READY. */
static inline void process_wake(struct thread *t, struct proc *p)
{
    if (!p->wait || p->wait->woken)
        return;
    p->wait->woken = true;
    if (p->state == PROC_WAITING)
        process_enqueue(t, p);
}
/* True when `receive` may return this message. Calls to a plain process stay in the mailbox while too many
 * others are pending. */
static inline bool process_receives(const struct proc *p, const struct msg *m)
{
    if (p->flags & PROC_PLAIN)
        return m->kind != MSG_CALL || process_may_take_call(p);
    return m->kind == MSG_SEND || m->kind == MSG_INFO || m->kind == MSG_DOWN || m->kind == MSG_EXIT;
}
/* Puts the message into the mailbox, and wakes the process if it waits for one. */
static inline void process_mail(struct thread *t, struct proc *p, struct msg *m)
{
    mailbox_push(&p->mail, m);
    if (p->state == PROC_WAITING && p->wait->kind == WAIT_MESSAGE && process_receives(p, m))
        process_wake(t, p);
    else if (p->state == PROC_IDLE)
        process_ready(t, p);
}

#endif
