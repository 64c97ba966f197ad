#include "vm/state/snapshot.h"

#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/alloc.h"
#include "base/err.h"

#define KEY_ROOM (2 * SNAPSHOT_PATH_ROOM)

int snapshots_init(struct snapshots *all)
{
    memset(all, 0, sizeof *all);
    smap_init(&all->first.texts);
    all->first.refs = 1;
    all->current = &all->first;

    if (!getcwd(all->directory, sizeof all->directory))
        strcpy(all->directory, ".");
    return pthread_mutex_init(&all->lock, NULL) ? ERR_NOMEM : 0;
}

static void unref_text(void *text)
{
    blob_unref(text);
}

static void discard(struct snapshots *all, struct snapshot *s)
{
    smap_fini_with(&s->texts, unref_text);
    if (s == &all->first)
        return;

    struct snapshot *previous = &all->first;
    while (previous->next != s)
        previous = previous->next;
    previous->next = s->next;
    mem_free(s);
}

void snapshots_fini(struct snapshots *all)
{
    while (all->first.next)
        discard(all, all->first.next);
    if (all->first.refs > 0)
        discard(all, &all->first);
    pthread_mutex_destroy(&all->lock);
}

/* --- references --- */

int snapshot_new(struct snapshots *all, struct snapshot **out)
{
    struct snapshot *s = mem_zalloc(1, sizeof *s);
    if (!s)
        return ERR_NOMEM;
    smap_init(&s->texts);
    s->refs = 1;

    pthread_mutex_lock(&all->lock);
    s->id = ++all->last_id;
    s->next = all->first.next;
    all->first.next = s;
    pthread_mutex_unlock(&all->lock);

    *out = s;
    return 0;
}

struct snapshot *snapshot_ref(struct snapshots *all, uint32_t id)
{
    pthread_mutex_lock(&all->lock);
    struct snapshot *s = &all->first;
    while (s && s->id != id)
        s = s->next;
    if (!s || s->refs == 0)
        s = all->current;

    s->refs++;
    pthread_mutex_unlock(&all->lock);
    return s;
}

void snapshot_unref(struct snapshots *all, struct snapshot *s)
{
    pthread_mutex_lock(&all->lock);
    if (--s->refs == 0)
        discard(all, s);
    pthread_mutex_unlock(&all->lock);
}

void snapshot_make_current(struct snapshots *all, struct snapshot *s)
{
    pthread_mutex_lock(&all->lock);
    struct snapshot *old = all->current;
    all->current = s;
    s->refs++;
    pthread_mutex_unlock(&all->lock);

    snapshot_unref(all, old);
}

/* --- texts --- */

/* Writes the absolute path without "./" and "//", and returns its length. Symbolic links are not resolved,
 * because a deployment may have switched them since the snapshot was taken. */
static size_t key_of(const struct snapshots *all, const char *path, char key[KEY_ROOM])
{
    size_t len = 0;
    snprintf(key, KEY_ROOM, "%s/%s", path[0] == '/' ? "" : all->directory, path);

    for (const char *c = key; *c; c++) {
        bool begins_part = len > 0 && key[len - 1] == '/';
        bool is_redundant = begins_part && (c[0] == '/' || (c[0] == '.' && c[1] == '/'));
        if (!is_redundant)
            key[len++] = *c;
    }
    return len;
}

int snapshot_add(struct snapshots *all, struct snapshot *s, const char *path, const char *text, size_t len)
{
    char key[KEY_ROOM];
    size_t key_len = key_of(all, path, key);
    int err = 0;

    pthread_mutex_lock(&all->lock);
    if (!smap_get(&s->texts, key, key_len)) {
        struct blob *old = smap_get(&all->current->texts, key, key_len);
        bool is_unchanged = old && old->len == len && memcmp(old->data, text, len) == 0;
        struct blob *added = is_unchanged ? blob_ref(old) : blob_new((const uint8_t *)text, len);
        err = added ? smap_put(&s->texts, key, key_len, added) : ERR_NOMEM;
        if (err)
            blob_unref(added);
    }
    pthread_mutex_unlock(&all->lock);
    return err;
}

struct blob *snapshot_get(struct snapshots *all, const struct snapshot *s, const char *path)
{
    char key[KEY_ROOM];
    size_t key_len = key_of(all, path, key);

    pthread_mutex_lock(&all->lock);
    struct blob *text = smap_get(&(s ? s : all->current)->texts, key, key_len);
    text = text ? blob_ref(text) : NULL;
    pthread_mutex_unlock(&all->lock);
    return text;
}
