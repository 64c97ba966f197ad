/* reassembly.h - reassembles large messages from their parts, one message per lane at a time.
 * Owns:    the bytes of unfinished messages, and of the one finished last, until the next call.
 * Threads: one at a time; pure.
 * Fails:   ERR_FORMAT: the part does not belong to the message in progress in its lane, or a limit is
 *          exceeded. ERR_NOMEM. Unfinished messages are unchanged.
 *
 * Memory use grows with the bytes received: space for a whole message is reserved only when a sixteenth of it
 * has arrived. */
#ifndef NET_REASSEMBLY_H
#define NET_REASSEMBLY_H

#include <stddef.h>
#include <stdint.h>
#include "net/frame.h"

struct reassembly_lane {
    struct buf bytes; /* the message starts after NET_HEADROOM free bytes */
    uint64_t key;
    uint32_t total; /* 0: no message in progress */
};

struct reassembly {
    struct reassembly_lane lanes[FRAME_LANES];
    struct buf done; /* the last completed message; the caller may take ownership */
    size_t held;     /* bytes in the lanes */
    size_t limit;    /* upper bound of `held` */
};

void reassembly_init(struct reassembly *r, size_t limit);
void reassembly_fini(struct reassembly *r);
/* Adds a DATA frame. Returns 0 if more parts follow, or 1 if the message is complete; *data is then valid
 * until the next call. It points into the frame if the frame contains the whole message, and otherwise into
 * `done`, after NET_HEADROOM free bytes. */
int reassembly_add(struct reassembly *r, const struct frame *part, const uint8_t **data, size_t *len);

#endif
