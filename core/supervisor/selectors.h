/* selectors.h - the selectors that a spec can name: registered functions, and files among the behaviours.
 * Owns:    the names. Each function belongs to the Lua state (or to the embedder) that registered it.
 * Threads: any; the table is protected by a lock.
 * Fails:   ERR_EXIST when the name is built in or taken by another function, ERR_NOMEM. */
#ifndef SUP_SELECTORS_H
#define SUP_SELECTORS_H

#include <pthread.h>
#include <stddef.h>
#include "base/map.h"
#include "supervisor/machine/selector.h"

struct selectors {
    pthread_mutex_t lock;
    struct smap by_name;
    struct selector_names names;
    /* True if the host's behaviours include a file with this name. NULL unless set after selectors_init. */
    bool (*has_file)(void *ctx, const char *name, size_t len);
    void *file_ctx;
};

void selectors_init(struct selectors *s);
void selectors_fini(struct selectors *s);
/* Registering the same function again under the same name is not an error. */
int selectors_register(struct selectors *s, const char *name, size_t len,
                       const struct sup_function *function);
bool selectors_find(struct selectors *s, const char *name, size_t len, struct sup_function *out);
/* True if the host's behaviours include a file with this name, which can then serve as a selector. May read
 * the file. A registered selector with the same name takes precedence over the file. */
bool selectors_has_file(struct selectors *s, const char *name);

#endif
