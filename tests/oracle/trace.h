/* trace.h - the events of one run of a script, in order, one per line.
 * Owns:    the lines.
 * Threads: one.
 * Fails:   never; running out of memory aborts.
 *
 * A line is "STEP VERB ...":
 *   start PATH ok|fail|raise|hold|sup   an attempt to start the child, and its outcome
 *   stop PATH [brutal]                  the child was asked to stop
 *   down PATH REASON                    a supervisor ended
 *   boot r ok|failed|invalid            the result of starting the root
 *   reply STEP ANSWER                   the reply to that step's request
 *   state PATH CHILD:STATUS... COUNTS   the results of which_children and count_children
 *   skip                                the step did not apply
 *   cut NAME                            an intended difference affects the rest (differences.h) */
#ifndef ORACLE_TRACE_H
#define ORACLE_TRACE_H

#include <stddef.h>
#include "base/buf.h"
#include "script.h"

struct trace_line {
    unsigned step;
    char *text; /* the line without the step number */
};

#define TRACE_STEPS 300

struct trace {
    /* True if the step began while an operation was still pending. Several supervisors may then be busy at
     * once. */
    bool loose[TRACE_STEPS];
    struct trace_line *lines;
    size_t count;
    size_t cap;
};

void trace_init(struct trace *t);
void trace_fini(struct trace *t);
void trace_add(struct trace *t, unsigned step, const char *format, ...) __attribute__((format(printf, 3, 4)));
/* Adds a line of the form "STEP TEXT". */
void trace_add_line(struct trace *t, const char *line);
void trace_print(const struct trace *t, struct buf *out);

#define TRACE_CUT 32

/* Normalises two traces of the same script for comparison. Replies are sorted by request, the stops of a
 * simple_one_for_one supervisor by name, and concurrent actions by supervisor. Both traces are truncated at
 * the earliest `cut` line in either. Returns true if they were truncated, and sets `cut` to the name of the
 * difference. */
bool trace_normalise(struct trace *ours, struct trace *theirs, const struct script *script,
                     char cut[TRACE_CUT]);
/* Returns the index of the first line that differs, or -1 if the traces are equal. */
long trace_compare(const struct trace *ours, const struct trace *theirs);

#endif
