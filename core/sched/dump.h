/* dump.h - describes what every thread of a host is doing, to diagnose a host that does not respond.
 * Owns:    nothing.
 * Threads: any, even while the system thread hangs: it never waits for another thread.
 * Fails:   output that cannot be allocated is omitted. */
#ifndef SCHED_DUMP_H
#define SCHED_DUMP_H

#include "base/buf.h"

struct sched;

/* Appends one line per thread. Each worker that is in a turn is also asked for a traceback, which is
 * reported as a `long_turn` event and as a log line. */
void sched_dump(struct sched *s, struct buf *out);

#endif
