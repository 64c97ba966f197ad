/* future.c - dz_future, which lets a thread block until the reply to a request arrives.
 * Fails:   if the reply cannot be copied, the waiting thread gets out_of_memory instead. */
#include "api/future.h"

#include <string.h>
#include <time.h>

#include "api/values.h"
#include "base/alloc.h"
#include "base/err.h"

struct dz_future {
    pthread_mutex_t lock;
    pthread_cond_t changed;
    const dz_host *request_host; /* the host of the request in progress, or NULL */
    uint64_t request;            /* the number of the latest request */
    unsigned open;               /* the number of requests that have not completed */
    bool deleted;                /* dz_future_free was called; the last open request frees the struct */
    bool is_ready;
    int err;
    uint8_t *data;
    size_t len;
    const dz_host *host;
    struct dz_conversion *conversions; /* made by the readers of `data`, which do not take the lock */
};

dz_future *dz_future_new(void)
{
    pthread_condattr_t monotonic;
    dz_future *f = mem_zalloc(1, sizeof *f);
    if (!f)
        return NULL;

    pthread_mutex_init(&f->lock, NULL);
    pthread_condattr_init(&monotonic);
    pthread_condattr_setclock(&monotonic, CLOCK_MONOTONIC);
    pthread_cond_init(&f->changed, &monotonic);
    pthread_condattr_destroy(&monotonic);
    return f;
}

/* Releases the lock, and frees the dz_future if it has been deleted and has no open requests. */
static void unlock(dz_future *f)
{
    bool last = f->deleted && f->open == 0;
    pthread_mutex_unlock(&f->lock);
    if (!last)
        return;

    pthread_cond_destroy(&f->changed);
    pthread_mutex_destroy(&f->lock);
    conversion_free_all(&f->conversions);
    mem_free(f->data);
    mem_free(f);
}

void dz_future_free(dz_future *future)
{
    if (!future)
        return;

    pthread_mutex_lock(&future->lock);
    future->deleted = true;
    unlock(future);
}

uint64_t future_begin(dz_future *f, const dz_host *host)
{
    pthread_mutex_lock(&f->lock);
    uint64_t request = ++f->request;
    f->open++;
    f->request_host = host;
    f->is_ready = false;
    pthread_mutex_unlock(&f->lock);
    return request;
}

/* Stores a copy of the reply. The caller must hold the lock. */
static void store_reply(dz_future *f, int err, const dz_reader *value)
{
    size_t len = value ? (size_t)(value->end - value->at) : 0;
    uint8_t *copy = len ? mem_alloc(len) : NULL;
    if (copy)
        memcpy(copy, value->at, len);

    conversion_free_all(&f->conversions);
    mem_free(f->data);
    f->data = copy;
    f->len = copy ? len : 0;
    f->host = value ? value->host : NULL;
    f->err = len && !copy ? ERR_NOMEM : err;

    f->request_host = NULL;
    f->is_ready = true;
}

void future_end(dz_future *f, uint64_t request, int err, const dz_reader *value)
{
    pthread_mutex_lock(&f->lock);
    if (request == f->request && !f->deleted)
        store_reply(f, err, value);

    /* The lock is released for the broadcast, because a woken waiter would otherwise block on the lock at
     * once. Meanwhile the future cannot be freed, because `open` still counts this request. */
    pthread_mutex_unlock(&f->lock);
    pthread_cond_broadcast(&f->changed);
    pthread_mutex_lock(&f->lock);
    f->open--;
    unlock(f);
}

void dz_future_done(void *future, int err, const dz_reader *value)
{
    dz_future *f = future;
    if (!f)
        return;

    pthread_mutex_lock(&f->lock);
    store_reply(f, err, value);
    pthread_cond_broadcast(&f->changed);
    pthread_mutex_unlock(&f->lock);
}

/* Waits for the reply, and returns false on timeout. The caller must hold the lock. */
static bool wait_until(dz_future *f, const struct timespec *due)
{
    int err = 0;
    while (!f->is_ready && !err)
        err = due ? pthread_cond_timedwait(&f->changed, &f->lock, due)
                  : pthread_cond_wait(&f->changed, &f->lock);
    return f->is_ready;
}

static struct timespec deadline_after(uint64_t timeout_ms)
{
    struct timespec due;
    clock_gettime(CLOCK_MONOTONIC, &due);

    due.tv_sec += (time_t)(timeout_ms / 1000u);
    due.tv_nsec += (long)(timeout_ms % 1000u) * 1000000;
    due.tv_sec += due.tv_nsec / 1000000000;
    due.tv_nsec %= 1000000000;
    return due;
}

int dz_future_wait_for(dz_future *future, uint64_t timeout_ms, dz_reader *value)
{
    static const uint64_t century_ms = UINT64_C(100) * 366 * 86400 * 1000;
    struct timespec due = deadline_after(timeout_ms < century_ms ? timeout_ms : century_ms);

    if (value)
        *value = (dz_reader){.at = NULL};
    if (!future)
        return ERR_NOMEM;

    pthread_mutex_lock(&future->lock);
    /* One of the host's own threads must not wait, because it may be the one that has to produce the
     * reply. */
    int err = ERR_CANNOTWAIT;
    if (future->is_ready || !future->request_host || !host_is_inside(&future->request_host->core))
        err = wait_until(future, timeout_ms < century_ms ? &due : NULL) ? future->err : ERR_TIMEOUT;

    if (future->is_ready && value)
        *value = reader_over(future->data, future->len, future->host, &future->conversions);
    future->is_ready = false;
    pthread_mutex_unlock(&future->lock);
    return err;
}

int dz_future_wait(dz_future *future, dz_reader *value)
{
    return dz_future_wait_for(future, DZ_FOREVER, value);
}
