/* A lookup is shared by its owner and a detached thread, and is protected by `lock`. Whichever of the two
 * finishes last frees the lookup. */
#include "net/lookup.h"
#include <arpa/inet.h>
#include <errno.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include "base/alloc.h"
#include "base/assert.h"
#include "base/err.h"
#include "base/signal_stack.h"

struct lookup {
    pthread_mutex_t lock;
    bool done;
    bool deleted;
    void (*on_done)(void *ctx);
    void *ctx;
    struct addrinfo *list;
    const char *why;
    bool wants_name;
    char name[256]; /* fits the longest DNS name; empty if there is no name */
    char host[];    /* zero-terminated */
};

static void free_lookup(struct lookup *l)
{
    if (l->list)
        freeaddrinfo(l->list);
    pthread_mutex_destroy(&l->lock);
    mem_free(l);
}

static void find_name(struct lookup *l, const struct addrinfo *first)
{
    struct in6_addr address;
    /* A host name yields its canonical name, and a numeric address needs a reverse lookup. */
    if (inet_pton(first->ai_family, l->host, &address) != 1)
        snprintf(l->name, sizeof l->name, "%s", first->ai_canonname ? first->ai_canonname : l->host);
    else if (getnameinfo(first->ai_addr, first->ai_addrlen, l->name, sizeof l->name, NULL, 0, NI_NAMEREQD))
        l->name[0] = '\0';
}

static void *resolve(void *arg)
{
    SIGNAL_STACK(NULL);
    struct lookup *l = arg;
    struct addrinfo hints = {.ai_family = AF_UNSPEC, .ai_socktype = SOCK_STREAM};
    struct addrinfo *list = NULL;
    hints.ai_flags = l->wants_name ? AI_CANONNAME : 0;

    int err = getaddrinfo(l->host, NULL, &hints, &list);
    const char *why = err == EAI_SYSTEM ? strerror(errno) : gai_strerror(err);
    if (!err && l->wants_name)
        find_name(l, list);

    pthread_mutex_lock(&l->lock);
    l->list = err ? NULL : list;
    l->why = why;
    l->done = true;
    bool deleted = l->deleted;
    if (!deleted)
        l->on_done(l->ctx); /* the lock makes lookup_delete wait for this call */
    pthread_mutex_unlock(&l->lock);

    if (deleted)
        free_lookup(l);
    return NULL;
}

static int start(struct lookup **out, const char *host, bool wants_name, void (*on_done)(void *ctx),
                 void *ctx)
{
    size_t size = strlen(host) + 1;
    struct lookup *l = mem_zalloc(1, sizeof(*l) + size);
    if (!l)
        return ERR_NOMEM;

    pthread_mutex_init(&l->lock, NULL);
    l->on_done = on_done;
    l->ctx = ctx;
    l->wants_name = wants_name;
    memcpy(l->host, host, size);

    pthread_t thread;
    if (pthread_create(&thread, NULL, resolve, l)) {
        free_lookup(l);
        return ERR_NOMEM;
    }
    pthread_detach(thread);

    *out = l;
    return 0;
}

int lookup_new(struct lookup **out, const char *host, void (*on_done)(void *ctx), void *ctx)
{
    return start(out, host, false, on_done, ctx);
}

int lookup_new_named(struct lookup **out, const char *host, void (*on_done)(void *ctx), void *ctx)
{
    return start(out, host, true, on_done, ctx);
}

void lookup_delete(struct lookup *l)
{
    if (!l)
        return;

    pthread_mutex_lock(&l->lock);
    bool was_done = l->done;
    l->deleted = true;
    pthread_mutex_unlock(&l->lock);

    if (was_done)
        free_lookup(l);
}

bool lookup_is_done(struct lookup *l)
{
    pthread_mutex_lock(&l->lock);
    bool was_done = l->done;
    pthread_mutex_unlock(&l->lock);
    return was_done;
}

const struct addrinfo *lookup_addresses(const struct lookup *l, const char **why)
{
    ASSERT(l->done);
    *why = l->why;
    return l->list;
}

const char *lookup_name(const struct lookup *l)
{
    ASSERT(l->done);
    return l->name[0] ? l->name : NULL;
}
