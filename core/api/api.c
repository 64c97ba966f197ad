#include "api/api.h"

#include <assert.h>
#include <signal.h>
#include <string.h>

#include "base/alloc.h"
#include "base/err.h"

/* Programs allocate these structs, and the library cannot detect their size. Changing one of them breaks
 * every compiled program, and so requires a new DZ_ABI and a new SONAME. dz_host_options, dz_call_options,
 * dz_metric_options and dz_native_behavior have a `size` field, so new members may be appended to them. */
static_assert(sizeof(dz_spawn_options) == 56 && sizeof(dz_reader) == 40 && sizeof(dz_process) == 16 &&
                  sizeof(dz_from) == 24,
              "the size of a struct in the binary interface has changed");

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

int api_start_thread(pthread_t *thread, void *(*run)(void *arg), void *arg)
{
    sigset_t all, old;
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &old);
    int err = pthread_create(thread, NULL, run, arg);
    pthread_sigmask(SIG_SETMASK, &old, NULL);
    return err ? ERR_NOMEM : OK;
}
