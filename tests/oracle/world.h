/* world.h - runs dozor's supervisor state machine in an environment that a script controls.
 * Owns:    the state machines and actors of one script, for the duration of world_run.
 * Threads: one.
 * Fails:   never. An action that no script should be able to cause is recorded in the trace as "unexpected".
 *
 * This module and oracle_peer.erl use the same rules to decide whether a step applies, and the same trace
 * format. */
#ifndef ORACLE_WORLD_H
#define ORACLE_WORLD_H

#include "script.h"
#include "trace.h"

void world_run(const struct script *script, struct trace *out);

#endif
