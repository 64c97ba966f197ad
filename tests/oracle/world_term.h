/* world_term.h - converts a script to terms for dozor's state machine, and the machine's output to trace
 * text.
 * Owns:    nothing.
 * Threads: any; pure. */
#ifndef ORACLE_WORLD_TERM_H
#define ORACLE_WORLD_TERM_H

#include "base/buf.h"
#include "script.h"

/* Encodes the spec of the supervisor at `path`, including all its descendants. */
void world_term_supervisor(const struct script *script, const char *path, struct buf *out);
/* Encodes a child spec for start_child. */
void world_term_child(const struct decl *d, struct buf *out);
/* Encodes the argument list for start_child under simple_one_for_one. The only argument is the child's
 * path. */
void world_term_args(const char *path, struct buf *out);
void world_term_reason(enum ending reason, struct buf *out);

/* Classifies a supervisor's exit reason as excess or shutdown_with. Any other reason is copied unchanged. */
void world_term_class(const uint8_t *reason, size_t len, char *out, size_t cap);
/* Returns the trace's name for a reply code. */
const char *world_term_answer(int code);
/* Extracts the path that a worker received as its first argument. Returns false if there is no path. */
bool world_term_path_in_args(const uint8_t *args, size_t len, char out[SCRIPT_PATH]);

#endif
