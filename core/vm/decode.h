/* decode.h - bytes into Lua values.
 * Owns:    nothing.
 * Threads: the state's own.
 * Fails:   by raising: malformed bytes (those that came from outside have passed term_check), out of memory. */
#ifndef VM_DECODE_H
#define VM_DECODE_H

#include <lua.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct vm;

/* Pushes the one value in the bytes; four slots of the stack are free. With ENCODE_FUNCTIONS references become the functions of
 * this state (nil if they are another's), else nil. */
void decode_value(lua_State *L, const uint8_t *data, size_t len, unsigned flags);
/* Pushes nil, a boolean, a number or a string that is cached: these allocate nothing in Lua and cannot raise.
 * False for other values. */
bool decode_fixed(lua_State *L, struct vm *vm, const uint8_t *data, size_t len);
/* Pushes the value of a message: decode_value, but a string that comes often is remembered. */
void decode_message(lua_State *L, struct vm *vm, const uint8_t *data, size_t len);
/* Pushes the elements of the array in the bytes one by one; returns how many. Raises for another state's function. */
int decode_args(lua_State *L, const uint8_t *data, size_t len, unsigned flags);

#endif
