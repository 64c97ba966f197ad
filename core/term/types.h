/* types.h - the value types and the limits of their encoding. The encoding is MessagePack, with ext types for
 * the values that MessagePack lacks.
 * Integers that a double represents exactly are encoded as MessagePack integers. All other numbers, including
 * -0.0, NaN and inf, are encoded as float 64. Strings are encoded as str, even if they are not valid UTF-8. A
 * table is encoded as an array if its keys are 1..n without holes, and as a map otherwise. */
#ifndef TERM_TYPES_H
#define TERM_TYPES_H

enum term_ext {
    EXT_PID = 1,   /* the text form, "<name@host:port/INC.SLOT.GEN>" */
    EXT_REF = 2,   /* the text form, "<ref name@host:port/INC.SLOT.GEN.NUM>" */
    EXT_INT64 = 3, /* 8 bytes big-endian: a boxed 64-bit integer, which stays boxed when decoded */
    EXT_UINT64 = 4,
    /* A function or table of one Lua state: worker u32, generation u32, number u32, then the byte 'f' or 't'.
     * Allowed only in specs and spawns on one host, not in messages. */
    EXT_FUNCTION = 5,
    /* JSON null, which unlike nil can be stored in a table; has no payload, and C reads it as nil. */
    EXT_NULL = 6,
};

/* Marks an empty table that is written to JSON as a list. The marker is an empty array with a longer header
 * than necessary. */
#define TERM_EMPTY_LIST "\xdc\0\0"
/* Marks a list that has items, so that it becomes a TERM_EMPTY_LIST once they are removed. The marker is the
 * longest header of an array: this byte, and a count of 4 bytes. */
#define TERM_MARKED_LIST 0xdd

#define TERM_MAX_DEPTH 64
#define TERM_MAX_BYTES (16u * 1024u * 1024u)
/* The maximum length of the text form of a pid or ref:
 * "<ref " + 64 + 1 + 255 + 1 + 5 + "/" + 20 + 3 * 11 + 20 + ">", plus a margin. */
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
