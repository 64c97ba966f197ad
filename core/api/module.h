/* module.h - functions and modules written in C that Lua code loads with `require`. */
#ifndef API_MODULE_H
#define API_MODULE_H

#include "api/api.h"

/* The find_module and call_function callbacks of struct vm_shared. `ctx` is the host. Both may be called from
 * any thread. */
bool module_find(void *ctx, const char *name, size_t len, struct vm_module *out);
int module_call(void *ctx, void *function, struct buf *value);

#endif
