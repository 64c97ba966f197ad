/* sim_trace.h - the trace of a simulated run: human-readable lines, and one hash for comparing two runs.
 * Owns:    nothing.
 * Threads: one. */
#ifndef SIM_SIM_TRACE_H
#define SIM_SIM_TRACE_H

#include <stdint.h>

#include "base/hash.h"

struct sim_trace {
    bool print;
    bool silent; /* trace notes are neither printed nor hashed */
    uint64_t hash;
    uint64_t lines;
    uint64_t steps;
    const uint64_t *now_ns;
};

void sim_trace_init(struct sim_trace *t, bool print, const uint64_t *now_ns);
void sim_trace_note(struct sim_trace *t, const char *format, ...) __attribute__((format(printf, 2, 3)));

/* True if trace notes are recorded. */
static inline bool sim_trace_records_notes(const struct sim_trace *t)
{
    return t->print || !t->silent;
}

/* Adds a minor event to the hash without writing a trace line. */
static inline void sim_trace_step(struct sim_trace *t, uint64_t what)
{
    t->steps++;
    t->hash = hash_mix(t->hash + t->steps) ^ what;
}

#endif
