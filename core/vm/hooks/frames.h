/* frames.h - distinguishes dozor's own Lua code from the user's on a coroutine's stack.
 * Threads: the owning worker only. */
#ifndef VM_HOOKS_FRAMES_H
#define VM_HOOKS_FRAMES_H

#include <lua.h>

enum running_code {
    CODE_USER, /* also a built-in behaviour, which uses only the public API */
    CODE_DOZOR,
    CODE_MAIN_LOOP, /* `body` in boot/boot.lua, just before or after a handler */
};

/* Classifies the innermost Lua function. A C function or a standard function counts as a part of its caller.
 * Needs two free stack slots. */
enum running_code frames_running_code(lua_State *L);

#endif
