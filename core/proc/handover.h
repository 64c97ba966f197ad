/* handover.h - brings a process to a point at which a planned operation can stop it without failing a call.
 * Owns:    proc.handover, and the messages that it has set aside.
 * Threads: the thread of the process.
 * Fails:   REQ_HAND_OVER fails with out_of_memory or bad_argument.
 *
 * The process first handles the messages that arrived before the handover began, as it would before any stop,
 * because a successor may never start. For those that were sent to its address, it has `backlog_ms`. It then
 * handles its `before_move`, as a call from itself. It is *ready* when it is between two turns, and has replied
 * to every call that it has taken, apart from those with ACTIVATION_REPEATABLE. The other messages to its
 * address are set aside, and return to their senders when the process exits. A ready process handles only the
 * messages that cannot wait for its successor:
 *  - casts to its address whose sender's node is gone;
 *  - messages to its pid, except those of its own timers, and casts to its names (calls wait: vacancy.h);
 *  - calls from the group that stops with it, which may need the replies to get ready or to stop.
 * If it has handled any message since `before_move`, that runs again as its last turn.
 *
 * A child has *live state* if only that call or a checkpoint saves it. If it exits during a handover, and another
 * turn has finished since that call, it has *missed its last save*. That is logged, and reported to the event hub.
 * So has one that is ended before it could take such a request, or that crashes while its tree is being stopped.
 * A `terminate` that knows better may change proc.misses_save, also in a stop without a handover.
 * On a stopping node, `before_move` also runs after each further call to such a child.
 *
 * REQ_HAND_OVER is { mode =, group =, backlog_ms =, limit_ms = }. The group consists of the pids in the list
 * `group`, and of their descendants on this node.
 *
 *   "serve"    While the process has deferred calls, it goes on taking all messages, because a reply may
 *              depend on one of them. The reply is true when the process is ready.
 *   "hold"     The same, but it takes no messages for its address. Use this if new calls keep arriving before
 *              the earlier ones are answered.
 *   "open"     The process takes all messages. The reply is true when `before_move` has replied.
 *   "save"     Like "open", for a stopping node and a process with live state. The reply comes between two turns,
 *              and a request of another mode does not replace it.
 *              With `holds_timers = true`, the process sets its own timers aside unless it owes a reply.
 *   "cancel"   The handover ends.
 *
 * Two more modes begin no handover, but qualify the next stop:
 *
 *   "last"     `before_move` is the last turn, even if the process has started after the handover of its tree.
 *   "final"    The process gets no successor, so it handles what it has set aside. Any other request can say
 *              so with `is_final = true`. This mode also shows that its tree is being stopped, which it
 *              cannot otherwise see if its supervisor is on another node.
 * With `serves_names = true`, a busy process takes the calls to its names in every mode.
 *
 * With `limit_ms`, the handover cancels itself after that time, because the requester may have been killed or
 * cut off. A later request replaces an earlier one. A process that runs a function has no turns, so it is
 * always ready. A supervisor lists its children instead (supervisor/info.h). */
#ifndef PROC_HANDOVER_H
#define PROC_HANDOVER_H

#include "proc/proc.h"

/* Handles REQ_HAND_OVER. Takes ownership of the message. */
void handover_request(struct thread *t, struct proc *p, struct msg *m);
/* Call when a process has started on a node that expects its stop. It begins the mode "save" now. */
void handover_note_late_start(struct thread *t, struct proc *p);
/* Call between two turns of a process that has ROLE_LEAVING, before reading its mailbox. Afterwards the
 * mailbox is empty, or begins with a message that the process must handle. */
void handover_sift(struct thread *t, struct proc *p);
/* Call when a pending call of a process with ROLE_LEAVING may have ended outside its turns: its caller has
 * stopped waiting, or the process has received the REPLY of its own `before_move`, which may have failed. */
void handover_note_call_ended(struct thread *t, struct proc *p, uint64_t ref, bool has_failed);
/* Ends the handover of a process that has ROLE_LEAVING, and returns its messages to the mailbox. */
void handover_end(struct thread *t, struct proc *p);
/* Call before a STOP is mailed to a process that has or had a handover. Gives it its last turn, at the latest
 * after `patience_ms`, and returns the time after which to interrupt it. The handover may have expired while its
 * supervisor was stopping the siblings, or another operation may have cancelled it. */
uint64_t handover_note_stop(struct thread *t, struct proc *p, uint64_t patience_ms);
/* Call before a STOP interrupts a process that has ROLE_LEAVING. Logs what it loses. */
void handover_note_interrupt(struct thread *t, struct proc *p);
bool handover_has_live_state(const struct proc *p);
/* True if the exit that is beginning is a kill or has no `terminate`, and so prevents the save of a requested
 * handover or stop. */
bool handover_is_cut_short(const struct rt *rt, const struct proc *p);
/* Call for a process with proc.misses_save, before its exit is announced. */
void handover_report_missed_save(struct thread *t, const struct proc *p);
/* Cancels the handover if `ref` is its latest request, unless the process is stopping. */
void handover_expire(struct thread *t, struct proc *p, uint64_t ref);
/* Returns the messages that a process with ROLE_LEAVING has set aside. */
struct mailbox *handover_aside(const struct proc *p);

#endif
