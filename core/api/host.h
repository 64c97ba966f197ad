/* host.h - creates and ends the C API hosts of the command line and the simulators. */
#ifndef API_HOST_H
#define API_HOST_H

#include "api/api.h"

/* Like dz_host_new, but the host logs to stderr. `drive` may be NULL; see host_drive in host/host.h. */
int host_new_with(dz_host **out, const struct host_settings *settings, const struct host_drive *drive);
/* Like dz_host_free, for a program that is about to exit. A host with plug-ins is stopped but not freed,
 * because their threads and destructors may still call it. */
void host_free_at_exit(dz_host *host);

#endif
