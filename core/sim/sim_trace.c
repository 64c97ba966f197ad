#include "sim/sim_trace.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "base/hash.h"

void sim_trace_init(struct sim_trace *t, bool print, const uint64_t *now_ns)
{
    *t = (struct sim_trace){.print = print, .now_ns = now_ns};
}

void sim_trace_note(struct sim_trace *t, const char *format, ...)
{
    char line[1024];
    va_list ap;
    if (!sim_trace_records_notes(t))
        return;

    va_start(ap, format);
    vsnprintf(line, sizeof line, format, ap);
    va_end(ap);

    t->lines++;
    sim_trace_step(t, *t->now_ns ^ hash_fnv64(line, strlen(line)));
    if (t->print)
        printf("%10.3f  %s\n", (double)*t->now_ns / 1e6, line);
}
