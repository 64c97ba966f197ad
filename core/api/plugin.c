#include "api/plugin.h"

#include <dlfcn.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/alloc.h"
#include "base/err.h"

/* Opens the library by its absolute path. dlopen would search the library path for a bare name, and would
 * confuse the libraries that have the same relative path in two working directories. */
static void *open_library(const char *path)
{
    char dir[PATH_MAX], whole[2 * PATH_MAX];
    if (*path != '/') {
        snprintf(whole, sizeof whole, "%s/%s", getcwd(dir, sizeof dir) ? dir : ".", path);
        path = whole;
    }
    return dlopen(path, RTLD_NOW | RTLD_LOCAL | RTLD_NODELETE);
}

int plugin_open(const char *path, dz_plugin *entry, const char **why)
{
    *why = "the plug-in path is missing";
    if (!path)
        return ERR_ARGUMENT;

    void *library = open_library(path);
    if (!library) {
        *why = dlerror();
        return ERR_IO;
    }

    const unsigned *abi = dlsym(library, "dozor_plugin_abi"); /* NULL if it was built without dozor.h */
    if (abi && *abi != DZ_ABI) {
        *why = "the plug-in was built with a different version of dozor.h; rebuild it";
        dlclose(library);
        return ERR_VERSION;
    }

    void *symbol = dlsym(library, DZ_PLUGIN_ENTRY);
    if (!symbol) {
        *why = "the library does not export the function dozor_plugin";
        dlclose(library);
        return ERR_ARGUMENT;
    }

    memcpy(entry, &symbol, sizeof *entry); /* ISO C forbids casting void * to a function pointer */
    return OK;
}

int plugin_load(void *host, const char *path, const char **why)
{
    dz_plugin entry;
    int err = plugin_open(path, &entry, why);
    if (err)
        return err;

    atomic_store(&api_host(host)->has_plugins, true); /* even one that fails may have started a thread */
    err = entry(api_host(host));
    if (err) {
        *why = err_text(err);
        return err < 0 ? err : ERR_ARGUMENT;
    }

    /* A file that is too large to read still works, but its version is not compared. */
    (void)behaviors_note_plugin(&api_host(host)->core.behaviors, path);
    return OK;
}

int dz_host_load_plugin(dz_host *host, const char *path, char **why)
{
    const char *text = "the host is NULL";
    int err = host ? plugin_load(host, path, &text) : ERR_ARGUMENT;

    if (why)
        *why = NULL;
    if (err && why)
        *why = strdup(text);
    return err;
}

/* --- dz_host_on_stopped --- */

struct stop_function {
    struct stop_function *next;
    dz_stopped stopped;
    void *ctx;
};

/* The host's lock must be held. */
static int add_stop_function(struct dz_host *host, dz_stopped stopped, void *ctx)
{
    if (host->has_run_stop_functions)
        return ERR_CLOSED;
    for (const struct stop_function *f = host->stop_functions; f; f = f->next)
        if (f->stopped == stopped && f->ctx == ctx)
            return OK;

    struct stop_function *added = mem_alloc(sizeof *added);
    if (!added)
        return ERR_NOMEM;
    *added = (struct stop_function){host->stop_functions, stopped, ctx};
    host->stop_functions = added;
    return OK;
}

int dz_host_on_stopped(dz_host *host, dz_stopped stopped, void *ctx)
{
    if (!host || !stopped)
        return ERR_ARGUMENT;

    pthread_mutex_lock(&host->lock);
    int err = add_stop_function(host, stopped, ctx);
    pthread_mutex_unlock(&host->lock);
    return err;
}

void plugin_run_stop_functions(struct dz_host *host)
{
    pthread_mutex_lock(&host->lock);
    host->has_run_stop_functions = true; /* no other thread uses the list from now on */
    pthread_mutex_unlock(&host->lock);

    bool was_inside = host_set_inside(&host->core, true);
    while (host->stop_functions) {
        struct stop_function *f = host->stop_functions;
        host->stop_functions = f->next;
        f->stopped(f->ctx);
        mem_free(f);
    }
    host_set_inside(&host->core, was_inside);
}
