#include "base/wakeup.h"

#include <errno.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "base/assert.h"

static void on_readable(uv_poll_t *poll, int status, int events)
{
    struct wakeup *w = (struct wakeup *)poll;
    eventfd_t count;
    (void)status, (void)events;

    /* The descriptor is read first. In the other order, the read could swallow the write of a later send, and
     * `is_pending` would stay set for ever. acq_rel: pairs with the exchange in wakeup_send. */
    (void)eventfd_read(w->fd, &count);
    (void)atomic_exchange_explicit(&w->is_pending, false, memory_order_acq_rel);

    if (w->callback)
        w->callback(w);
}

int wakeup_init(struct wakeup *w, uv_loop_t *loop, void (*callback)(struct wakeup *w))
{
    w->callback = callback;
    atomic_init(&w->is_pending, false);

    w->fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    int err = w->fd < 0 ? uv_translate_sys_error(errno) : uv_poll_init(loop, &w->poll, w->fd);
    if (err) {
        wakeup_fini(w);
        return err;
    }

    err = uv_poll_start(&w->poll, UV_READABLE, on_readable);
    ASSERT(!err); /* fails only if the loop already watches the descriptor */
    return 0;
}

void wakeup_fini(struct wakeup *w)
{
    if (w->fd >= 0)
        close(w->fd);
    w->fd = -1;
}

void wakeup_send(struct wakeup *w)
{
    /* acq_rel: pairs with the exchange in on_readable. */
    if (!atomic_exchange_explicit(&w->is_pending, true, memory_order_acq_rel))
        (void)eventfd_write(w->fd, 1);
}
