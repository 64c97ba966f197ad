/* send.h - sends messages from process to process, on this host and to other nodes.
 * Threads: any; `t` is the thread that the caller runs on.
 * Fails:   SEND, CAST and CALL: ERR_OVERLOADED (mailbox or link full), ERR_NOCONNECTION (node lost or unknown),
 *          ERR_NOMEM; the caller then still owns the message. Signals, replies and requests never fail.
 *
 * A message to a process of this host that has ended is not an error: a request fails with `noproc`,
 * and any other message is dropped. */
#ifndef PROC_SEND_H
#define PROC_SEND_H

#include "proc/proc.h"

/* msg->to, from, kind, ref, code, data are set. On success *take is NULL. */
int proc_send(struct thread *t, struct msg **take);
/* The same to a process of this host whose slot the caller has found (table_find of msg->to). */
int proc_send_to_slot(struct thread *t, struct slot *slot, struct msg **take);

/* The same for messages without a limit, which are always sent. Takes the message. */
void proc_send_must(struct thread *t, struct msg *msg);

/* Sends a REPLY whose sender can wait. Returns ERR_OVERLOADED if the link to the other node is full; the
 * caller keeps the reply and retries later. A reply sent in any other way is replaced by an `overloaded`
 * error in that case. */
int proc_send_patiently(struct thread *t, struct msg **take);

/* Sends that never fail. `from` is the sender (none for the core itself). */
void proc_send_signal(struct thread *t, enum msg_kind kind, struct pid from, struct pid to, uint64_t ref,
                      struct blob *payload);
/* Sends a STOP that expects no reply. The process has `timeout_ms` to exit; TIME_FOREVER means no limit. */
void proc_send_stop(struct thread *t, struct pid from, struct pid to, struct blob *reason,
                    uint64_t timeout_ms);
/* stop_code encodes that timeout as the `code` of a STOP. stop_patience_ms returns how long a handler may
 * continue to wait: half of the timeout. */
uint16_t stop_code(uint64_t timeout_ms);
uint64_t stop_patience_ms(uint16_t code);
/* Replies to the request (to, ref) with a value, or nil if `len` is 0. `by` is the replying process. */
int proc_send_reply(struct thread *t, struct pid by, struct pid to, uint64_t ref, const uint8_t *data,
                    size_t len);
/* The same for small values that must arrive, because they report what is done already: aborts when out of
 * memory. */
void proc_send_small_reply(struct thread *t, struct pid by, struct pid to, uint64_t ref, const uint8_t *data,
                           size_t len);
/* The same as proc_send_reply with REPLY_CHILD. */
int proc_send_child_reply(struct thread *t, struct pid by, struct pid to, uint64_t ref, const uint8_t *data,
                          size_t len);
/* Replies with a pid. */
void proc_send_pid_reply(struct thread *t, struct pid by, struct pid to, uint64_t ref, struct pid value);
/* Replies with an error table {code=, message=} made from the code. */
void proc_send_error(struct thread *t, struct pid by, struct pid to, uint64_t ref, int err,
                     const char *message);
/* Replies with an already encoded error table. */
void proc_send_failure(struct thread *t, struct pid by, struct pid to, uint64_t ref, const uint8_t *error,
                       size_t len);
/* The message proc_send_error would send; NULL when out of memory. */
struct msg *proc_send_make_error(struct pid by, struct pid to, uint64_t ref, int err, const char *message);
/* {code=, message=} as a term; message NULL takes the code's text. */
void error_build(struct build *b, int err, const char *message);

#endif
