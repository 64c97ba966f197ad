/* generate.h - generates a script from a seed. The same arguments always produce the same script.
 * Owns:    nothing.
 * Threads: any; pure. */
#ifndef ORACLE_GENERATE_H
#define ORACLE_GENERATE_H

#include "script.h"

/* Without `simple_auto_shutdown`, no simple_one_for_one supervisor has an auto_shutdown. */
void generate(struct script *out, uint64_t seed, bool simple_auto_shutdown);

#endif
