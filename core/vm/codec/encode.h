/* encode.h - encodes Lua values as terms.
 * Owns:    nothing; the output goes into the caller's buffers and messages.
 * Threads: the thread of the Lua state only.
 * Fails:   raises bad_message {path=} for a value that cannot be sent or exceeds the limits;
 *          out_of_memory.
 * Pid and ref strings are tagged as such, and int64 and uint64 cdata keep their types. */
#ifndef VM_CODEC_ENCODE_H
#define VM_CODEC_ENCODE_H

#include <lua.h>
#include "base/buf.h"
#include "proc/rt.h"
#include "vm/state/stack.h"

struct vm;

#define JSON_MAX_BYTES (4 * TERM_MAX_BYTES)

enum encode_flag {
    /* Functions are encoded as references, for specs; a table of functions remains a table. */
    ENCODE_FUNCTIONS = 1,
    /* A value that cannot be sent is converted with tostring instead of raising an error. Used for exit
     * reasons and logs. */
    ENCODE_LOSSY = 2,
    /* Encode for JSON: errors are bad_argument and mention JSON, and the limit is 64 MiB. */
    ENCODE_JSON = 4,
    ENCODE_ITEM = 8,  /* the caller wraps the value in a list, which counts as one nesting level */
    ENCODE_UTF8 = 16, /* a string that is not valid UTF-8 is an error */
    /* A saved state. The JSON of the SQL stores cannot mark a list that has items, so no such list is marked
     * in the encoding, and every one is marked when it is decoded. */
    ENCODE_RECORD = 32,
};

/* Appends the value at idx to `out`. `what` is the first component of the path in error messages ("message",
 * "args", "spec"). */
void encode_value(lua_State *L, int idx, const char *what, unsigned flags, struct buf *out);
/* The properties of a value that its encoded form does not preserve. */
struct encode_losses {
    uint32_t metatables;     /* the tables with a metatable, other than JSON lists */
    bool has_repeated_table; /* a table occurs twice, and is decoded as two tables */
};
/* Appends a saved state as an item of a list. `idx` must be positive. */
struct encode_losses encode_state(lua_State *L, int idx, struct buf *out);
/* Appends the argument table at idx as an array, up to its largest integer key. A nil or absent value
 * gives an empty array. */
void encode_args(lua_State *L, int idx, const char *what, unsigned flags, struct buf *out);
/* Encodes the value if it is nil, a boolean, a number or a short string. Returns the number of bytes
 * written, or 0 for any other value. Never raises an error. */
#define ENCODE_SCALAR 32
size_t encode_scalar(tvalue v, uint8_t out[ENCODE_SCALAR]);
/* Like encode_scalar, for a small table with string keys whose values are booleans, numbers or strings. It writes
 * the same bytes as encode_value, in one pass. */
#define ENCODE_FLAT_FIELDS 8u
size_t encode_flat(struct vm *vm, const GCtab *t, uint8_t out[MSG_SMALL_ROOM]);
/* Returns a new message that contains the value. Raises an error instead of returning NULL. `t` is the thread
 * that the Lua state runs on. */
struct msg *encode_large_message(lua_State *L, struct thread *t, int idx, const char *what, unsigned flags,
                                 enum msg_kind kind);
static inline struct msg *encode_message(lua_State *L, struct thread *t, int idx, const char *what,
                                         unsigned flags, enum msg_kind kind)
{
    struct msg *m = thread_new_message(t, kind);
    tvalue v = idx > 0 ? stack_get(L, idx) : L->top[idx].u64;
    size_t len = 0;
    if (m && tvalue_type(v) != T_TABLE) {
        len = encode_scalar(v, m->bytes);
    } else if (m && !flags) {
        len = encode_flat(t->vm, tvalue_address(v), m->bytes);
        m->is_flat = len > 0;
    }
    if (len) {
        m->len = (uint32_t)len;
        return m;
    }
    thread_free_message(t, m); /* the encoder may raise an error, which would leak this message */
    return encode_large_message(L, t, idx, what, flags, kind);
}
/* Encodes the value as a blob, the representation of exit reasons. */
struct blob *encode_blob(lua_State *L, int idx, const char *what, unsigned flags);
/* Returns the vm's scratch buffer, emptied. The next encoding overwrites it. */
struct buf *encode_scratch(struct vm *vm);

#endif
