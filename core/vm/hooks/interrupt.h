/* interrupt.h - interrupts user code in order to stop it or to report where it is executing. Also marks the
 * boundary between user code and the core.
 * Owns:    struct interrupt of each vm; one real-time signal of the program.
 * Threads: the owning worker, with two exceptions. The system thread calls interrupt_signal and
 *          interrupt_is_in_debugger, but only while the worker's thread is known to be running its scheduler
 *          loop. The thread that takes over a lost worker's processes also calls interrupt_c_process.
 * Fails:   if no signal is available, code is never interrupted.
 *
 * The signal handler runs on the worker's thread and sets a hook. In interpreted code, LuaJIT calls the hook
 * before the next instruction. In compiled code, LuaJIT calls it at the next loop iteration. The hook does
 * what the watchdog has requested (watched.requests). Setting a hook from another thread would corrupt the
 * Lua state.
 *
 * The hook marks a process as exiting at once, but unwinds its stack only in the user's code (frames.h). A
 * process that reaches a wait before that is never resumed. Stack overflows and the errors of the user's debug
 * hook are kept out of dozor's own code in the same way.
 *
 * Core functions called from Lua run inside the core's section (sched/section.h) and leave the section on
 * every exit path. The gate_* functions leave the section to run Lua or foreign code. At that point all core
 * structures must be consistent, and no lock may be held. */
#ifndef VM_HOOKS_INTERRUPT_H
#define VM_HOOKS_INTERRUPT_H

#include <lauxlib.h>
#include <lua.h>

struct proc;
struct vm;
struct vm_shared;
struct worker;

/* Call both functions on the worker's thread: interrupt_open after the vm is created, and interrupt_close
 * before any part of the vm is freed. */
void interrupt_open(struct vm *vm);
void interrupt_close(struct vm *vm);
/* Lets the calling thread receive the signal. The system thread must receive the signal too, because it runs
 * a worker's code during a visit (sched/visit.h). */
void interrupt_open_thread(struct worker *w, struct vm_shared *shared);
/* Sends the signal to the thread that is running the vm. */
void interrupt_signal(struct vm *vm);

/* Replaces the standard functions that set hooks, or that mishandle a hook's error. */
void interrupt_wrap_libraries(lua_State *L);
/* True if the thread is in debug.debug or in a debug hook. */
bool interrupt_is_in_debugger(struct vm *vm);

/* Sets the Lua hook, which checks the memory and the stack, and unwinds the running process if it is exiting. */
void interrupt_arm(struct vm *vm);
/* Restores the user's own debug hook when the process stops running. */
void interrupt_disarm(struct vm *vm);
/* Unwinds the stack of the running process, which must be exiting. */
int interrupt_unwind(lua_State *L);

/* Adds the functions to the table on top of the stack, wrapped so that they run inside the core's section. */
void interrupt_wrap(lua_State *L, const luaL_Reg *functions);

/* Like lua_resume and lua_pcall, but the thread leaves the core's section (sched/section.h) while the Lua
 * code runs. */
int gate_resume(struct vm *vm, lua_State *L, int values);
int gate_pcall(struct vm *vm, lua_State *L, int nargs, int nresults, int handler);

/* True if the worker has been abandoned: its thread runs no more core code. */
bool vm_is_lost(const struct vm *vm);

/* Call interrupt_c_begin before running the C code of the process `p`, and interrupt_c_end afterwards. If the
 * worker has been abandoned in the meantime (vm_is_lost), interrupt_c_end does not return. The process may
 * exit while its C code is still running, but the process's memory remains valid. `name` is the label under
 * which the C code appears in a profile. */
void interrupt_c_begin(struct vm *vm, struct proc *p);
void interrupt_c_end(struct vm *vm, const char *name);
/* Returns the process whose C code the thread is running, or NULL. */
struct proc *interrupt_c_process(const struct vm *vm);

#endif
