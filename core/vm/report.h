/* report.h - logs crashes, and messages that a behaviour does not handle. A behaviour that crashes
 * repeatedly is limited to a few lines per second, plus one line with the number of suppressed reports.
 * Threads: the thread of the Lua state only.
 * Fails:   never. */
#ifndef VM_REPORT_H
#define VM_REPORT_H

#include <stddef.h>

struct blob;
struct co;
struct handlers;
struct msg;
struct proc;
struct vm;

void report_init(struct handlers *h);
/* Logs the number of suppressed crash reports immediately, and cancels the timer that would have logged
 * it. */
void report_fini(struct vm *vm, struct handlers *h);
/* Logs that the handler running in `co` replaced the behaviour's state table with a value of this type.
 * Logged once per behaviour. */
void report_lost_state(struct vm *vm, struct co *co, const char *type);
/* Logs a cast or `send` message for which the behaviour has no callback. Logged once per behaviour. */
void report_dropped(struct vm *vm, const struct proc *p, const struct msg *m);
void report_crash(struct vm *vm, struct co *co, const struct blob *reason);
void report_callback(struct vm *vm, struct proc *p, const struct blob *reason);

/* Copies the line of source code at the traceback's first location to `out`, or "" if there is no such line.
 * Any thread. */
void vm_source_line(const char *traceback, char *out, size_t cap);

#endif
