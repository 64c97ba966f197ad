/* wakeup.h - lets any thread run a callback on an event loop. It replaces uv_async_t on hot paths: before libuv
 * 1.45, the woken thread spins until the sender has left uv_async_send, which takes long if they share a core.
 * Owns:    an eventfd.
 * Threads: wakeup_send on any thread; the other functions on the loop's thread.
 * Fails:   wakeup_init, if no descriptor is free. */
#ifndef BASE_WAKEUP_H
#define BASE_WAKEUP_H

#include <stdatomic.h>
#include <uv.h>

struct wakeup {
    uv_poll_t poll; /* the owner closes this handle, and may use its `data` */
    int fd;
    _Atomic bool is_pending; /* a send has happened that no callback has followed yet */
    void (*callback)(struct wakeup *w);
};

/* `callback` may be NULL if it is enough that the loop's poll returns. Returns 0 or an error of libuv. After an
 * error, there is no handle to close, and wakeup_fini does nothing. */
int wakeup_init(struct wakeup *w, uv_loop_t *loop, void (*callback)(struct wakeup *w));
/* Closes the descriptor. Call it after the handle has been closed, when no thread can send any more. */
void wakeup_fini(struct wakeup *w);
/* Makes the loop run the callback, which sees all that this thread has written before. Several sends may share
 * one callback. */
void wakeup_send(struct wakeup *w);

#endif
