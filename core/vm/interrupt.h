/* interrupt.h - the code of users interrupted: made to say where it is, or ended; and the border between it and
 * the core.
 * Owns:    struct interrupt of each vm; one real-time signal of the program.
 * Threads: the worker's own, but for interrupt_signal (the system thread's, while the guard knows that the thread
 *          runs rounds) and interrupt_c_process (that of who takes a lost worker's processes, too).
 * Fails:   without a free signal nobody is interrupted.
 *
 * The signal's handler runs on the thread itself and sets a hook, which LuaJIT calls before the next instruction,
 * in compiled code at the next loop. The hook does what the guard has asked for (guarded.asks). A hook set from
 * another thread would break the state.
 *
 * The functions of the core that Lua calls are inside its section (sched/section.h), whatever way they are left;
 * gate_* lead out of it: they run Lua or foreign code, with all structures of the core in order and no lock
 * held. */
#ifndef VM_INTERRUPT_H
#define VM_INTERRUPT_H

#include <lua.h>
#include <stdbool.h>

struct proc;
struct vm;

/* On the worker's thread, when the vm is new, and before anything of it is freed. */
void interrupt_open(struct vm *vm);
void interrupt_close(struct vm *vm);
/* The handler will run on the vm's thread. */
void interrupt_signal(struct vm *vm);

/* Sets the hook, for the running process, which is exiting, or for a look at the memory. */
void interrupt_arm(struct vm *vm);
/* The turn is over: the user's own hook is back. */
void interrupt_disarm(struct vm *vm);
/* Raises the error that unwinds an exiting process. */
int interrupt_raise(lua_State *L);

/* Lets every function in the table on top of the stack run inside the core. */
void interrupt_wrap(lua_State *L);

/* lua_resume and lua_pcall, outside the core's section while the Lua code runs. */
int gate_resume(struct vm *vm, lua_State *L, int values);
int gate_pcall(struct vm *vm, lua_State *L, int nargs, int nresults, int handler);

/* The worker is given up: its thread runs no more of the core. */
bool vm_is_lost(const struct vm *vm);

/* Around C code of the process; end does not return on the thread of a lost worker. The process may be gone then,
 * but not its memory. */
void interrupt_c_begin(struct vm *vm, const struct proc *p);
void interrupt_c_end(struct vm *vm);
/* The process whose C code the thread is in, or NULL. */
const struct proc *interrupt_c_process(const struct vm *vm);

#endif
