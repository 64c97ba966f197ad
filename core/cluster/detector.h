/* detector.h - the failure detector. Decides whether a peer is alive, based on when the peer was last heard
 * from, either by this host or by other nodes.
 * Threads: one at a time. The detector reads no clock: all times are passed as arguments, in ms on the host's
 *          monotonic clock.
 *
 *     up --silent for suspect_ms, or the link closed--> suspect --a sign of life on an open link--> up
 *     suspect --no node has heard from it for down_ms--> DOWN
 *     suspect --only other nodes have heard from it for unreachable_ms--> UNREACHABLE
 *     any --a redial was refused--> DOWN
 *
 * membership.h decides how to act on a verdict. */
#ifndef CLUSTER_DETECTOR_H
#define CLUSTER_DETECTOR_H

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
    DETECTOR_PROBE,       /* ask other nodes now whether they have heard from the node */
    DETECTOR_DOWN,        /* no node has heard from the node; this verdict repeats until the session ends */
    DETECTOR_REFUSED,     /* the node is down, because its address refuses connections */
    DETECTOR_UNREACHABLE, /* only other nodes have heard from the node in the last unreachable_ms */
};

struct detector {
    uint64_t received_ms; /* when this host last heard from the node */
    uint64_t adjusted_ms; /* received_ms, plus the time for which this host was stalled */
    uint64_t reached_ms;  /* when another node last heard from the node; 0 if none has reported */
    uint64_t probe_ms;    /* when to ask other nodes about the node again */
    bool suspect;
    bool closed; /* the session currently has no connection */
    bool refused;
};

/* Returns ERR_CONFIG if the intervals are inconsistent; *why receives a static message. */
int detector_check(const struct detector_settings *s, const char **why);

/* Resets the detector for a new session. The handshake counts as the first sign of life. */
void detector_start(struct detector *d, uint64_t now_ms);
/* Records that bytes arrived from the node at `at_ms`. */
void detector_received(struct detector *d, uint64_t at_ms);
void detector_closed(struct detector *d, bool refused);
void detector_resumed(struct detector *d, uint64_t now_ms);
/* Records that another node last heard from the node at `at_ms`. */
void detector_reached(struct detector *d, uint64_t at_ms);
/* True if other nodes have heard from the peer but this host has not. In that case, only the link between
 * this host and the peer is broken. */
bool detector_is_unreachable(const struct detector *d, const struct detector_settings *s);
/* Records that this host itself was stalled for `stall_ms`. That time is not counted as silence from the
 * node. */
void detector_stalled(struct detector *d, uint64_t stall_ms, uint64_t now_ms);

/* Returns the next verdict. Call repeatedly until the verdict is NOTHING or ends the session. */
enum detector_verdict detector_tick(struct detector *d, const struct detector_settings *s, uint64_t now_ms);
/* Returns the time at which detector_tick must next be called. */
uint64_t detector_next(const struct detector *d, const struct detector_settings *s);

#endif
