/* shrink.h - reduces a script to a smaller script that still shows a difference from OTP.
 * Owns:    nothing.
 * Threads: one. */
#ifndef ORACLE_SHRINK_H
#define ORACLE_SHRINK_H

#include "script.h"

/* The maximum number of scripts to try. */
#define SHRINK_TRIES 3000u

/* `differs` returns true if a script still shows the difference. It must return true for the initial
 * `script`. */
void shrink(struct script *script, bool (*differs)(void *ctx, const struct script *script), void *ctx);

#endif
