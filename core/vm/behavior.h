/* behavior.h - the code this host knows: behaviours by name, the bytes they are compiled from, and what the script has set
 * for all Lua states (package.path, say).
 * Owns:    the names, the bytes of each file (read once per host, kept until fini), the directories, the settings.
 * Threads: any; one lock. What find returns stays valid and constant until fini.
 * Fails:   ERR_NOBEHAVIOR, ERR_EXIST (registered with something else), ERR_NOMEM.
 * Compiled functions are each Lua state's own; this is only where they come from. */
#ifndef VM_BEHAVIOR_H
#define VM_BEHAVIOR_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include "base/buf.h"
#include "base/map.h"
#include "proc/message.h"

#define BEHAVIOR_HASH 32

enum behavior_kind {
    BEHAVIOR_FILE,  /* a file, or built in: any worker compiles `source` */
    BEHAVIOR_TABLE, /* belongs to the Lua state of worker `thread` */
};

struct behavior {
    enum behavior_kind kind;
    char *path; /* where it was found, for messages and tracebacks; "=[builtin]/..." when embedded */
    uint8_t *source;
    size_t source_len;
    uint8_t hash[BEHAVIOR_HASH]; /* SHA-256 of source, */
    bool hashed;                 /* computed at the first request; under the lock */
    uint32_t thread;
    uint32_t generation;
    bool registered;           /* by register(); else found by its name */
    struct behavior *replaced; /* the version before its file was read again */
};

struct behaviors {
    pthread_mutex_t lock;
    struct smap by_name;           /* struct behavior, never removed */
    struct smap dirs;              /* in the order they are searched */
    struct smap settings;          /* struct setting, never removed */
    _Atomic uint32_t last_setting; /* the highest number given out */
};

struct setting {
    uint32_t number; /* grows with each change */
    struct blob *value;
};

int behaviors_init(struct behaviors *b);
void behaviors_fini(struct behaviors *b);

/* Adds a directory to the end of the search path. Built-in behaviours come last. */
int behaviors_add_dir(struct behaviors *b, const char *dir);

/* The behaviour of that name, from its registration or from NAME.lua or NAME/init.lua in the path;
 * ERR_NOBEHAVIOR if none. */
int behaviors_find(struct behaviors *b, const char *name, size_t len, const struct behavior **out);
/* Appends the places a name is looked for, "; " between: for behavior_not_found. */
int behaviors_places(struct behaviors *b, const char *name, size_t len, struct buf *out);

/* name -> the file `path` (read now), or the text given. Registering the same bytes again is fine, something
 * else ERR_EXIST. */
int behaviors_register_file(struct behaviors *b, const char *name, size_t len, const char *path);
/* The bytes that the file of a name has now, if they are others than those in use; else *source is NULL. The caller frees
 * them. */
int behaviors_read_again(struct behaviors *b, const char *name, size_t len, uint8_t **source,
                         size_t *source_len);
/* Replaces the code of the behaviour with this name. */
int behaviors_replace(struct behaviors *b, const char *name, size_t len, const char *source,
                      size_t source_len);
/* name -> a table of the Lua state (thread, generation). Each state may register its own table under one name
 * when the first one's state is gone; else ERR_EXIST. */
int behaviors_register_table(struct behaviors *b, const char *name, size_t len, uint32_t thread,
                             uint32_t generation);

/* The worker a spawn of this name must go to: 0 when any will do (or the name is unknown). */
uint32_t behaviors_thread(struct behaviors *b, const char *name, size_t len);
/* The content hash of a file behaviour; false for tables and unknown names. */
bool behaviors_hash(struct behaviors *b, const char *name, size_t len, uint8_t out[BEHAVIOR_HASH]);
/* Keeps a value for all Lua states. It replaces an earlier value of that name. */
int behaviors_set(struct behaviors *b, const char *name, size_t len, struct blob *value);
/* The oldest setting above *number, which becomes its own; the caller has a share of the value, the name is valid until fini.
 * NULL: none. */
struct blob *behaviors_next_setting(struct behaviors *b, uint32_t *number, const char **name);
/* Is there one? relaxed: it is looked for with the lock. */
static inline bool behaviors_has_setting_above(const struct behaviors *b, uint32_t number)
{
    return atomic_load_explicit(&b->last_setting, memory_order_relaxed) > number;
}
/* Calls visit for each registered or found name, then the built-in ones. */
void behaviors_each(struct behaviors *b, void (*visit)(void *ctx, const char *name, size_t len), void *ctx);

#endif
