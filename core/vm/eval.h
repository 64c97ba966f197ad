/* eval.h - evaluates Lua code for its value: cluster configs, files inspected by `dozor check`, and values
 * that C programs write as Lua source. The code can require `dozor`, but can call only the functions that
 * need no host.
 * Owns:    nothing; each call creates and closes its own Lua state.
 * Threads: any.
 * Fails:   ERR_IO (the file cannot be read), ERR_SCRIPT (the code raised an error or does not compile),
 *          ERR_MESSAGE (its value cannot be encoded as a term), ERR_NOMEM. `message` then describes the
 *          error, with a traceback if there is one. */
#ifndef VM_EVAL_H
#define VM_EVAL_H

#include <stddef.h>
#include "base/buf.h"

enum eval_kind {
    EVAL_SPEC,   /* `out` receives the supervisor spec; its function references belong to no Lua state */
    EVAL_CONFIG, /* a table with a `nodes` field; `out` receives the value */
    /* A table that has `init` or a handler, and no spec fields. `out` receives a list of strings that
     * describe the problems found in the table. */
    EVAL_BEHAVIOR,
    EVAL_FUNCTION, /* `out` receives nil */
    EVAL_MODULE,   /* any other value that a file returns; `out` receives a hint, which may be empty */
    EVAL_SCRIPT,   /* the file returns no value, so it was compiled but not run; `out` receives nil */
};

/* Evaluates an expression, or a chunk that returns a value. Never returns ERR_IO. */
int eval_text(const char *code, size_t len, struct buf *out, struct buf *message);

struct lua_State;
/* Calls a C function in such a Lua state. Fails if the function raises an error. */
int eval_function(int (*function)(struct lua_State *L), struct buf *message);

struct vm_shared;
/* The code sees the C functions, modules and behaviours that are registered in `host`, which may be NULL. */
int eval_file(const char *path, const struct vm_shared *host, enum eval_kind *kind, struct buf *out,
              struct buf *message);
/* Calls `main` of an embedded module in a Lua state like the one that evaluates the file `path`. `argument` is
 * a term, and `out` receives the result, whose function references belong to no Lua state. */
int eval_module(const char *module, const char *path, const struct vm_shared *host,
                const struct buf *argument, struct buf *out, struct buf *message);

/* Runs the function `main` of an embedded module with these string arguments. *code receives the function's
 * result, or 0. The module can use `luv` and the parts of dozor that need no host.
 * The module must run the event loop of `luv` itself. */
int eval_main(const char *module, const char *const *words, size_t count, int *code, struct buf *message);
/* Like eval_main, with one argument given as a term of plain data. */
int eval_main_with(const char *module, const struct buf *argument, int *code, struct buf *message);

#endif
