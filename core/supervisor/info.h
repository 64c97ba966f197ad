/* info.h - a supervisor's replies to queries about itself and its children. info_events.h has its events,
 * and info_log.h its log lines.
 * Threads: the system thread. */
#ifndef SUP_INFO_H
#define SUP_INFO_H

#include "supervisor/supervisor.h"

/* Replies to a query. Returns false if the request is not a query.
 *
 * REQ_HAND_OVER counts as a query, because a supervisor only lists its children for the handover
 * (lua/dozor/planned/handover.lua). The reply is { path =, children = }. If the request has `ids`, only those
 * children are listed. Otherwise all children are listed, and the reply also has the lists `forgotten` and
 * `repeated` (see info.c). If the request has `is_leaving`, the supervisor's next stop counts as planned.
 * process.c handles that field, and the modes "last" and "final" (proc/handover.h). */
bool info_reply(struct thread *t, struct supervisor *s, const struct msg *m);

/* Replies and events write these fields in the same way. */

/* Writes the wall-clock time at which the child went down. `c` is NULL if the child was removed after the
 * event being reported; the current time is then used. */
void info_put_down_since(struct build *b, const struct sup *sup, const struct sup_child *c);
/* Writes a child's epoch as a string such as "3.1.7": the numbers of the supervisor's epoch, followed by the
 * child's own number `last`. For a unit with a fencing token, `root` is derived from that token, and replaces
 * the supervisor's numbers. Otherwise `root` is 0. */
void info_put_epoch(struct build *b, const struct supervisor *s, uint64_t root, uint64_t last);
/* Writes the field `path`: the supervisor's path, followed by `child_id` unless that is NULL. */
void info_put_path(struct build *b, const struct buf *path, const char *child_id);
/* Returns the id of a node, or NULL for SUP_NO_NODE. */
const char *info_node_id(const struct supervisor *s, uint32_t node);

#endif
