/* busy.h - decides whether the senders to a process or to a vacant name (proc/vacancy.h) should pause.
 * Senders on this node (vm/process/pressure.h) and on other nodes (cluster/busy_mailboxes.h) get the same
 * answer.
 * Owns:    the fields `pace` and `verdict` of each slot.
 * Threads: any. The results are only hints.
 *
 * A pause can make a sender miss a deadline, so the decision depends on the receiver's progress and on how
 * full the receiver's mailbox is. Senders pause only for a *long* mailbox, which holds more than
 * MAILBOX_LONG_MESSAGES messages or more than MAILBOX_LONG_BYTES bytes. The table shows the further
 * conditions; BUSY_SLOW_MS and BUSY_STUCK_MS below define slow and stuck.
 *
 *   the receiver is         senders pause for its long mailbox
 *   keeping up              if the mailbox is more than half full
 *   slow                    if the mailbox is more than three quarters full, which is called nearly full
 *   stuck                   never, so the mailbox drops the messages that exceed its limit
 *
 * If the receiver is waiting for a reply or a message from a sender, pausing that sender would block both
 * processes. Senders detect such a cycle of waits if it is visible on one node. Other cycles, such as those
 * through a process pool or a third node, cannot be distinguished from a slow call. A receiver that has
 * waited in one call for BUSY_SLOW_MS therefore counts as *blocked*. A blocked receiver may be waiting,
 * indirectly, for any sender that has a call to answer. A sender with a call to answer therefore finishes its
 * turn without pausing. However, the call that the sender must answer may be unrelated to the receiver, so
 * the sender does pause just before the receiver's mailbox is full.
 *
 * If processes pause for each other in a cycle, the pauses end once those processes count as stuck. The
 * verdict that a receiver is slow, blocked or stuck lasts until the receiver has taken the messages that were
 * in its mailbox at the time of the verdict, up to a limit (see `judge` in busy.c). If the verdict expired as
 * soon as the receiver made progress, the same cycle would cause the same delay again after every few
 * messages.
 *
 * lua/dozor/routing/progress.lua applies BUSY_SLOW_MS and BUSY_STUCK_MS to the queues that Lua code keeps. */
#ifndef CLUSTER_BUSY_H
#define CLUSTER_BUSY_H

#include "proc/rt.h"

/* A receiver is slow if it has taken fewer than two messages a second for this long. This time is shorter
 * than a call's default timeout, because the receiver may have called the very sender that is pausing. Such a
 * pause should end before that call times out. */
#define BUSY_SLOW_MS 4000u
/* A receiver is stuck if it has taken no message for this long. This time exceeds the default time limits of
 * a call and of a turn, so a receiver whose handler reaches either limit still loses no message. */
#define BUSY_STUCK_MS 15000u

struct busy {
    uint32_t length; /* the number of queued messages, or 0 if senders need not pause */
    bool is_nearly_full;
    bool is_blocked; /* the receiver may be waiting for a sender, and its mailbox still has room */
    /* The owner of the mailbox, or PID_NONE. For a mailbox on another node, see busy_mailboxes_find. */
    struct pid receiver;
};

/* Examines the mailbox of `to`, which is a process of this host. If that process has exited and `name_id` is
 * not 0, examines the vacancy of that name (proc/vacancy.h) instead. If the name already has a new owner,
 * examines the new owner's mailbox. */
struct busy busy_examine(struct rt *rt, struct pid to, uint32_t name_id);

#endif
