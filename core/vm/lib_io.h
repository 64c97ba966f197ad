/* lib_io.h - what a process can wait for outside the host: a descriptor, a name lookup, an HTTP request.
 * lua/dozor/runtime/io.lua is its Lua side.
 * Owns:    struct vm_io, which a Lua state gets on first use: an epoll instance on the worker's loop, and the HTTP
 *          client.
 * Threads: the thread of the Lua state only. Lookups and requests run on other threads, which wake the
 *          worker's loop.
 * Fails:   by raising; not_in_simulation under the simulator. */
#ifndef VM_LIB_IO_H
#define VM_LIB_IO_H

struct vm;

/* Call after every process of the state has exited. The memory is freed in the next loop iteration. */
void lib_io_close(struct vm *vm);

#endif
