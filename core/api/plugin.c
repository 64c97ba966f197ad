#include "api/plugin.h"

#include <dlfcn.h>
#include <stdio.h>
#include <string.h>

#include "base/err.h"

/* Prefixes a bare file name with "./", because dlopen would otherwise search the library path. */
static void *open_library(const char *path)
{
    char here[4096];
    if (!strchr(path, '/') && (size_t)snprintf(here, sizeof here, "./%s", path) < sizeof here)
        path = here;
    return dlopen(path, RTLD_NOW | RTLD_LOCAL | RTLD_NODELETE);
}

int plugin_load(void *host, const char *path, const char **why)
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
    dz_plugin entry;
    void *symbol = dlsym(library, DZ_PLUGIN_ENTRY);
    if (!symbol) {
        *why = "the library does not export the function dozor_plugin";
        dlclose(library);
        return ERR_ARGUMENT;
    }
    memcpy(&entry, &symbol, sizeof entry); /* ISO C forbids casting void * to a function pointer */
    int err = entry(api_host(host));
    if (err) {
        *why = err_text(err);
        return err < 0 ? err : ERR_ARGUMENT;
    }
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
