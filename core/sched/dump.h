/* dump.h - describes what every thread of a host is doing, to diagnose a host that is not responding.
 * Threads: any, even while the system thread is hung, because sched_dump never waits for another thread.
 * Fails:   output that cannot be allocated is omitted. */
#ifndef SCHED_DUMP_H
#define SCHED_DUMP_H

#include "base/buf.h"

struct sched;

/* Appends one line per thread. Each worker that is running a process is also asked for a traceback, unless
 * it is blocked. The traceback is reported as a `long_turn` event and as a log line. */
void sched_dump(struct sched *s, struct buf *out);

#endif
