/* host.h - creates a C API host from settings instead of options, for the command line and simulators. */
#ifndef API_HOST_H
#define API_HOST_H

#include "api/api.h"

/* Like dz_host_new, but the host logs to stderr. `drive` may be NULL; see host_drive in host/host.h. */
int host_new_with(dz_host **out, const struct host_settings *settings, const struct host_drive *drive);

#endif
