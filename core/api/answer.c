/* answer.c - dz_answer, which lets a thread block until the reply to a request arrives.
 * Fails:   if the reply cannot be copied, the waiting thread gets out_of_memory instead. */
#include "api/answer.h"

#include <string.h>
#include <time.h>

#include "api/values.h"
#include "base/alloc.h"
#include "base/err.h"

struct dz_answer {
    pthread_mutex_t lock;
    pthread_cond_t changed;
    const dz_host *request_host; /* the host of the request in progress, or NULL */
    uint64_t request;            /* the number of the latest request */
    unsigned open;               /* the number of requests that have not completed */
    bool deleted;                /* dz_answer_delete was called; the last open request frees the struct */
    bool answered;
    int err;
    uint8_t *data;
    size_t len;
    const dz_host *host;
    struct dz_conversion *conversions; /* made by the readers of `data`, which do not take the lock */
};

dz_answer *dz_answer_new(void)
{
    pthread_condattr_t monotonic;
    dz_answer *a = mem_zalloc(1, sizeof *a);
    if (!a)
        return NULL;
    pthread_mutex_init(&a->lock, NULL);
    pthread_condattr_init(&monotonic);
    pthread_condattr_setclock(&monotonic, CLOCK_MONOTONIC);
    pthread_cond_init(&a->changed, &monotonic);
    pthread_condattr_destroy(&monotonic);
    return a;
}

/* Releases the lock, and frees the dz_answer if it has been deleted and has no open requests. */
static void unlock(dz_answer *a)
{
    bool last = a->deleted && a->open == 0;
    pthread_mutex_unlock(&a->lock);
    if (!last)
        return;
    pthread_cond_destroy(&a->changed);
    pthread_mutex_destroy(&a->lock);
    conversion_free_all(&a->conversions);
    mem_free(a->data);
    mem_free(a);
}

void dz_answer_delete(dz_answer *answer)
{
    if (!answer)
        return;
    pthread_mutex_lock(&answer->lock);
    answer->deleted = true;
    unlock(answer);
}

uint64_t answer_begin(dz_answer *a, const dz_host *host)
{
    pthread_mutex_lock(&a->lock);
    uint64_t request = ++a->request;
    a->open++;
    a->request_host = host;
    a->answered = false;
    pthread_mutex_unlock(&a->lock);
    return request;
}

/* Stores a copy of the reply and wakes the waiting thread. The caller must hold the lock. */
static void store_reply(dz_answer *a, int err, const dz_reader *value)
{
    size_t len = value ? (size_t)(value->end - value->at) : 0;
    uint8_t *copy = len ? mem_alloc(len) : NULL;
    if (copy)
        memcpy(copy, value->at, len);
    conversion_free_all(&a->conversions);
    mem_free(a->data);
    a->data = copy;
    a->len = copy ? len : 0;
    a->host = value ? value->host : NULL;
    a->err = len && !copy ? ERR_NOMEM : err;
    a->request_host = NULL;
    a->answered = true;
    pthread_cond_broadcast(&a->changed);
}

void answer_end(dz_answer *a, uint64_t request, int err, const dz_reader *value)
{
    pthread_mutex_lock(&a->lock);
    if (request == a->request && !a->deleted)
        store_reply(a, err, value);
    a->open--;
    unlock(a);
}

void dz_answer_done(void *answer, int err, const dz_reader *value)
{
    dz_answer *a = answer;
    if (!a)
        return;
    pthread_mutex_lock(&a->lock);
    store_reply(a, err, value);
    pthread_mutex_unlock(&a->lock);
}

/* Waits for the reply, and returns false on timeout. The caller must hold the lock. */
static bool wait_until(dz_answer *a, const struct timespec *due)
{
    int err = 0;
    while (!a->answered && !err)
        err = due ? pthread_cond_timedwait(&a->changed, &a->lock, due)
                  : pthread_cond_wait(&a->changed, &a->lock);
    return a->answered;
}

static struct timespec after(uint64_t timeout_ms)
{
    struct timespec due;
    clock_gettime(CLOCK_MONOTONIC, &due);
    due.tv_sec += (time_t)(timeout_ms / 1000u);
    due.tv_nsec += (long)(timeout_ms % 1000u) * 1000000;
    due.tv_sec += due.tv_nsec / 1000000000;
    due.tv_nsec %= 1000000000;
    return due;
}

int dz_answer_wait_for(dz_answer *answer, uint64_t timeout_ms, dz_reader *value)
{
    static const uint64_t century_ms = UINT64_C(100) * 366 * 86400 * 1000;
    struct timespec due = after(timeout_ms < century_ms ? timeout_ms : century_ms);
    if (value)
        *value = (dz_reader){.at = NULL};
    if (!answer)
        return ERR_NOMEM;
    pthread_mutex_lock(&answer->lock);
    int err = ERR_CANNOTWAIT;
    if (answer->answered || !answer->request_host || !host_is_inside(&answer->request_host->core))
        err = wait_until(answer, timeout_ms < century_ms ? &due : NULL) ? answer->err : ERR_TIMEOUT;
    if (answer->answered && value)
        *value = reader_over(answer->data, answer->len, answer->host, &answer->conversions);
    answer->answered = false;
    pthread_mutex_unlock(&answer->lock);
    return err;
}

int dz_answer_wait(dz_answer *answer, dz_reader *value)
{
    return dz_answer_wait_for(answer, DZ_FOREVER, value);
}
