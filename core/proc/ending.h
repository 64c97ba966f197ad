/* ending.h - how a process ends, and how messages for an ended process are answered.
 * Threads: the one the process lives on.
 * Fails:   never. */
#ifndef PROC_ENDING_H
#define PROC_ENDING_H

#include "proc/proc.h"

/* Decides the end. A second reason changes nothing, except that a kill ends a terminate that is running.
 * how_flags: PROC_NO_TERMINATE or 0. The reason's share is taken from the caller's (ref'ed here). */
void process_begin_exit(struct thread *t, struct proc *p, struct blob *reason, unsigned how_flags);
/* The end itself, once terminate has run (or must not): names and slot are freed in one step, then links,
 * monitors, callers, stoppers and the supervisor hear of it, then kind->dispose. */
void process_finish(struct thread *t, struct proc *p);
/* Fails a CALL that was not delivered yet, because the process is exiting. The message stays with the
 * caller and needs no answer any more. */
void process_answer_ahead(struct thread *t, struct proc *p, struct msg *m);
/* Ends a process whose supervisor is gone without having stopped it; `terminate` runs. `allowed_ms`: its
 * shutdown_timeout; 0: not known; TIME_FOREVER: no limit. */
void process_end_orphan(struct thread *t, struct proc *p, struct blob *reason, uint64_t allowed_ms);
/* That time is over (REQ_END_ORPHAN). */
void process_kill_orphan(struct thread *t, struct proc *p);

/* Fails the start of a process whose init has not returned. The spawner gets this error table once the
 * process is gone. `error` NULL: the table of the code `err`. */
void process_fail_start(struct proc *p, const uint8_t *error, size_t len, int err);
/* A spawn that never became a process (unknown behaviour, name taken, ...): answers with the error table,
 * frees the slot and the message. */
void process_refuse(struct thread *t, struct slot *slot, struct msg *spawn, const uint8_t *error, size_t len);
/* The same with the table {code=, message=}; message NULL takes the code's text. */
void process_refuse_with(struct thread *t, struct slot *slot, struct msg *spawn, int err,
                         const char *message);

/* The message has no process any more: questions are answered noproc, the rest is freed. Takes the
 * message. */
void process_bounce(struct thread *t, struct msg *msg);
/* The same with another error (noconnection). */
void process_bounce_with(struct thread *t, struct msg *msg, int err);

#endif
