/* reassembly.h - reassembles large messages from their fragments. Each lane (see frame.h) has at most one
 * incomplete message.
 * Owns:    the bytes of incomplete messages. The most recently completed message is also kept until the next
 *          call.
 * Threads: one at a time; pure.
 * Fails:   ERR_FORMAT if the fragment does not belong to the lane's incomplete message, or if a limit is
 *          exceeded. ERR_NOMEM. On error, incomplete messages are unchanged.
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
    uint32_t total; /* size of the message; 0 if no message is in progress */
};

struct reassembly {
    struct reassembly_lane lanes[FRAME_LANES];
    struct buf done; /* the last completed message; the caller may take ownership */
    size_t held;     /* total bytes buffered in all lanes */
    size_t limit;    /* maximum value of `held` */
};

void reassembly_init(struct reassembly *r, size_t limit);
void reassembly_fini(struct reassembly *r);
/* Adds a DATA frame. Returns 0 if more fragments are expected. Returns 1 if the message is complete; *data is
 * then valid until the next call. If the frame contains the whole message, `*data` points into the frame.
 * Otherwise `*data` points into `done`, after NET_HEADROOM free bytes. */
int reassembly_add(struct reassembly *r, const struct frame *fragment, const uint8_t **data, size_t *len);

#endif
