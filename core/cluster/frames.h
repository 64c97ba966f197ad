/* frames.h - writes and reads the control messages of the cluster: one byte for the kind, then one term.
 * Threads: any, but only the system thread may call frame_send_urgent.
 * Fails:   frame_send returns ERR_NOMEM or an error from routes_send. If a frame cannot be sent, its session
 *          ends. The read functions return ERR_FORMAT. */
#ifndef CLUSTER_FRAMES_H
#define CLUSTER_FRAMES_H

#include "cluster/envelope.h"
#include "cluster/routes.h"
#include "term/build.h"
#include "term/read.h"

struct frame_out {
    struct buf buf;
    struct build build;
};

/* After frame_begin, write the term with f->build, then call one of the functions below. Use frame_broadcast
 * only for small terms, such as a name or node id with a few pids and numbers. An urgent frame may be
 * lost. */
void frame_begin(struct frame_out *f, enum frame_kind kind);
int frame_send(struct frame_out *f, struct routes *routes, uint64_t peer);
void frame_broadcast(struct frame_out *f, struct routes *routes, uint64_t except);
void frame_send_urgent(struct frame_out *f, struct routes *routes, uint64_t peer);
void frame_drop(struct frame_out *f);

/* Reads a string of 1 to `max` bytes. */
int frame_read_text(struct read *r, size_t max, const char **s, size_t *len);
/* Like frame_read_text, but also accepts nil, in which case *s is set to NULL. */
int frame_read_optional(struct read *r, size_t max, const char **s, size_t *len);
/* Reads the header of an array of `count` elements. */
int frame_read_array(struct read *r, uint32_t count);

#endif
