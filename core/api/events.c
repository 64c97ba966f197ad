/* events.c - the section "cluster, events" of dozor.h. Each subscription has a hidden system process, which
 * receives the events, and a thread, which runs the handler. A handler that blocks therefore delays only its
 * own events.
 * Owns:    struct dz_subscription, shared by the process, the thread and the subscriber.
 * Threads: any thread may subscribe and unsubscribe. */
#include "api/events.h"

#include <pthread.h>
#include <string.h>

#include "api/request.h"
#include "api/values.h"
#include "base/alloc.h"
#include "base/err.h"
#include "base/signal_stack.h"
#include "host/events.h"
#include "proc/system_process.h"
#include "proc/request.h"
#include "proc/send.h"
#include "term/build.h"

/* A warning is logged if a handler runs for longer than this. */
#define SLOW_HANDLER_NS (100 * (uint64_t)1000000u)

/* --- the cluster --- */

static int request_system(struct dz_host *host, uint16_t code, const dz_builder *value, dz_done done,
                          void *ctx)
{
    int err = api_request_check(host, value, done, ctx);
    if (err)
        return api_request_refuse(done, ctx, err);
    return api_request_send(host, host->core.rt.system, code, value, API_REPLY_PLAIN, done, ctx);
}

int dz_host_cluster_start(dz_host *host, const dz_builder *config, dz_done done, void *ctx)
{
    if (!config)
        return api_request_refuse(done, ctx, ERR_NOMEM);
    return request_system(host, REQ_CLUSTER_START, config, done, ctx);
}

int dz_host_cluster_stop(dz_host *host, dz_done done, void *ctx)
{
    return request_system(host, REQ_CLUSTER_STOP, NULL, done, ctx);
}

int dz_host_cluster_nodes(dz_host *host, dz_done done, void *ctx)
{
    return request_system(host, REQ_CLUSTER_NODES, NULL, done, ctx);
}

/* --- events --- */

struct dz_subscription {
    struct list all;                    /* entry in host.subscriptions */
    struct dz_subscription *next_ended; /* see host.ended_subscriptions */
    struct dz_host *host;
    struct pid pid;
    dz_event handler;
    void *ctx;
    pthread_t thread;
    pthread_cond_t changed;
    pthread_mutex_t lock; /* guards the fields below; not held while the handler runs */
    struct msg *first;    /* the queue of undelivered events, oldest first */
    struct msg *last;
    size_t waiting;
    uint64_t began_ns; /* when the running handler was called; 0: the handler is not running */
    bool reported;     /* a warning about the current handler call has been logged */
    bool ended;        /* the process has exited, so no more events will arrive */
    bool closed;       /* the subscriber has unsubscribed, so queued events are dropped */
    unsigned refs;
};

static void unref(struct dz_subscription *s)
{
    pthread_mutex_lock(&s->lock);
    bool last = --s->refs == 0;
    pthread_mutex_unlock(&s->lock);
    if (!last)
        return;

    while (s->first) {
        struct msg *m = s->first;
        s->first = msg_next(m);
        msg_free(m);
    }

    pthread_cond_destroy(&s->changed);
    pthread_mutex_destroy(&s->lock);
    mem_free(s);
}

/* --- the thread --- */

/* Logs at most one warning per handler call. The caller must not hold the lock. */
static void warn_if_slow(struct dz_subscription *s)
{
    pthread_mutex_lock(&s->lock);
    /* The host may have been freed once a handler has cancelled its own subscription. */
    bool must_warn = !s->closed && !s->reported && s->began_ns != 0 &&
                     env_now_ns(s->host->core.rt.env) - s->began_ns >= SLOW_HANDLER_NS;
    s->reported |= must_warn;
    pthread_mutex_unlock(&s->lock);

    if (must_warn)
        log_warn(&s->host->core.log,
                 "a C event handler is blocking, so later events for that handler are delayed", NULL);
}

/* Waits for the next event. Returns NULL once the subscription is closed, or has ended and is drained. */
static struct msg *next_event(struct dz_subscription *s)
{
    while (!s->first && !s->ended && !s->closed)
        pthread_cond_wait(&s->changed, &s->lock);

    struct msg *m = s->closed ? NULL : s->first;
    if (m) {
        s->first = msg_next(m);
        s->waiting--;
    }
    return m;
}

static void *run(void *arg)
{
    SIGNAL_STACK(NULL);
    struct dz_subscription *s = arg;
    struct msg *m;
    host_set_inside(&s->host->core, true);

    pthread_mutex_lock(&s->lock);
    while ((m = next_event(s)) != NULL) {
        struct dz_conversion *conversions = NULL;
        dz_reader reader = reader_over(m->data, m->len, s->host, &conversions);
        s->began_ns = env_now_ns(s->host->core.rt.env);
        s->reported = false;
        pthread_mutex_unlock(&s->lock);

        s->handler(s->ctx, &reader);
        conversion_free_all(&conversions);
        msg_free(m);
        warn_if_slow(s);

        pthread_mutex_lock(&s->lock);
        s->began_ns = 0;
    }
    pthread_mutex_unlock(&s->lock);

    unref(s);
    return NULL;
}

/* Joins the thread. A thread cannot join itself, so a call from the handler detaches it instead. */
static void end_thread(struct dz_subscription *s)
{
    if (pthread_equal(pthread_self(), s->thread))
        pthread_detach(s->thread);
    else
        pthread_join(s->thread, NULL);
}

/* After this function returns, the handler is not called again, and is not running unless it is the caller.
 * If the host has stopped, the queued events are delivered first, because they report why it stopped. */
static void close_subscription(struct dz_subscription *s)
{
    pthread_mutex_lock(&s->lock);
    s->closed |= !s->ended || pthread_equal(pthread_self(), s->thread);
    pthread_cond_signal(&s->changed);
    pthread_mutex_unlock(&s->lock);

    end_thread(s);
}

/* --- the process --- */

static void push(struct dz_subscription *s, struct msg *m)
{
    warn_if_slow(s);

    pthread_mutex_lock(&s->lock);
    bool full = s->waiting >= MAILBOX_MAX_MESSAGES;
    if (!full && !s->closed) {
        msg_set_next(m, NULL);
        if (s->first)
            msg_set_next(s->last, m);
        else
            s->first = m;
        s->last = m;
        s->waiting++;
        m = NULL;
        pthread_cond_signal(&s->changed);
    }
    pthread_mutex_unlock(&s->lock);

    msg_free(m);
}

static void handle(struct thread *t, struct system_process *n, struct msg *m)
{
    if (m->kind == MSG_SEND) {
        push(n->data, m);
        return;
    }

    if (m->kind == MSG_STOP)
        system_process_finish(t, n, t->rt->reasons[REASON_NORMAL]);
    msg_free(m);
}

static void mark_ended(struct dz_subscription *s)
{
    pthread_mutex_lock(&s->lock);
    s->ended = true;
    pthread_cond_signal(&s->changed);
    pthread_mutex_unlock(&s->lock);
}

static void end(struct thread *t, struct system_process *n)
{
    (void)t;
    mark_ended(n->data);
    unref(n->data);
}

static const struct system_process_ops subscription_ops = {
    .name = "$subscription", .handle = handle, .end = end};

/* An unknown event type is rejected, because a subscription to it would silently receive nothing. */
static bool all_known(const char *const *types, size_t count)
{
    static const char *const known[] = {EVENT_TYPES};
    for (size_t i = 0; i < count; i++) {
        size_t k = 0;
        if (!types || !types[i])
            return false;

        while (k < sizeof known / sizeof known[0] && strcmp(known[k], types[i]) != 0)
            k++;
        if (k == sizeof known / sizeof known[0])
            return false;
    }
    return true;
}

static struct msg *subscribe_message(const char *const *types, size_t count, bool cluster)
{
    struct build b = BUILD_EMPTY;
    size_t map = build_open_map(&b);
    build_kbool(&b, "cluster", cluster);
    build_kbool(&b, "counted", true);

    if (count) {
        build_key(&b, "types");
        build_array(&b, (uint32_t)count);
    }
    for (size_t i = 0; i < count; i++)
        build_cstring(&b, types[i]);

    build_close_map(&b, map);
    return msg_from_build(MSG_REQUEST, &b);
}

static int start(struct dz_subscription *s, struct msg **take)
{
    struct thread t;
    host_thread(&s->host->core, &t);

    int err = api_start_thread(&s->thread, run, s);
    if (err) {
        /* Neither the thread nor the process exists to release its reference. */
        s->refs -= 2;
        return err;
    }

    err = system_process_new(&t, &subscription_ops, s, RANK_HELPER, NULL, &s->pid, NULL, NULL);
    if (err) {
        close_subscription(s);
        s->refs--;
        return err;
    }

    struct msg *m = *take;
    *take = NULL;
    m->to = s->host->core.rt.events;
    m->from = s->pid;
    m->operation = REQ_SUBSCRIBE;
    m->ref = rt_next_ref(&s->host->core.rt);

    atomic_fetch_add_explicit(&s->host->core.rt.event_listeners, 1, memory_order_release);
    proc_send_must(&t, m);
    return OK;
}

int dz_host_subscribe(dz_host *host, const char *const *types, size_t count, bool cluster, dz_event handler,
                      void *ctx, dz_subscription **out)
{
    if (out)
        *out = NULL;
    if (!host || !handler || !out || count > EVENTS_MAX_TYPES || !all_known(types, count))
        return ERR_ARGUMENT;
    if (!host_is_running(&host->core))
        return ERR_CLOSED;

    struct msg *m = subscribe_message(types, count, cluster);
    struct dz_subscription *s = mem_zalloc(1, sizeof *s);
    if (!m || !s) {
        msg_free(m);
        mem_free(s);
        return ERR_NOMEM;
    }

    s->host = host;
    s->handler = handler;
    s->ctx = ctx;
    s->refs = 3; /* one each for the subscriber, the thread and the process */
    pthread_mutex_init(&s->lock, NULL);
    pthread_cond_init(&s->changed, NULL);

    int err = start(s, &m);
    msg_free(m);
    if (err) {
        unref(s);
        return err;
    }

    pthread_mutex_lock(&host->lock);
    list_push_back(&host->subscriptions, &s->all);
    pthread_mutex_unlock(&host->lock);

    *out = s;
    return OK;
}

void dz_host_unsubscribe(dz_host *host, dz_subscription *subscription)
{
    struct thread t;
    if (!host || !subscription)
        return;

    pthread_mutex_lock(&host->lock);
    bool listed = !list_empty(&subscription->all);
    list_remove(&subscription->all);
    pthread_mutex_unlock(&host->lock);

    /* Another thread is ending the subscription or has ended it, and also frees it. */
    if (!listed) {
        pthread_mutex_lock(&subscription->lock);
        subscription->closed = true;
        pthread_mutex_unlock(&subscription->lock);
        return;
    }

    close_subscription(subscription);
    pthread_mutex_lock(&subscription->lock);
    bool lives = !subscription->ended;
    pthread_mutex_unlock(&subscription->lock);

    host_thread(&host->core, &t);
    if (lives)
        proc_send_signal(&t, MSG_STOP, PID_NONE, subscription->pid, 0, host->core.rt.reasons[REASON_NORMAL]);

    unref(subscription);
}

static struct list *pop_subscription(struct dz_host *host)
{
    pthread_mutex_lock(&host->lock);
    struct list *node = list_pop_front(&host->subscriptions);
    pthread_mutex_unlock(&host->lock);
    return node;
}

void events_end_subscriptions(struct dz_host *host)
{
    struct list *node;
    while ((node = pop_subscription(host)) != NULL) {
        struct dz_subscription *s = list_entry(node, struct dz_subscription, all);
        mark_ended(s);
        end_thread(s);
        s->next_ended = host->ended_subscriptions;
        host->ended_subscriptions = s;
    }
}

void events_free_subscriptions(struct dz_host *host)
{
    while (host->ended_subscriptions) {
        struct dz_subscription *s = host->ended_subscriptions;
        host->ended_subscriptions = s->next_ended;
        unref(s);
    }
}
