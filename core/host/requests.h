/* requests.h - lets code outside any process (the threads of an embedding program, and the host itself) send
 * requests to processes.
 * Owns:    the open requests and monitors, each with its completion callback. The requests and monitors
 *          belong to a hidden system process, which receives the replies.
 * Threads: any; callbacks run on whichever thread runs the system process, one at a time.
 * Fails:   ERR_NOMEM, ERR_CLOSED (the host is not running); the callback then never runs. Otherwise the
 *          callback runs exactly once, with ERR_CLOSED if the host stops first. */
#ifndef HOST_REQUESTS_H
#define HOST_REQUESTS_H

#include <pthread.h>
#include "base/heap.h"
#include "base/map.h"
#include "proc/system_process.h"

/* If `err` is 0, `data` is the reply term; otherwise `data` is the error table. */
typedef void (*request_done)(void *ctx, struct thread *t, int err, const uint8_t *data, size_t len);
typedef void (*request_down)(void *ctx, struct thread *t, struct pid pid, const uint8_t *reason, size_t len);

struct requests {
    struct pid pid; /* the pid of the system process */
    pthread_mutex_t lock;
    struct map open;       /* guarded by `lock`; ref -> struct open_request */
    struct heap deadlines; /* guarded by `lock`; requests with a deadline, in ms */
    uint64_t armed_ms;     /* guarded by `lock`; when the next tick is due */
    struct map monitors;   /* guarded by `lock`; ref -> struct monitor */
    bool running;          /* guarded by `lock` */
};

void requests_init(struct requests *r);
void requests_fini(struct requests *r);
/* Creates the system process, which is killed when the host stops. Must be called on the system thread. */
int requests_start(struct requests *r, struct thread *t);

/* Opens a request and sets *ref to the reference that its reply will carry. A `timeout_ms` of TIME_FOREVER
 * means no deadline. A request that is never sent to a process acts as a timer: `done` runs with
 * ERR_TIMEOUT. */
int requests_open(struct requests *r, struct thread *t, uint64_t timeout_ms, request_done done, void *ctx,
                  uint64_t *ref);
/* Records the receiver of an open request. The receiver is notified if the request is abandoned. */
void requests_sent_to(struct requests *r, uint64_t ref, struct pid target);
/* Cancels a request, as if it had never been opened. Returns false if the request has already completed. In
 * that case the request's callback is running or has run. */
bool requests_cancel(struct requests *r, uint64_t ref);
/* Opens a request, fills in the message's `from` and `ref`, and sends the message. If the message was not
 * sent (*take is not NULL), the caller still owns the message. */
int requests_send(struct requests *r, struct thread *t, struct msg **take, uint64_t timeout_ms,
                  request_done done, void *ctx);

/* Calls `down` once when the process exits. `drop` (may be NULL) frees `ctx` when the monitor is removed,
 * whether or not `down` ran. */
int requests_monitor(struct requests *r, struct thread *t, struct pid pid, request_down down,
                     void (*drop)(void *ctx), void *ctx, uint64_t *ref);
/* Removes a monitor. Returns true if `down` has not run and never will. */
bool requests_demonitor(struct requests *r, struct thread *t, uint64_t ref);

#endif
