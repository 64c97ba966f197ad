/* events.h - the event hub: takes what happened, numbers it, hands it to those who want to know.
 * Owns:    the last events (history.h), the ended roots (ended_roots.h),
 *          the subscribers, and the subscriptions to other nodes' hubs while somebody here wants their
 *          events.
 * Threads: a hidden system process (rt->events), registered as "$events" so that hubs of other nodes find it.
 * Fails:   an event that finds no memory, or a subscriber whose mailbox is full, is lost; subscribing answers
 *          out_of_memory.
 *
 * It takes (proc/request.h): NOTICE EVENT (a map with `type`), REQUEST SUBSCRIBE { types =, cluster = },
 * UNSUBSCRIBE, HISTORY and ENDED_ROOTS, NOTICE ROOT_ENDED,
 * NOTICE NODE_UP (data: the node id), NODE_LOST; and SEND of a ready event from another node's
 * hub. Subscribers get events as SEND. */
#ifndef HOST_EVENTS_H
#define HOST_EVENTS_H

#include <stdint.h>
#include "proc/rt.h"

#define EVENTS_NAME      "$events"
#define EVENTS_MAX_TYPES 64u

/* Makes the hub and fills rt->events. On the system thread. */
int events_start(struct thread *t);
/* Ends the hub after all earlier events have been passed on. Any thread. */
void events_stop(struct thread *t);
/* Tells the hub: a map with `type` and fields. Loses the event when out of memory. Any thread. */
void events_emit(struct thread *t, const uint8_t *data, size_t len);

#endif
