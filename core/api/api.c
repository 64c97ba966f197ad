#include "api/api.h"

#include <assert.h>
#include <signal.h>
#include <string.h>

#include "base/alloc.h"
#include "base/err.h"

/* Programs allocate these structs, and the library cannot detect their size. Changing one of them breaks
 * every compiled program, and so requires a new DZ_ABI and a new SONAME. */
static_assert(sizeof(dz_reader) == 64 && sizeof(dz_process) == 16 && sizeof(dz_from) == 24,
              "the size of a struct in the binary interface has changed");

#define MAX_STRUCT_BYTES 4096u /* a larger `size` is taken to be uninitialised */

bool api_copy_struct(void *out, size_t out_size, const void *given)
{
    if (!given)
        return true;

    size_t size = *(const size_t *)given;
    if (size == 0 || size % sizeof size || size > MAX_STRUCT_BYTES)
        return false;

    /* A struct from a newer dozor.h is accepted if the fields that this library lacks are all zero. */
    for (size_t i = out_size; i < size; i++)
        if (((const uint8_t *)given)[i])
            return false;

    memcpy(out, given, size < out_size ? size : out_size);
    return true;
}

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
    /* The new thread inherits this mask, so it never receives the program's signals. */
    sigset_t all, old;
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &old);
    int err = pthread_create(thread, NULL, run, arg);
    pthread_sigmask(SIG_SETMASK, &old, NULL);
    return err ? ERR_NOMEM : OK;
}
