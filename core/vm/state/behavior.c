#include "vm/state/behavior.h"

#include <openssl/evp.h>
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/alloc.h"
#include "base/err.h"
#include "term/build.h"
#include "term/digest.h"
#include "vm/state/embed.h"

#define FILE_MAX     (16u * 1024u * 1024u)
#define PATH_ROOM    1024
#define NAME_MAX_LEN 255

int behaviors_init(struct behaviors *b)
{
    memset(b, 0, sizeof *b);
    smap_init(&b->by_name);
    smap_init(&b->dirs);
    smap_init(&b->stubbed);
    smap_init(&b->settings);
    list_init(&b->settings_in_order);
    map_init(&b->settings_by_number);
    return pthread_mutex_init(&b->lock, NULL) ? ERR_NOMEM : snapshots_init(&b->snapshots);
}

static void delete (struct behavior *e)
{
    mem_free(e->path);
    mem_free(e->source);
    mem_free(e);
}

void behaviors_fini(struct behaviors *b)
{
    uint32_t it = 0;
    const char *name;
    void *value;

    while (smap_next(&b->by_name, &it, &name, &value))
        delete (value);
    smap_fini(&b->by_name);
    smap_fini(&b->dirs);
    smap_fini(&b->stubbed);

    it = 0;
    while (smap_next(&b->settings, &it, &name, &value)) {
        blob_unref(((struct setting *)value)->value);
        mem_free(value);
    }
    smap_fini(&b->settings);
    map_fini(&b->settings_by_number);

    snapshots_fini(&b->snapshots);
    pthread_mutex_destroy(&b->lock);
}

int behaviors_add_dir(struct behaviors *b, const char *dir)
{
    pthread_mutex_lock(&b->lock);
    int err = smap_get(&b->dirs, dir, strlen(dir)) ? 0 : smap_put(&b->dirs, dir, strlen(dir), b);
    pthread_mutex_unlock(&b->lock);
    return err;
}

int behaviors_set_stubbed(struct behaviors *b, const char *name, size_t len, bool is_stubbed)
{
    pthread_mutex_lock(&b->lock);
    smap_remove(&b->stubbed, name, len);
    int err = is_stubbed ? smap_put(&b->stubbed, name, len, b) : OK;
    pthread_mutex_unlock(&b->lock);
    return err;
}

bool behaviors_is_stubbed(struct behaviors *b, const char *name, size_t len)
{
    pthread_mutex_lock(&b->lock);
    bool is_stubbed = smap_get(&b->stubbed, name, len) != NULL;
    pthread_mutex_unlock(&b->lock);
    return is_stubbed;
}

/* --- sources --- */

/* Reads a whole file. Returns ERR_NOBEHAVIOR if the file cannot be opened or read. If it exists, but no
 * descriptor is free, returns ERR_OVERLOADED, so that a search does not settle on another file with that
 * name. */
static int read_file(const char *path, uint8_t **data, size_t *len)
{
    struct buf buf;
    uint8_t block[8192];
    size_t n;
    int err = 0;
    FILE *f = fopen(path, "rb");
    if (!f) {
        bool is_shortage = errno == EMFILE || errno == ENFILE;
        return is_shortage && access(path, F_OK) == 0 ? ERR_OVERLOADED : ERR_NOBEHAVIOR;
    }

    buf_init(&buf);
    buf.limit = FILE_MAX;
    while (!err && (n = fread(block, 1, sizeof block, f)) > 0)
        err = buf_append(&buf, block, n);
    if (!err && ferror(f))
        err = ERR_NOBEHAVIOR; /* for example, the path is a directory */
    if (!err)
        err = buf_reserve(&buf, 1); /* *data must not be NULL, even for an empty file */
    fclose(f);

    if (err)
        buf_fini(&buf);
    else
        *data = buf_detach(&buf, len);
    return err;
}

/* Creates the registry entry for a file. The entry takes ownership of *source. */
static int make(const char *path, uint8_t **source, size_t len, struct behavior **out)
{
    struct behavior *e = mem_zalloc(1, sizeof *e);
    if (!e)
        return ERR_NOMEM;

    e->kind = BEHAVIOR_FILE;
    e->path = mem_strndup(path, strlen(path));
    e->source = *source;
    e->source_len = len;
    *source = NULL;
    if (!e->path) {
        delete (e);
        return ERR_NOMEM;
    }

    *out = e;
    return 0;
}

static int load(const char *path, struct behavior **out)
{
    uint8_t *source = NULL;
    size_t len;
    int err = read_file(path, &source, &len);
    if (!err)
        err = make(path, &source, len, out);
    mem_free(source);
    return err;
}

static int make_copy(const char *path, const void *source, size_t len, struct behavior **out)
{
    uint8_t *copy = mem_alloc(len + 1);
    if (!copy)
        return ERR_NOMEM;

    memcpy(copy, source, len);
    int err = make(path, &copy, len, out);
    mem_free(copy);
    return err;
}

static int load_embedded(const char *name, struct behavior **out)
{
    char key[NAME_MAX_LEN + 16];
    if (strncmp(name, "dozor/", 6) == 0) /* a built-in behaviour, even if the user has one of that name */
        name += 6;

    bool module = strncmp(name, "dozor.", 6) == 0; /* one of dozor's own modules, run as a behaviour */
    snprintf(key, sizeof key, "%s%s", module ? "" : "behaviors/", name);
    const struct embedded *found = embedded_find(embedded_sources, key);
    if (!found)
        return ERR_NOBEHAVIOR;

    char path[PATH_ROOM];
    snprintf(path, sizeof path, "=%s", found->path);
    return make_copy(path, found->data, found->len, out);
}

/* True if the name is safe to use in a file path: it cannot refer to a file outside the search path. */
static bool is_searchable(const char *name, size_t len)
{
    if (len == 0 || len > NAME_MAX_LEN || memchr(name, '\0', len) || strchr("/.@", name[0]))
        return false;

    for (size_t i = 0; i + 1 < len; i++) {
        if (name[i] == '.' && name[i + 1] == '.')
            return false;
    }
    return true;
}

static int search(struct behaviors *b, const char *name, struct behavior **out)
{
    char path[PATH_ROOM];
    uint32_t it = 0;
    const char *dir;
    void *value;

    while (smap_next(&b->dirs, &it, &dir, &value)) {
        for (size_t i = 0; i < 2; i++) {
            if (snprintf(path, sizeof path, i ? "%s/%s/init.lua" : "%s/%s.lua", dir, name) >=
                (int)sizeof path)
                continue;

            struct blob *text = snapshot_get(&b->snapshots, NULL, path);
            int err = text ? make_copy(path, text->data, text->len, out) : load(path, out);
            blob_unref(text);
            if (err != ERR_NOBEHAVIOR)
                return err;
        }
    }

    return load_embedded(name, out);
}

static int find_locked(struct behaviors *b, const char *name, size_t len, struct behavior **out)
{
    char text[NAME_MAX_LEN + 1];
    *out = smap_get(&b->by_name, name, len);
    if (*out)
        return 0;

    if (!is_searchable(name, len))
        return ERR_NOBEHAVIOR;
    memcpy(text, name, len);
    text[len] = '\0';

    int err = search(b, text, out);
    if (!err && (err = smap_put(&b->by_name, name, len, *out)) != 0)
        delete (*out);
    return err;
}

int behaviors_find(struct behaviors *b, const char *name, size_t len, const struct behavior **out)
{
    struct behavior *e = NULL;
    pthread_mutex_lock(&b->lock);
    int err = find_locked(b, name, len, &e);
    pthread_mutex_unlock(&b->lock);
    *out = err ? NULL : e;
    return err;
}

void behaviors_each_dir(struct behaviors *b, void (*visit)(void *ctx, const char *dir, size_t len), void *ctx)
{
    uint32_t it = 0;
    const char *dir;
    void *value;

    pthread_mutex_lock(&b->lock);
    while (smap_next(&b->dirs, &it, &dir, &value))
        visit(ctx, dir, strlen(dir));
    pthread_mutex_unlock(&b->lock);
}

/* --- registering --- */

static bool same_source(const struct behavior *a, const struct behavior *e)
{
    return a->kind == BEHAVIOR_FILE && a->source_len == e->source_len &&
           memcmp(a->source, e->source, e->source_len) == 0;
}

/* Takes ownership of `e`. */
static int put_file(struct behaviors *b, const char *name, size_t len, struct behavior *e)
{
    int err;
    pthread_mutex_lock(&b->lock);
    struct behavior *old = smap_get(&b->by_name, name, len);
    if (old) {
        err = same_source(old, e) ? 0 : ERR_EXIST;
        if (!err)
            old->registered = true;
        delete (e);
    } else {
        e->registered = true;
        err = smap_put(&b->by_name, name, len, e);
        if (err)
            delete (e);
    }
    pthread_mutex_unlock(&b->lock);
    return err;
}

int behaviors_register_file(struct behaviors *b, const char *name, size_t len, const char *path)
{
    struct behavior *e = NULL;
    int err = load(path, &e);
    return err ? err : put_file(b, name, len, e);
}

int behaviors_register_source(struct behaviors *b, const char *name, size_t len, const char *path,
                              const char *source, size_t source_len)
{
    struct behavior *e = NULL;
    int err = make_copy(path, source, source_len, &e);
    return err ? err : put_file(b, name, len, e);
}

int behaviors_copy_source(struct behaviors *b, const struct behavior *e, struct buf *out)
{
    pthread_mutex_lock(&b->lock);
    int err = buf_append(out, e->source, e->source_len);
    pthread_mutex_unlock(&b->lock);
    return err;
}

int behaviors_replace(struct behaviors *b, const char *name, size_t len, const char *source,
                      size_t source_len)
{
    uint8_t *copy = mem_alloc(source_len + 1);
    if (!copy)
        return ERR_NOMEM;
    memcpy(copy, source, source_len);

    pthread_mutex_lock(&b->lock);
    struct behavior *e = smap_get(&b->by_name, name, len);
    bool is_file = e && e->kind == BEHAVIOR_FILE;
    mem_free(is_file ? e->source : copy);
    if (is_file) {
        e->source = copy;
        e->source_len = source_len;
        e->hashed = false;
    }
    pthread_mutex_unlock(&b->lock);
    return is_file ? 0 : ERR_NOBEHAVIOR;
}

static int put_table(struct behaviors *b, const char *name, size_t len, uint32_t thread, uint32_t generation)
{
    struct behavior *e = mem_zalloc(1, sizeof *e);
    if (!e)
        return ERR_NOMEM;

    e->kind = BEHAVIOR_TABLE;
    e->thread = thread;
    e->generation = generation;
    e->registered = true;

    int err = smap_put(&b->by_name, name, len, e);
    if (err)
        delete (e);
    return err;
}

int behaviors_register_table(struct behaviors *b, const char *name, size_t len, uint32_t thread,
                             uint32_t generation)
{
    int err = 0;
    pthread_mutex_lock(&b->lock);
    struct behavior *old = smap_get(&b->by_name, name, len);
    if (!old)
        err = put_table(b, name, len, thread, generation);
    else if (old->kind == BEHAVIOR_TABLE && old->thread == thread)
        old->generation = generation; /* the worker was lost and has a new Lua state */
    else
        err = ERR_EXIST;
    pthread_mutex_unlock(&b->lock);
    return err;
}

/* --- settings --- */

/* Adds a setting that has no value or number yet. Returns NULL if out of memory. */
static struct setting *add_setting(struct behaviors *b, const char *name, size_t len)
{
    struct setting *s = mem_zalloc(1, sizeof *s + len + 1);
    if (!s || smap_put(&b->settings, name, len, s)) {
        mem_free(s);
        return NULL;
    }

    memcpy(s->name, name, len);
    list_init(&s->order);
    return s;
}

/* Gives a setting the next number, which makes it the last in order. */
static void renumber_setting(struct behaviors *b, struct setting *s)
{
    map_remove(&b->settings_by_number, s->number);
    list_remove(&s->order);

    /* relaxed: readers take the lock before they read the value. */
    s->number = atomic_fetch_add_explicit(&b->last_setting, 1, memory_order_relaxed) + 1;
    list_push_back(&b->settings_in_order, &s->order);
    (void)map_put(&b->settings_by_number, s->number, s);
}

int behaviors_set(struct behaviors *b, const char *name, size_t len, struct blob *value)
{
    pthread_mutex_lock(&b->lock);
    struct setting *s = smap_get(&b->settings, name, len);
    if (!s)
        s = add_setting(b, name, len);

    if (s) {
        blob_unref(s->value);
        s->value = blob_ref(value);
        renumber_setting(b, s);
    }
    pthread_mutex_unlock(&b->lock);
    return s ? 0 : ERR_NOMEM;
}

int behaviors_note_plugin(struct behaviors *b, const char *path)
{
    uint8_t *bytes;
    size_t len;
    int err = read_file(path, &bytes, &len);
    if (err)
        return err;

    struct build file = BUILD_EMPTY, digest = BUILD_EMPTY;
    build_string(&file, (const char *)bytes, len);
    mem_free(bytes);
    digest.err = build_done(&file);
    if (!digest.err) /* the same value as core.digest gives */
        build_uint(&digest, digest_of(file.buf->data, file.buf->len) >> 11);
    build_fini(&file);

    char name[PATH_ROOM];
    snprintf(name, sizeof name, "code:plugins:%s", path);
    struct blob *value = blob_from_build(&digest);
    err = value ? behaviors_set(b, name, strlen(name), value) : ERR_NOMEM;
    blob_unref(value);
    return err;
}

/* Returns the setting with the lowest number above `number`, or NULL. */
static struct setting *setting_after(struct behaviors *b, uint32_t number)
{
    struct list *head = &b->settings_in_order;
    struct setting *last_read = map_get(&b->settings_by_number, number);

    /* If no setting has that number, a search from the end passes only those that are still to be read. */
    struct list *it = last_read ? &last_read->order : head->prev;
    while (it != head && list_entry(it, struct setting, order)->number > number)
        it = it->prev;

    return it->next == head ? NULL : list_entry(it->next, struct setting, order);
}

struct blob *behaviors_next_setting(struct behaviors *b, uint32_t *number, const char **name)
{
    if (!behaviors_has_setting_above(b, *number))
        return NULL;

    struct blob *value = NULL;
    pthread_mutex_lock(&b->lock);
    const struct setting *next = setting_after(b, *number);
    if (next) {
        *number = next->number;
        *name = next->name;
        value = blob_ref(next->value);
    }
    pthread_mutex_unlock(&b->lock);
    return value;
}

/* --- queries --- */

uint32_t behaviors_thread(struct behaviors *b, const char *name, size_t len)
{
    pthread_mutex_lock(&b->lock);
    const struct behavior *e = smap_get(&b->by_name, name, len);
    uint32_t thread = e && e->kind == BEHAVIOR_TABLE ? e->thread : 0;
    pthread_mutex_unlock(&b->lock);
    return thread;
}

/* Computes the hash on first use. Only other nodes request it, so a standalone node avoids the cost of
 * initialising OpenSSL. */
static bool has_hash(struct behavior *e)
{
    unsigned len = sizeof e->hash;
    if (e->kind == BEHAVIOR_FILE && !e->hashed)
        e->hashed = EVP_Digest(e->source, e->source_len, e->hash, &len, EVP_sha256(), NULL) == 1;
    return e->hashed;
}

bool behaviors_hash(struct behaviors *b, const char *name, size_t len, uint8_t out[BEHAVIOR_HASH])
{
    struct behavior *e = NULL;
    if (!name)
        return false;

    pthread_mutex_lock(&b->lock);
    bool found = find_locked(b, name, len, &e) == 0 && has_hash(e);
    if (found)
        memcpy(out, e->hash, BEHAVIOR_HASH);
    pthread_mutex_unlock(&b->lock);
    return found;
}

bool behaviors_is_loaded_file(struct behaviors *b, const char *name, size_t len)
{
    pthread_mutex_lock(&b->lock);
    const struct behavior *e = smap_get(&b->by_name, name, len);
    bool is_loaded = e && e->kind == BEHAVIOR_FILE && e->path[0] != '=';
    pthread_mutex_unlock(&b->lock);
    return is_loaded;
}

void behaviors_each(struct behaviors *b, void (*visit)(void *ctx, const char *name, size_t len), void *ctx)
{
    static const char prefix[] = "behaviors/";
    uint32_t it = 0;
    const char *name;
    void *value;

    pthread_mutex_lock(&b->lock);
    while (smap_next(&b->by_name, &it, &name, &value))
        visit(ctx, name, strlen(name));

    /* The built-in behaviours follow, unless the registry has already listed their names. */
    for (const struct embedded *e = embedded_sources; e->name; e++) {
        if (strncmp(e->name, prefix, sizeof prefix - 1) != 0)
            continue;
        name = e->name + sizeof prefix - 1;
        if (!smap_get(&b->by_name, name, strlen(name)))
            visit(ctx, name, strlen(name));
    }
    pthread_mutex_unlock(&b->lock);
}
