/* generate.h - a script from a seed; the same arguments give the same script for ever.
 * Owns:    nothing.
 * Threads: any; pure. */
#ifndef ORACLE_GENERATE_H
#define ORACLE_GENERATE_H

#include "script.h"

/* Without `simple_auto_shutdown`, no simple_one_for_one supervisor has an auto_shutdown. */
void generate(struct script *out, uint64_t seed, bool simple_auto_shutdown);

#endif
