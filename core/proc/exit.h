/* exit.h - handles the exit of a process, and messages that are sent to a process that has exited.
 * Threads: the thread of the process.
 * Fails:   never. */
#ifndef PROC_EXIT_H
#define PROC_EXIT_H

#include "proc/proc.h"

/* Marks the process as exiting. A second call has no effect, except that a kill aborts a running `terminate`.
 * `how_flags` is PROC_NO_TERMINATE or 0. The function takes its own reference to `reason`. */
void process_begin_exit(struct thread *t, struct proc *p, struct blob *reason, unsigned how_flags);
/* Handles a KILL. If p has already ended and only waits for its dependents, the dependents are killed too. */
void process_kill(struct thread *t, struct proc *p);
/* Kills the running process before its KILL has been delivered. When that KILL arrives, it does not count as
 * a second kill, so the dependents of p can still run their `terminate`. */
void process_kill_early(struct thread *t, struct proc *p);
/* Completes the exit, after `terminate` has run or been skipped. First frees the process's names and slot in
 * one step. Then notifies linked and monitoring processes, pending callers, the senders of STOP messages and
 * the supervisor. Finally calls kind->dispose. */
void process_finish(struct thread *t, struct proc *p);
/* Classifies the exit of a process for the report to its supervisor. */
enum exit_how process_exit_how(const struct rt *rt, const struct proc *p);
/* True if the process is exiting with the reason of a STOP. Returns false if the STOP arrived after a crash
 * or after a linked process's exit, or if a kill followed the STOP. */
bool process_was_stopped(const struct proc *p);
/* Sends an error reply to a CALL that the exiting process will not handle. Does not take ownership of the
 * message, which needs no further reply. */
void process_fail_undelivered(struct thread *t, struct proc *p, struct msg *m);
/* Ends an orphan: a process whose supervisor is gone and did not stop it. The `terminate` callback runs.
 * `allowed_ms` is the process's shutdown_timeout_ms, 0 if that is unknown, or TIME_FOREVER for no limit. */
void process_end_orphan(struct thread *t, struct proc *p, struct blob *reason, uint64_t allowed_ms);
/* Like process_end_orphan, but p first handles its current message and those in its mailbox, as it does when
 * its supervisor stops it. */
void process_stop_orphan(struct thread *t, struct proc *p, struct blob *reason, uint64_t allowed_ms);
/* Kills an orphan that has not exited within its shutdown timeout (REQ_END_ORPHAN). */
void process_kill_orphan(struct thread *t, struct proc *p);

/* Sends `reply` to the spawner of p, if there is one, after p has exited. Takes ownership of the message. */
void process_defer_start_reply(struct proc *p, struct msg *reply);
/* Fails the start of a process whose init has not returned. The spawner receives the error table `error`
 * after the process has exited. If `error` is NULL, the table is built from the code `err`. */
void process_fail_start(struct proc *p, const uint8_t *error, size_t len, int err);
/* Rejects a spawn before a process exists (unknown behaviour, name taken, ...): replies with the error
 * table, then frees the slot and the message. */
void process_refuse(struct thread *t, struct slot *slot, struct msg *spawn, const uint8_t *error, size_t len);
/* Like process_refuse, with the table {code=, message=}. A NULL message selects the code's default text. */
void process_refuse_with(struct thread *t, struct slot *slot, struct msg *spawn, int err,
                         const char *message);

/* Handles a message whose recipient no longer exists: requests fail with noproc, other messages are freed.
 * Takes ownership of the message. */
void process_bounce(struct thread *t, struct msg *msg);
/* Like process_bounce, but requests fail with `err` (such as noconnection) instead of noproc. */
void process_bounce_with(struct thread *t, struct msg *msg, int err);

#endif
