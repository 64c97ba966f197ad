/* io.h - lets a process wait for external I/O: a file descriptor, a name lookup or an HTTP request. The
 * Lua side is in lua/dozor/runtime/io.lua.
 * Owns:    struct vm_io, which is created on first use. It contains an epoll instance on the worker's loop,
 *          and the HTTP client.
 * Threads: the thread of the Lua state only. Lookups and requests run on other threads, which wake the
 *          worker's loop.
 * Fails:   by raising a Lua error, or from C by returning it; not_in_simulation under the simulator. */
#ifndef VM_LIB_IO_H
#define VM_LIB_IO_H

#include "base/list.h"
#include "proc/pid.h"

struct vm;

/* Implements dz_context_watch_fd. `events` is POLLIN, POLLOUT, both, or 0 to cancel. The watch is in the list
 * `watches` until it ends, and the list must outlive it. */
int lib_io_watch(struct vm *vm, struct list *watches, struct pid pid, int fd, uint32_t events);
/* Cancels the watches in a list. The system thread may call this function for a lost worker. */
void lib_io_unwatch_all(struct vm *vm, struct list *watches);

/* Call after every process of the state has exited. The memory is freed in the next loop iteration. */
void lib_io_close(struct vm *vm);

#endif
