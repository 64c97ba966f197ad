/* watchdog.h - how long a worker has been in one turn, and what is to be done about it.
 * Owns:    what it remembers of one worker.
 * Threads: one at a time. Pure: what was seen goes in, a verdict comes out.
 * Fails:   never.
 * A turn's age is what passed between looks that saw it, so it is never older than it really is; a long gap
 * between two looks (the machine or the program was stopped) counts as a short one. */
#ifndef SCHED_WATCHDOG_H
#define SCHED_WATCHDOG_H

#include <stdbool.h>
#include <stdint.h>

#define WATCHDOG_REPORT_MS    1000u /* a turn is reported after this time, or after half its limit */
#define WATCHDOG_EVERY_MIN_MS 10u   /* between two looks: an eighth of the limit, but within these */
#define WATCHDOG_EVERY_MAX_MS 250u
#define WATCHDOG_AGAIN_MS     100u  /* between two interruptions of one turn */
#define WATCHDOG_GRACE_MS     1000u /* for a turn to end after its thread took the first interruption */
#define WATCHDOG_DEAF_MS      3000u /* for the thread to take one: it may wait for a processor */

enum watchdog_verdict {
    WATCHDOG_FINE,
    WATCHDOG_REPORT, /* once a turn: have it say where it is */
    WATCHDOG_TELL, /* once a turn: it had time to say so, or stands in a system call that is best left alone */
    WATCHDOG_END,  /* interrupt it; again and again until it is over or lost */
    WATCHDOG_LOSE, /* the interruption changes nothing: its worker is lost */
};

struct watchdog_limits {
    uint64_t every_ns; /* between two looks */
    uint64_t report_ns;
    uint64_t end_ns;
};

/* One observation of a worker. */
struct watchdog_sight {
    uint64_t now_ns;
    uint64_t turn;   /* 0: between turns */
    uint64_t cpu_ns; /* how long its thread has computed, ever */
    bool may_block;  /* only the time in which it computes counts */
    bool killed;     /* the running process was sent a KILL */
    bool heard;      /* the thread took an interruption since the last look */
};

struct watchdog {
    uint64_t turn; /* as seen at the last look; 0: between turns */
    uint64_t looked_ns;
    uint64_t cpu_ns;
    uint64_t age_ns;
    enum watchdog_verdict last; /* about this turn, FINE aside */
    uint64_t asked_ns;          /* the last END, */
    bool heard;                 /* whether it was heard since the first, */
    uint64_t waited_ns;         /* and how long ago that, or else the first END, is */
};

/* Derives all times from max_turn_ms. With 0 (no limit) no turn is reported or ended for its length. */
void watchdog_set_limits(struct watchdog_limits *l, uint64_t max_turn_ms);
enum watchdog_verdict watchdog_look(struct watchdog *d, const struct watchdog_limits *l,
                                    const struct watchdog_sight *seen);

#endif
