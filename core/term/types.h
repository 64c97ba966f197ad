/* types.h - the types of values, and the limits of their byte form: MessagePack, with ext types for what
 * MessagePack does not have.
 * Integers that a double holds exactly travel as MessagePack integers, other numbers (also -0.0, NaN, inf) as
 * float 64, strings of any bytes as str (also not UTF-8), tables as array (keys 1..n, none missing) or
 * map. */
#ifndef TERM_TYPES_H
#define TERM_TYPES_H

enum term_ext {
    EXT_PID = 1,   /* the text form, "<name@host:port/INC.SLOT.GEN>" */
    EXT_REF = 2,   /* the text form, "<ref name@host:port/INC.SLOT.GEN.NUM>" */
    EXT_INT64 = 3, /* 8 bytes big-endian: a boxed 64-bit integer that stays one */
    EXT_UINT64 = 4,
    EXT_FUNCTION = 5, /* a function or table of one Lua state: worker u32, generation u32, number u32, then
                            the byte 'f' or 't'. Only inside specs and spawns on one host; refused in messages */
    EXT_NULL = 6,     /* no bytes: JSON's null, which a table can hold. C reads it as nil */
};

/* An empty table that is a list for JSON: an array of no elements whose head is longer than it need be. */
#define TERM_EMPTY_LIST "\xdc\0\0"

#define TERM_MAX_DEPTH 64
#define TERM_MAX_BYTES (16u * 1024u * 1024u)
/* The longest text form of a pid or ref: "<ref " + 64 + 1 + 255 + 1 + 5 + "/" + 20 + 3 * 11 + 20 + ">" and
 * room. */
#define TERM_MAX_ID 512

enum term_type {
    TERM_NIL,
    TERM_BOOL,
    TERM_INT,  /* fits int64 */
    TERM_UINT, /* above INT64_MAX */
    TERM_FLOAT,
    TERM_STRING,
    TERM_ARRAY,
    TERM_MAP,
    TERM_PID,
    TERM_REF,
    TERM_INT64,  /* boxed */
    TERM_UINT64, /* boxed */
    TERM_FUNCTION,
};

#define TERM_ALLOW_FUNCTIONS 1u

#endif
