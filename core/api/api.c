/* api.c - the host's maps of things that a program registers by name. */
#include "api/api.h"

#include <string.h>

#include "base/alloc.h"
#include "base/err.h"

int api_register(struct dz_host *host, struct smap *map, const char *name, void *entry, size_t size)
{
    pthread_mutex_lock(&host->lock);
    const void *present = smap_get(map, name, strlen(name));
    bool same = present && memcmp(present, entry, size) == 0;
    int err = present ? ERR_EXIST : smap_put(map, name, strlen(name), entry);
    pthread_mutex_unlock(&host->lock);
    if (err)
        mem_free(entry);
    return same ? OK : err;
}
