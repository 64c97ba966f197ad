#include "serve/tls_server.h"

#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>
#include "base/alloc.h"
#include "base/assert.h"
#include "base/err.h"
#include "proc/timer.h"

#define STALLED_NS (TLS_STALLED_MS * UINT64_C(1000000))
/* A client sends at most this many groups of messages in a handshake, so it needs no more reprieves. */
#define MAX_REPRIEVES 3u
/* The most handshakes that a worker begins before its ready processes run again. */
#define MAX_STARTING 8u

/* The unfinished handshakes of one worker. Only that worker uses them. */
struct queue {
    struct thread *thread; /* NULL until the first use */
    struct list admitted;  /* ordered by since_ns, oldest first */
    struct list queued;    /* oldest first */
    struct list waiting;   /* newest first */
    uint32_t free_places;
    uint32_t starting;  /* the number of handshakes with `is_starting` */
    struct timer stall; /* runs while a client waits, and fires when the oldest handshake may be evicted */
};

struct tls_server {
    pthread_mutex_t lock;
    struct tls_context *context; /* the default certificate; guarded by `lock` */
    struct tls_pairs *pairs;     /* owns the elements of `sni`, and guards them; NULL if there are none */
    struct tls_context **sni;    /* the further certificates, in their order */
    uint32_t sni_count;
    uint32_t places_per_worker;
    struct queue queues[THREADS_MAX]; /* by the worker's index */
};

int tls_server_new(struct tls_server **out, const struct tls_files *files, uint32_t workers,
                   const struct log *log, char *why, size_t why_len)
{
    ASSERT(workers >= 1 && workers <= TLS_HANDSHAKES_MAX);
    struct tls_server *s = mem_zalloc(1, sizeof *s);
    int err = s ? tls_context_new_server(&s->context, files, log, why, why_len) : ERR_NOMEM;
    if (err) {
        mem_free(s);
        return err;
    }

    pthread_mutex_init(&s->lock, NULL);
    s->places_per_worker = TLS_HANDSHAKES_MAX / workers;
    *out = s;
    return OK;
}

void tls_server_delete(struct tls_server *s)
{
    if (!s)
        return;

    mem_free(s->sni);
    tls_context_delete(s->context);
    pthread_mutex_destroy(&s->lock);
    mem_free(s);
}

/* --- further certificates --- */

void tls_pairs_init(struct tls_pairs *pairs)
{
    pthread_mutex_init(&pairs->lock, NULL);
    smap_init(&pairs->contexts);
}

static void delete_context(void *value)
{
    tls_context_delete(value);
}

void tls_pairs_fini(struct tls_pairs *pairs)
{
    smap_fini_with(&pairs->contexts, delete_context);
    pthread_mutex_destroy(&pairs->lock);
}

static int find_or_load_pair(struct tls_pairs *pairs, const char *paths, size_t len, const struct log *log,
                             struct tls_context **out)
{
    *out = smap_get(&pairs->contexts, paths, len);
    if (*out)
        return OK;

    int err = tls_context_new_sni(out, paths, paths + strlen(paths) + 1, log);
    err = err ? err : smap_put(&pairs->contexts, paths, len, *out);
    if (err)
        tls_context_delete(*out);
    return err;
}

int tls_server_add_sni(struct tls_server *s, struct tls_pairs *pairs, const char *paths, size_t len,
                       const struct log *log)
{
    ASSERT(!s->pairs || s->pairs == pairs);
    struct tls_context **sni = mem_realloc(s->sni, (s->sni_count + 1) * sizeof *sni);
    if (!sni)
        return ERR_NOMEM;
    s->sni = sni;
    s->pairs = pairs;

    pthread_mutex_lock(&pairs->lock);
    int err = find_or_load_pair(pairs, paths, len, log, &sni[s->sni_count]);
    pthread_mutex_unlock(&pairs->lock);
    if (!err)
        s->sni_count++;
    return err;
}

static void lock_all(struct tls_server *s)
{
    pthread_mutex_lock(&s->lock);
    if (s->pairs)
        pthread_mutex_lock(&s->pairs->lock);
}

static void unlock_all(struct tls_server *s)
{
    if (s->pairs)
        pthread_mutex_unlock(&s->pairs->lock);
    pthread_mutex_unlock(&s->lock);
}

static int choose_by_name(void *ctx, struct tls *t)
{
    struct tls_server *s = ctx;
    int result = 0;
    pthread_mutex_lock(&s->pairs->lock);
    for (uint32_t i = 0; i < s->sni_count && result == 0; i++)
        result = tls_context_offer(s->sni[i], t);
    pthread_mutex_unlock(&s->pairs->lock);
    return result;
}

/* --- all certificates --- */

int tls_server_accept(struct tls_server *s, struct buf *wire, struct tls **out)
{
    pthread_mutex_lock(&s->lock);
    int err = tls_new(out, s->context, true, wire);
    pthread_mutex_unlock(&s->lock);

    if (!err && s->sni_count > 0)
        tls_set_chooser(*out, choose_by_name, s);
    return err;
}

void tls_server_check(struct tls_server *s)
{
    lock_all(s);
    tls_context_check(s->context);
    for (uint32_t i = 0; i < s->sni_count; i++)
        tls_context_check(s->sni[i]);
    unlock_all(s);
}

int tls_server_get_failure(struct tls_server *s, char *why, size_t why_len)
{
    pthread_mutex_lock(&s->lock);
    const char *failure = tls_context_failure(s->context);
    if (failure)
        snprintf(why, why_len, "%s", failure);
    pthread_mutex_unlock(&s->lock);
    return failure ? ERR_CONFIG : OK;
}

static int append_chain(struct buf *all, struct tls_context *c)
{
    const struct tls_certificate *chain;
    uint32_t count = tls_context_chain(c, &chain);
    return buf_append(all, chain, count * sizeof *chain);
}

void tls_server_build_chain(struct tls_server *s, struct build *b)
{
    struct buf all = {0};
    lock_all(s);
    int err = append_chain(&all, s->context);
    for (uint32_t i = 0; i < s->sni_count && !err; i++)
        err = append_chain(&all, s->sni[i]);
    unlock_all(s);

    tls_build_chain(b, (const void *)all.data, (uint32_t)(all.len / sizeof(struct tls_certificate)));
    b->err = b->err ? b->err : err;
    buf_fini(&all);
}

void tls_server_build_failure(struct tls_server *s, struct build *b)
{
    lock_all(s);
    const char *failure = tls_context_failure(s->context);
    if (failure)
        build_kstring(b, "certificate_error", failure);

    uint32_t failed = 0;
    for (uint32_t i = 0; i < s->sni_count; i++)
        failed += tls_context_failure(s->sni[i]) != NULL;

    build_key(b, "sni_errors");
    build_array(b, failed);
    for (uint32_t i = 0; i < s->sni_count; i++)
        if (tls_context_failure(s->sni[i]))
            build_cstring(b, tls_context_failure(s->sni[i]));
    unlock_all(s);
}

/* --- unfinished handshakes --- */

static struct handshake *first_of(struct list *list)
{
    ASSERT(!list_empty(list));
    return list_entry(list->next, struct handshake, in_queue);
}

static void start_clock(struct queue *q, struct handshake *h)
{
    h->since_ns = env_now_ns(q->thread->rt->env);
    list_remove(&h->in_queue);
    list_push_back(&q->admitted, &h->in_queue);
}

static void take_place(struct queue *q, struct handshake *h)
{
    ASSERT(q->free_places > 0);
    q->free_places--;
    h->place = HANDSHAKE_QUEUED;
    list_remove(&h->in_queue);
    list_push_back(&q->queued, &h->in_queue);
}

/* Lets the oldest queued handshakes read their clients' first bytes. */
static void start_queued(struct queue *q)
{
    while (!list_empty(&q->queued) && q->starting < MAX_STARTING) {
        struct handshake *h = first_of(&q->queued);
        h->place = HANDSHAKE_ADMITTED;
        h->is_starting = true;
        q->starting++;

        start_clock(q, h);
        process_ready(q->thread, h->owner);
    }
}

bool tls_server_has_unread_input(const struct handshake *h)
{
    int count = 0;
    return ioctl(h->fd, FIONREAD, &count) == 0 && count > 0;
}

/* Returns the oldest handshake if it has stalled. Otherwise sets the timer for that time, and returns NULL. A
 * handshake with unread input gets a reprieve, because then the worker is late, and not the client. */
static struct handshake *find_stalled(struct queue *q)
{
    for (;;) {
        struct handshake *oldest = first_of(&q->admitted);
        uint64_t stalled_ns = oldest->since_ns + STALLED_NS;
        if (q->thread->now_ns < stalled_ns) {
            timer_start_must(q->thread, &q->stall, stalled_ns);
            return NULL;
        }
        if (oldest->reprieves == MAX_REPRIEVES || !tls_server_has_unread_input(oldest))
            return oldest;

        oldest->reprieves++;
        start_clock(q, oldest);
    }
}

/* Returns true if a handshake was evicted. A queued one is never evicted, since it waits for the server. */
static bool evict_stalled(struct queue *q)
{
    struct handshake *oldest = list_empty(&q->admitted) ? NULL : find_stalled(q);
    if (!oldest)
        return false;

    list_remove(&oldest->in_queue);
    oldest->place = HANDSHAKE_EVICTED;
    q->free_places++;
    process_ready(q->thread, oldest->owner);
    return true;
}

static void admit_waiting(struct queue *q)
{
    start_queued(q);
    while (!list_empty(&q->waiting)) {
        if (q->free_places == 0 && !evict_stalled(q))
            return;

        take_place(q, first_of(&q->waiting));
        start_queued(q);
    }

    timer_stop(q->thread, &q->stall);
}

static void on_stall(struct thread *t, struct timer *timer)
{
    (void)t;
    admit_waiting(container_of(timer, struct queue, stall));
}

/* A worker that replaces a lost one has the same index, but another struct thread. It starts with an empty
 * queue, because the handshakes of the lost worker are never released. */
static struct queue *queue_of(struct tls_server *s, struct thread *t)
{
    struct queue *q = &s->queues[t->index];
    if (q->thread == t)
        return q;

    q->thread = t;
    q->free_places = s->places_per_worker;
    q->starting = 0;
    list_init(&q->admitted);
    list_init(&q->queued);
    list_init(&q->waiting);
    timer_init(&q->stall, on_stall);
    return q;
}

bool tls_server_admit(struct tls_server *s, struct thread *t, struct handshake *h)
{
    if (h->place != HANDSHAKE_NO_PLACE)
        return h->place == HANDSHAKE_ADMITTED;

    struct queue *q = queue_of(s, t);
    h->place = HANDSHAKE_WAITING;
    list_push_front(&q->waiting, &h->in_queue);
    admit_waiting(q);
    return h->place == HANDSHAKE_ADMITTED;
}

void tls_server_await_client(struct tls_server *s, struct thread *t, struct handshake *h)
{
    ASSERT(h->place == HANDSHAKE_ADMITTED);
    start_clock(queue_of(s, t), h);
}

void tls_server_end_start(struct tls_server *s, struct thread *t, struct handshake *h)
{
    if (!h->is_starting)
        return;

    struct queue *q = queue_of(s, t);
    h->is_starting = false;
    q->starting--;
    admit_waiting(q);
}

void tls_server_release(struct tls_server *s, struct thread *t, struct handshake *h)
{
    if (h->place == HANDSHAKE_NO_PLACE || h->place == HANDSHAKE_EVICTED)
        return;

    struct queue *q = queue_of(s, t);
    q->free_places += h->place != HANDSHAKE_WAITING;
    list_remove(&h->in_queue);
    h->place = HANDSHAKE_NO_PLACE;
    admit_waiting(q);
}
