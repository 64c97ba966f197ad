/* eval.h - Lua code that is run for its value: cluster configs, what `dozor check` looks at, and values that C programs write
 * as Lua text. It finds `dozor` as in a host, but can call only what needs none.
 * Owns:    nothing; the Lua state lives for one call.
 * Threads: any.
 * Fails:   ERR_IO (the file cannot be read), ERR_SCRIPT (it raised an error, or does not compile),
 *          ERR_MESSAGE (its value cannot be a term), ERR_NOMEM; `message` then says what, with a traceback
 *          where there is one. */
#ifndef VM_EVAL_H
#define VM_EVAL_H

#include <stddef.h>
#include "base/buf.h"

enum eval_kind {
    EVAL_VALUE,    /* `out`: the value; functions in it are references of no state */
    EVAL_CONFIG,   /* a table with a field `nodes`; `out`: the value */
    EVAL_BEHAVIOR, /* a table with a field `init` or a handler, and no field of a spec; `out`: a list of texts, what is wrong with it */
    EVAL_FUNCTION, /* `out`: nil */
    EVAL_SCRIPT,   /* the file gives no value: it was compiled, and nothing of it ran; `out`: nil */
};

/* The value of Lua code: of an expression, or of a chunk that returns one. Without ERR_IO. */
int eval_text(const char *code, size_t len, struct buf *out, struct buf *message);

int eval_file(const char *path, enum eval_kind *kind, struct buf *out, struct buf *message);

/* Runs the function `main` of one of our own modules with these texts; *code is what it returns, or 0. It finds `luv`, with a
 * loop that it runs itself, and of dozor what needs no host. */
int eval_main(const char *module, const char *const *words, size_t count, int *code, struct buf *message);
/* The same with one argument, given as a term of plain data. */
int eval_main_with(const char *module, const struct buf *argument, int *code, struct buf *message);

#endif
