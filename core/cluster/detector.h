/* detector.h - the failure detector: decides whether one node is alive, from the signs of life that this host
 * and other nodes receive.
 * Threads: one at a time; pure: all times are arguments, in ms of the host's monotonic clock.
 *
 *     up --silent for suspect_ms, or the link closed--> suspect --a sign of life on an open link--> up
 *     suspect --no node hears it for down_ms--> DOWN
 *     suspect --only others hear it for unreachable_ms--> UNREACHABLE
 *     any --a redial was refused--> DOWN
 *
 * membership.h decides how to act on a verdict. */
#ifndef CLUSTER_DETECTOR_H
#define CLUSTER_DETECTOR_H

#include <stdbool.h>
#include <stdint.h>

struct detector_settings {
    uint32_t heartbeat_ms;
    uint32_t suspect_ms;
    uint32_t down_ms;
    uint32_t unreachable_ms;
};

enum detector_verdict {
    DETECTOR_NOTHING,
    DETECTOR_SUSPECT,     /* the node has become suspect */
    DETECTOR_RECOVERED,   /* the node is no longer suspect */
    DETECTOR_PROBE,       /* other nodes must be asked about the node now */
    DETECTOR_DOWN,        /* no node hears it; repeated until the session ends */
    DETECTOR_REFUSED,     /* down, because its address refuses connections */
    DETECTOR_UNREACHABLE, /* for too long, only other nodes have heard from the node */
};

struct detector {
    uint64_t told_ms;    /* the latest sign of life */
    uint64_t heard_ms;   /* told_ms, plus the time for which this host was stalled */
    uint64_t reached_ms; /* the latest sign of life that another node has reported; 0: none */
    uint64_t probe_ms;   /* when other nodes are asked again */
    bool suspect;
    bool closed; /* the session has no connection now */
    bool refused;
};

/* ERR_CONFIG if the intervals are inconsistent; *why receives a static message. */
int detector_check(const struct detector_settings *s, const char **why);

/* A new session; its handshake was the first sign of life. */
void detector_start(struct detector *d, uint64_t now_ms);
/* Records that bytes arrived from the node at `at_ms`. */
void detector_heard(struct detector *d, uint64_t at_ms);
void detector_closed(struct detector *d, bool refused);
void detector_resumed(struct detector *d, uint64_t now_ms);
/* Records that another node last heard from the node at `at_ms`. */
void detector_reached(struct detector *d, uint64_t at_ms);
/* True if other nodes heard from the node while this host did not: only the link between this host and the
 * node is broken. */
bool detector_is_unreachable(const struct detector *d, const struct detector_settings *s);
/* This host itself did not run for `stall_ms`, which does not count as silence. */
void detector_stalled(struct detector *d, uint64_t stall_ms, uint64_t now_ms);

/* Returns the next verdict. Call repeatedly until the verdict is NOTHING or ends the session. */
enum detector_verdict detector_tick(struct detector *d, const struct detector_settings *s, uint64_t now_ms);
/* When detector_tick is due. */
uint64_t detector_next(const struct detector *d, const struct detector_settings *s);

#endif
