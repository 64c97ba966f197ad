/* sim_kid.h - the supervised processes of the workload, written in C. The behaviour's name determines what a
 * process does:
 *
 *   steady     runs forever                      crashy     crashes after a while
 *   fleeting   exits normally after a while      slow       init takes some time
 *   bad        init sometimes fails              stuck      init sometimes never returns
 *   lazy       terminate takes some time         stubborn   terminate never returns
 *
 * Once the faults have ended, all processes behave like `steady`. The reply to a call with the number n is
 * n + 1. Occasionally a process crashes instead of replying, or replies late.
 * Owns:    its processes.
 * Threads: a process belongs to the thread that created it. */
#ifndef TESTS_SIM_KID_H
#define TESTS_SIM_KID_H

#include "sim_life.h"

extern const char *const sim_kid_behaviors[];
#define SIM_KID_BEHAVIORS 8u

/* Takes ownership of the message. */
void sim_kid_spawn(struct sim_life *l, struct thread *t, struct slot *slot, struct msg *msg,
                   const struct spawn *s);

#endif
