/* sim_trace.h - what happened in a run, as lines for people and as one hash for the comparison of two
 * runs.
 * Owns:    nothing.
 * Threads: one. */
#ifndef SIM_SIM_TRACE_H
#define SIM_SIM_TRACE_H

#include <stdbool.h>
#include <stdint.h>

struct sim_trace {
    bool print;
    bool silent; /* notes are neither printed nor hashed */
    uint64_t hash;
    uint64_t lines;
    uint64_t steps;
    const uint64_t *now_ns;
};

void sim_trace_init(struct sim_trace *t, bool print, const uint64_t *now_ns);
void sim_trace_note(struct sim_trace *t, const char *format, ...) __attribute__((format(printf, 2, 3)));

/* Whether a note is worth its making. */
static inline bool sim_trace_wants_notes(const struct sim_trace *t)
{
    return t->print || !t->silent;
}

/* Something too small for a line. */
static inline void sim_trace_step(struct sim_trace *t, uint64_t what)
{
    t->steps++;
    t->hash = (t->hash ^ what) * 0x100000001b3u;
    t->hash ^= t->hash >> 29;
}

#endif
