/* decode.h - decodes terms into Lua values.
 * Owns:    nothing.
 * Threads: the thread of the Lua state only.
 * Fails:   raises on malformed bytes (external input has already passed term_check) and when out of
 *          memory. */
#ifndef VM_CODEC_DECODE_H
#define VM_CODEC_DECODE_H

#include <lua.h>
#include <stddef.h>
#include <stdint.h>

struct vm;

/* Pushes the single value encoded in `data`. Requires four free stack slots. With ENCODE_FUNCTIONS,
 * function references become functions of this state (a reference that belongs to another state becomes nil).
 * Without the flag, all function references become nil. */
void decode_value(lua_State *L, const uint8_t *data, size_t len, unsigned flags);
/* Pushes the value if it is nil, a boolean, a number or a cached string. Pushing these values allocates no
 * Lua memory and cannot raise an error. Returns false for any other value. */
bool decode_fixed(lua_State *L, struct vm *vm, const uint8_t *data, size_t len);
/* Pushes the value of a message. Like decode_value, but caches frequent strings. */
void decode_message(lua_State *L, struct vm *vm, const uint8_t *data, size_t len);
/* Like decode_message, but reuses the long strings that an earlier call with the same `id` has interned.
 * `id` is not 0, and calls with the same `id` must have the same data. */
void decode_broadcast(lua_State *L, struct vm *vm, const uint8_t *data, size_t len, uint64_t id);
/* Pushes each element of the encoded array and returns their count. Raises if a function belongs to
 * another state. */
int decode_args(lua_State *L, const uint8_t *data, size_t len, unsigned flags);

#define DECODE_GROWTH_MAX 80u /* the most Lua memory for one byte of a term: a list with one element */

/* Estimates the bytes of Lua memory that decoding the term would allocate. Never raises. */
size_t decode_cost(const uint8_t *data, size_t len);

#endif
