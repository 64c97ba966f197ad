/* build.h - encodes one value into a buffer.
 * Owns:    the buffer of BUILD_EMPTY, until build_fini; the caller owns one given to build_init.
 * Threads: one at a time.
 * Fails:   individual calls return no error. The first error is stored in `err` and later calls do nothing,
 *          so the caller checks once, with build_done.
 * To write an array or map, write its count first and then its contents. A map's keys and values
 * alternate. */
#ifndef TERM_BUILD_H
#define TERM_BUILD_H

#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include "base/buf.h"
#include "term/term.h"

struct build {
    struct buf *buf;
    int err;
};

/* Initialises a builder with its own buffer. The builder is valid until the end of the enclosing block. */
#define BUILD_EMPTY ((struct build){.buf = &(struct buf){0}})
/* Frees the bytes of the builder's buffer. */
void build_fini(struct build *b);
/* Initialises a builder that appends to `buf`. */
void build_init(struct build *b, struct buf *buf);
/* Returns the first error, or 0. */
int build_done(const struct build *b);

void build_nil(struct build *b);
void build_bool(struct build *b, bool v);
void build_int(struct build *b, int64_t v);
void build_uint(struct build *b, uint64_t v);
/* Writes an integer if `v` is a whole number within +-2^53 (and not -0.0), otherwise a float 64. */
void build_number(struct build *b, double v);
void build_string(struct build *b, const char *s, size_t len);
void build_cstring(struct build *b, const char *s); /* writes nil for NULL */
void build_array(struct build *b, uint32_t count);
void build_map(struct build *b, uint32_t count);
/* A map that counts its own entries: write them between these two calls. Closing reads them again, so
 * frequent messages use build_map. The bytes are the same. An incomplete entry is ERR_FORMAT. */
size_t build_open_map(struct build *b);
void build_close_map(struct build *b, size_t start);
void build_ext(struct build *b, enum term_ext type, const void *data, size_t len);
void build_pid(struct build *b, const char *text, size_t len);
void build_ref(struct build *b, const char *text, size_t len);
void build_int64(struct build *b, int64_t v);   /* boxed */
void build_uint64(struct build *b, uint64_t v); /* boxed */
/* Appends bytes that already encode exactly one value. */
void build_raw(struct build *b, const uint8_t *data, size_t len);

/* Writes a map's key. The function is inline, so that the length of a constant key is computed at compile
 * time. */
static inline void build_key(struct build *b, const char *key)
{
    build_string(b, key, strlen(key));
}

/* These functions write a map entry whose key is a C string. */
static inline void build_kstring(struct build *b, const char *key, const char *s)
{
    build_key(b, key);
    build_cstring(b, s);
}
static inline void build_kint(struct build *b, const char *key, int64_t v)
{
    build_key(b, key);
    build_int(b, v);
}
void build_kbool(struct build *b, const char *key, bool v);
void build_kraw(struct build *b, const char *key, const uint8_t *data, size_t len);

#endif
