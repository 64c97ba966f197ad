/* links.h - links and monitors, as the records that each side keeps.
 * Owns:    a record on each side. The message that tells the other side of the end is inside, so an end cannot fail.
 * Threads: the process's own.
 * Fails:   ERR_NOMEM when a link or monitor is made; to end one never fails. */
#ifndef PROC_LINKS_H
#define PROC_LINKS_H

#include "base/list.h"
#include "proc/message.h"
#include "proc/pid_map.h"
#include "proc/rt.h"

enum link_kind {
    LINK_MUTUAL,    /* a link: both sides have such a record */
    LINK_MONITORS,  /* this process monitors `other` under `ref` */
    LINK_MONITORED, /* `other` monitors this process under `ref` */
    LINK_PARENT,    /* `other` is this process's supervisor on another node, whose loss ends it */
};

/* Whether `other` of a LINK_MONITORS record is a dependent of this process (dependent.h), and of which kind. */
enum dependent { DEPENDENT_NONE, DEPENDENT_PROCESS, DEPENDENT_SUPERVISOR };

struct proc_link {
    struct list all;     /* proc_links.all */
    struct list remote;  /* thread.remote when `other` is on another node */
    struct pid_node key; /* proc_links.index */
    struct proc *proc;
    struct pid other;
    uint64_t ref;
    uint64_t
        allowed_ms; /* LINK_PARENT, and a dependent: the time to end in once the other side is gone; 0: not known */
    enum link_kind kind;
    enum dependent dependent;
    struct msg *notice; /* becomes the EXIT, DOWN, UNLINK or DEMONITOR that tells the other side */
};

struct proc_links {
    struct list all;
    struct pid_map index;
    uint32_t link_count;
    uint32_t monitor_count;
    uint32_t dependents;
};

/* The record of any kind but LINK_MONITORS, or NULL. */
struct proc_link *links_find(const struct proc *p, enum link_kind kind, struct pid other, uint64_t ref);
/* The record of a monitor that this process has made, or NULL. */
struct proc_link *links_find_monitor(const struct proc *p, uint64_t ref);
/* Makes the record on this side; one that exists is returned as it is. `out` may be NULL. */
int links_add(struct thread *t, struct proc *p, enum link_kind kind, struct pid other, uint64_t ref,
              struct proc_link **out);
/* Removes and frees the record. The other side is not told. */
void links_drop(struct proc *p, struct proc_link *l);
/* The process ends with this reason: every other side and the supervisor is told, all records go. */
void links_break_all(struct thread *t, struct proc *p, struct blob *reason, unsigned how);
/* This thread's processes that supervisors of other nodes have adopted. */
void links_each_adopted(struct thread *t, void (*visit)(void *ctx, struct thread *t, struct pid pid),
                        void *ctx);

/* In a turn of p: the record on this side, and a signal that makes the other side's. */
int process_link(struct thread *t, struct proc *p, struct pid other);
void process_unlink(struct thread *t, struct proc *p, struct pid other);
int process_monitor(struct thread *t, struct proc *p, struct pid other, uint64_t *ref);
/* False when the monitor had fired, or never was. */
bool process_demonitor(struct thread *t, struct proc *p, uint64_t ref);
/* A monitor that also makes p the parent of `other`, unless that has one. p is its supervisor (DEPENDENT_NONE), or `other`
 * becomes a dependent of p. `attempt` (from 1 on) and `shutdown_ms` as in struct spawn. */
int process_become_parent(struct thread *t, struct proc *p, struct pid other, enum dependent dependent,
                          uint32_t attempt, uint64_t shutdown_ms);

#endif
