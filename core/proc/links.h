/* links.h - links and monitors, stored as one record on each side.
 * Owns:    the records. Each record contains a preallocated notification for the other side, so an exit
 *          cannot fail.
 * Threads: the thread of the process.
 * Fails:   ERR_NOMEM when a link or monitor is created; removing one never fails. */
#ifndef PROC_LINKS_H
#define PROC_LINKS_H

#include "base/list.h"
#include "proc/message.h"
#include "proc/pid_map.h"
#include "proc/rt.h"
#include "proc/tap.h"

enum link_kind {
    LINK_MUTUAL,    /* a link; each of the two processes has a record of this kind */
    LINK_MONITORS,  /* this process monitors `other` under `ref` */
    LINK_MONITORED, /* `other` monitors this process under `ref` */
    /* `other` is this process's supervisor on another node; this process exits if the supervisor is lost. */
    LINK_PARENT,
};

/* Used in a LINK_MONITORS record. Indicates whether `other` is a dependent of this process (dependent.h), and
 * whether that dependent is a supervisor or a pool's member. */
enum dependent { DEPENDENT_NONE, DEPENDENT_PROCESS, DEPENDENT_SUPERVISOR, DEPENDENT_MEMBER };

struct proc_link {
    struct list all;     /* entry in proc_links.all */
    struct list remote;  /* entry in thread.remote, if `other` is on another node */
    struct pid_node key; /* entry in proc_links.index */
    struct proc *proc;
    struct pid other;
    uint64_t ref;
    /* For LINK_PARENT and for a dependent: the time allowed to exit once the other side is gone; 0 if
     * unknown. */
    uint64_t allowed_ms;
    enum link_kind kind;
    enum dependent dependent : 8;
    bool is_spawner : 1; /* for LINK_MUTUAL: `other` has created the link by spawning this process */
    struct msg *notice;  /* becomes the EXIT, DOWN, UNLINK or DEMONITOR that notifies the other side */
};

struct proc_links {
    struct list all;
    struct pid_map index;
    uint32_t link_count;
    uint32_t monitor_count;
    uint32_t dependents;
    bool expects_kill; /* process_kill_early has run, and no KILL has arrived since */
};

/* Returns the matching record, or NULL. For LINK_MONITORS records, use links_find_monitor instead. */
struct proc_link *links_find(const struct proc *p, enum link_kind kind, struct pid other, uint64_t ref);
/* Returns the record of a monitor that this process has created, or NULL. */
struct proc_link *links_find_monitor(const struct proc *p, uint64_t ref);
/* Returns the process that has spawned p with a link that still exists, or PID_NONE. */
struct pid links_spawner(const struct proc *p);
/* Returns the name under which `dozor trace` shows the process: its path, or else its registered name, or
 * else its behaviour's name. If the process has none of these and was spawned with a link, its spawner's name
 * is used. */
struct tap_sender links_name_sender(struct thread *t, struct proc *p);
/* Call when `p` sends to `address`. If `dozor trace` is tracing that address, records the pid and name of `p`
 * in a note (tap.h), and returns the note's number. Otherwise returns 0. */
uint64_t links_note_sender(struct thread *t, struct proc *p, const char *address);
/* Creates the record on this side, or returns the existing one unchanged. `out` may be NULL. */
int links_add(struct thread *t, struct proc *p, enum link_kind kind, struct pid other, uint64_t ref,
              struct proc_link **out);
/* Removes and frees the record. The other side is not notified. */
void links_drop(struct proc *p, struct proc_link *l);
/* Reports p's exit and its reason to the supervisor and to all linked and monitoring processes. Removes all
 * records. */
void links_break_all(struct thread *t, struct proc *p, struct blob *reason, unsigned how);
/* Calls `visit` for each process of this thread that a supervisor on another node has adopted. */
void links_each_adopted(struct thread *t, void (*visit)(void *ctx, struct thread *t, struct pid pid),
                        void *ctx);

/* Call these functions while p is running. They update the record on this side and signal the other side to
 * update its record. */
int process_link(struct thread *t, struct proc *p, struct pid other);
void process_unlink(struct thread *t, struct proc *p, struct pid other);
int process_monitor(struct thread *t, struct proc *p, struct pid other, uint64_t *ref);
/* Returns false if the monitor has already fired or never existed. */
bool process_demonitor(struct thread *t, struct proc *p, uint64_t ref);
/* Makes p monitor `other`. Also makes p the parent of `other`, unless `other` already has a parent. With
 * DEPENDENT_NONE, p becomes the supervisor of `other`; otherwise `other` becomes a dependent of p. `attempt`
 * (starting at 1) and `shutdown_ms` have the same meaning as in struct spawn. `path` becomes the path of
 * `other`, unless `other` already has a path. `path` may be NULL, and must be NULL if `other` is on another
 * node. */
int process_become_parent(struct thread *t, struct proc *p, struct pid other, enum dependent dependent,
                          uint32_t attempt, uint64_t shutdown_ms, const char *path);
/* Makes `member` a dependent of `pool`. The pool does not become its parent. */
int process_add_member(struct thread *t, struct proc *pool, struct pid member);

#endif
