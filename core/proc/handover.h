/* handover.h - brings a process to a point at which a planned operation can stop it without failing a call.
 * Owns:    proc.handover, and the messages that it has set aside.
 * Threads: the thread of the process.
 * Fails:   REQ_HAND_OVER fails with out_of_memory or bad_argument.
 *
 * A handover has three steps:
 *  1. The process handles its *backlog*: the messages that arrived before the handover began. It does so
 *     as it would before an ordinary stop, because a successor may never start. The messages of the backlog
 *     that were sent to the process's address are handled only during the first `backlog_ms`.
 *  2. The process runs `before_move`, as a call from itself.
 *  3. The process becomes *ready* when it is between two turns and has replied to every call that it has
 *     taken. Calls with ACTIVATION_REPEATABLE need no reply.
 *
 * The remaining messages to the address are *set aside*, and return to their senders when the process exits.
 * A ready process handles only the messages that cannot wait for its successor:
 *  - casts to its address that cannot be returned, because the sender's node is gone;
 *  - messages to its pid, except from its own timers;
 *  - casts to its local names (calls to those names wait for the successor: see vacancy.h);
 *  - calls from its *group*, the processes that stop together with it. They may need the replies in order to
 *    get ready or to stop.
 * If the process has handled any message since `before_move`, then `before_move` runs again just before the
 * stop. That run is the *last turn*.
 *
 * A child has *live state* if only `before_move` or a checkpoint saves its state. Such a child has *missed
 * its last save* in these cases, each of which is logged and reported to the event hub:
 *  - it exits during a handover, and its latest finished turn was not a successful `before_move`;
 *  - it is ended before it could receive the handover request;
 *  - it crashes while its tree is being stopped.
 * A deliberate kill does not count, and neither does a normal exit that the child chose itself.
 * proc.misses_save records the verdict. `terminate` may correct the flag, even in a stop without a handover.
 * On a stopping node, a child with live state also runs `before_move` after every call that it handles.
 *
 * REQ_HAND_OVER is { mode =, group =, backlog_ms =, limit_ms = }. The group consists of the pids in the list
 * `group`, and of their descendants on this node. The modes are:
 *
 *   "serve"    While the process has deferred calls, it goes on taking all messages, because a reply may
 *              depend on a later message. The reply to the request is true when the process is ready.
 *   "hold"     Like "serve", but the process takes no messages that were sent to its address. Use this mode
 *              if new calls keep arriving before the earlier calls are answered.
 *   "open"     The process takes all messages. The reply is true when `before_move` has replied.
 *   "save"     Like "open", for a process with live state on a stopping node. The reply is sent between two
 *              turns. A request with another mode does not replace this request. With `holds_timers = true`,
 *              the process sets aside the messages of its own timers, unless it owes a reply.
 *   "cancel"   The handover ends.
 *
 * Two more modes begin no handover, but affect the next stop:
 *
 *   "last"     `before_move` runs as the last turn, even if the process started after the handover of its
 *              tree.
 *   "final"    The process gets no successor, so it handles the messages that it set aside before it stops.
 *              `is_final = true` in a "serve", "hold" or "open" request has the same effect. This mode also
 *              informs the process that its tree is being stopped. A process whose supervisor is on another
 *              node has no other way to learn that.
 *
 * With `serves_names = true`, a process that owes a reply takes the calls to its names in every mode. With
 * `limit_ms`, the handover cancels itself after that time, because the requester may have been killed or cut
 * off. A later request replaces an earlier one.
 *
 * A process that runs a function has no turns, so it is always ready. A supervisor replies to the request
 * with a list of its children (supervisor/info.h). */
#ifndef PROC_HANDOVER_H
#define PROC_HANDOVER_H

#include "proc/proc.h"

/* Handles REQ_HAND_OVER. Takes ownership of the message. */
void handover_request(struct thread *t, struct proc *p, struct msg *m);
/* Call when a process has started on a node that is about to stop. If the process has live state, begins a
 * handover as the mode "save" does. */
void handover_note_late_start(struct thread *t, struct proc *p);
/* Call between two turns of a process that has ROLE_LEAVING, before reading its mailbox. Afterwards the
 * mailbox is empty, or begins with a message that the process must handle. */
void handover_sift(struct thread *t, struct proc *p);
/* Notifies the handover of p (ROLE_LEAVING) that one of p's pending calls may have ended outside a turn. Call
 * it when a caller stops waiting, with `ref` 0. Also call it when p receives a REPLY, which may answer p's
 * own `before_move` call. `has_failed` is true if the REPLY is an error. */
void handover_note_call_ended(struct thread *t, struct proc *p, uint64_t ref, bool has_failed);
/* True if this CALL_ENDED is for the latest request of p's handover. False if p has no handover. */
bool handover_is_request_ended(const struct proc *p, const struct msg *ended);
/* Ends the handover of a process that has ROLE_LEAVING, and returns its messages to the mailbox. */
void handover_end(struct thread *t, struct proc *p);
/* Call before a STOP is queued for a process that has or had a handover. If the process has `before_move`,
 * arranges for that callback to run as the last turn before the stop. After `patience_ms`, the process skips
 * its remaining messages and goes straight to that turn. Returns the time in ms after which the STOP must
 * interrupt the process.
 *
 * The handover is recreated if it has already ended. It may have expired while the supervisor was stopping
 * the siblings, or another operation may have cancelled it. */
uint64_t handover_note_stop(struct thread *t, struct proc *p, uint64_t patience_ms);
/* Call before a STOP interrupts a process that has ROLE_LEAVING. If the process has `before_move`, logs a
 * warning that the process loses its last turn. */
void handover_note_interrupt(struct thread *t, struct proc *p);
bool handover_has_live_state(const struct proc *p);
/* Call when an exit begins. Returns true if a child with live state was already being stopped or handed over,
 * and the exit leaves it no chance to save that state. There are two cases: the child is killed after a STOP,
 * or it exits for another reason that skips `terminate`. */
bool handover_is_cut_short(const struct rt *rt, const struct proc *p);
/* Call for a process with proc.misses_save, before its exit is announced. */
void handover_report_missed_save(struct thread *t, const struct proc *p);
/* Handles REQ_END_HANDOVER. Cancels the handover, unless a later request has replaced the request `ref`, or
 * the process is stopping. */
void handover_expire(struct thread *t, struct proc *p, uint64_t ref);
/* Returns the messages that a process with ROLE_LEAVING has set aside. */
struct mailbox *handover_aside(const struct proc *p);

#endif
