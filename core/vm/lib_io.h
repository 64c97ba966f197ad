/* lib_io.h - lets a process wait for external I/O: a file descriptor, a name lookup or an HTTP request. The
 * Lua side is in lua/dozor/runtime/io.lua.
 * Owns:    struct vm_io, which is created on first use. It contains an epoll instance on the worker's loop,
 *          and the HTTP client.
 * Threads: the thread of the Lua state only. Lookups and requests run on other threads, which wake the
 *          worker's loop.
 * Fails:   by raising a Lua error; not_in_simulation under the simulator. */
#ifndef VM_LIB_IO_H
#define VM_LIB_IO_H

struct vm;

/* Call after every process of the state has exited. The memory is freed in the next loop iteration. */
void lib_io_close(struct vm *vm);

#endif
