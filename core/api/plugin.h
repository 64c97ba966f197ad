/* plugin.h - shared libraries that add behaviours, selectors and modules to a host.
 * Owns:    the host's list of stop functions. A library stays loaded until the program exits, because its
 *          code may still be in use.
 * Threads: any.
 * Fails:   ERR_IO (cannot be loaded), ERR_ARGUMENT (no entry point), ERR_VERSION, or the error that the
 *          plug-in returned. */
#ifndef API_PLUGIN_H
#define API_PLUGIN_H

#include "api/api.h"

/* The load_plugin callback of struct vm_shared; `host` is a struct host. *why is either a static string or
 * the dynamic loader's error message. The loader's message is valid until the next call to the loader. */
int plugin_load(void *host, const char *path, const char **why);
/* Like plugin_load, but returns the entry point instead of calling it. */
int plugin_open(const char *path, dz_plugin *entry, const char **why);
/* Calls and forgets the functions of dz_host_on_stopped, and refuses later ones. */
void plugin_run_stop_functions(struct dz_host *host);

#endif
