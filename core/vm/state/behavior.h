/* behavior.h - the host's registry of behaviours and their source code. Also stores the snapshots of the
 * project's files, and the settings that the script has configured for all Lua states (such as package.path).
 * Owns:    the names, the bytes of each file (read once per host, kept until they are replaced), the
 *          directories, the settings.
 * Threads: any; guarded by one lock. The result of behaviors_find stays valid until behaviors_fini, but its
 *          source may be read only through behaviors_copy_source.
 * Fails:   ERR_NOBEHAVIOR, ERR_EXIST (the name is registered with different code), ERR_NOMEM.
 * Each Lua state compiles its own functions; the registry only provides the source. */
#ifndef VM_STATE_BEHAVIOR_H
#define VM_STATE_BEHAVIOR_H

#include <pthread.h>
#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>
#include "base/buf.h"
#include "base/list.h"
#include "base/map.h"
#include "proc/message.h"
#include "vm/state/snapshot.h"

#define BEHAVIOR_HASH 32

enum behavior_kind {
    BEHAVIOR_FILE,  /* a file or a built-in behaviour; any worker can compile `source` */
    BEHAVIOR_TABLE, /* belongs to the Lua state of worker `thread` */
};

struct behavior {
    enum behavior_kind kind;
    /* The file's location, for messages and tracebacks; "=[builtin]/..." for a built-in behaviour. */
    char *path;
    uint8_t *source;
    size_t source_len;
    uint8_t hash[BEHAVIOR_HASH]; /* SHA-256 of `source` */
    bool hashed;                 /* `hash` is computed on first use, under the lock */
    uint32_t thread;
    uint32_t generation;
    bool registered; /* added by register(), not found by a search for its name */
};

struct behaviors {
    pthread_mutex_t lock;
    struct smap by_name;           /* name -> struct behavior; entries are never removed */
    struct smap dirs;              /* the directories, in search order */
    struct smap stubbed;           /* the set of stubbed names; see behaviors_set_stubbed */
    struct smap settings;          /* name -> struct setting; entries are never removed */
    struct list settings_in_order; /* by ascending number */
    struct map settings_by_number; /* only speeds up a search, so an entry may be missing */
    _Atomic uint32_t last_setting; /* the highest setting number assigned */
    struct snapshots snapshots;    /* a search prefers the current one to the disk */
};

struct setting {
    uint32_t number; /* increases with each change */
    struct blob *value;
    struct list order; /* in settings_in_order */
    char name[];
};

int behaviors_init(struct behaviors *b);
void behaviors_fini(struct behaviors *b);

/* Adds a directory to the end of the search path. Built-in behaviours come last. */
int behaviors_add_dir(struct behaviors *b, const char *dir);
/* Records whether a test has replaced the C behaviour of this name with a stub. The behaviour need not exist
 * yet. A stubbed behaviour is started as a Lua process instead of a C process. */
int behaviors_set_stubbed(struct behaviors *b, const char *name, size_t len, bool is_stubbed);
bool behaviors_is_stubbed(struct behaviors *b, const char *name, size_t len);

/* Finds a behaviour by name: a registered one, or NAME.lua or NAME/init.lua in the search path. Returns
 * ERR_NOBEHAVIOR if there is none. */
int behaviors_find(struct behaviors *b, const char *name, size_t len, const struct behavior **out);
/* Calls `visit` for each directory of the search path, in order. */
void behaviors_each_dir(struct behaviors *b, void (*visit)(void *ctx, const char *dir, size_t len),
                        void *ctx);

/* Reads the file `path` immediately and registers it under a name. Registering the same contents again
 * succeeds; registering different contents returns ERR_EXIST. */
int behaviors_register_file(struct behaviors *b, const char *name, size_t len, const char *path);
/* Like behaviors_register_file, for contents that the caller has read. */
int behaviors_register_source(struct behaviors *b, const char *name, size_t len, const char *path,
                              const char *source, size_t source_len);
/* Appends the source of a BEHAVIOR_FILE to `out`. */
int behaviors_copy_source(struct behaviors *b, const struct behavior *e, struct buf *out);
/* Replaces the source with this name, and frees the old one. */
int behaviors_replace(struct behaviors *b, const char *name, size_t len, const char *source,
                      size_t source_len);
/* Registers a table of the Lua state (thread, generation) under a name. Another state may register its own
 * table under that name only after the first state is gone. Until then, the function returns ERR_EXIST. */
int behaviors_register_table(struct behaviors *b, const char *name, size_t len, uint32_t thread,
                             uint32_t generation);

/* Returns the worker on which this behaviour must be spawned. Returns 0 if any worker can run the behaviour,
 * or if the name is unknown. */
uint32_t behaviors_thread(struct behaviors *b, const char *name, size_t len);
/* Copies the SHA-256 hash of a behaviour's file to `out`. Returns false for a table behaviour or an unknown
 * name. */
bool behaviors_hash(struct behaviors *b, const char *name, size_t len, uint8_t out[BEHAVIOR_HASH]);
/* True if the behaviour has been read from a file, and so is neither built in nor a table. Reads no file. */
bool behaviors_is_loaded_file(struct behaviors *b, const char *name, size_t len);
/* Stores a setting for all Lua states, replacing an earlier value of that name. */
int behaviors_set(struct behaviors *b, const char *name, size_t len, struct blob *value);
/* Stores the digest of a plug-in's file as a setting, for lua/dozor/runtime/release/sources.lua. */
int behaviors_note_plugin(struct behaviors *b, const char *path);
/* Returns the oldest setting numbered above *number and updates *number to that setting's number. Returns
 * NULL if there is no such setting. The caller owns a reference to the value. *name is valid until
 * behaviors_fini. */
struct blob *behaviors_next_setting(struct behaviors *b, uint32_t *number, const char **name);
/* True if a setting numbered above `number` exists. A relaxed load is enough, because the setting itself is
 * read under the lock. */
static inline bool behaviors_has_setting_above(const struct behaviors *b, uint32_t number)
{
    return atomic_load_explicit(&b->last_setting, memory_order_relaxed) > number;
}
/* Calls `visit` for each behaviour that has been registered or found in the search path, and then for each
 * built-in behaviour. */
void behaviors_each(struct behaviors *b, void (*visit)(void *ctx, const char *name, size_t len), void *ctx);

#endif
