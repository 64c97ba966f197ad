/* events.h - the event hub: receives events, numbers them and delivers them to subscribers.
 * Owns:    the recent events (history.h), the exited root supervisors (ended_roots.h), the subscribers, and
 *          the subscriptions to other nodes' hubs. Those subscriptions last as long as a local subscriber
 *          needs remote events.
 * Threads: a hidden system process (rt->events), registered as "$events" so that other nodes' hubs can find
 *          it.
 * Fails:   an event is lost if memory runs out, and a subscriber whose mailbox is full misses the event. A
 *          subscribe request replies with out_of_memory if memory runs out.
 *
 * The hub accepts these messages (proc/request.h): NOTICE EVENT (a map with `type`); REQUEST SUBSCRIBE {
 * types =, cluster = }, UNSUBSCRIBE, HISTORY and ENDED_ROOTS; NOTICE ROOT_ENDED, NODE_UP (data: the node id)
 * and NODE_LOST; and from another node's hub, a SEND with a complete event or a REQUEST ROOT_ENDED.
 * Subscribers receive events as SEND messages. */
#ifndef HOST_EVENTS_H
#define HOST_EVENTS_H

#include <stdint.h>
#include "proc/rt.h"

#define EVENTS_NAME      "$events"
#define EVENTS_MAX_TYPES 64u

/* Creates the hub and sets rt->events. Must be called on the system thread. */
int events_start(struct thread *t);
/* Stops the hub after all earlier events have been delivered. May be called from any thread. */
void events_stop(struct thread *t);

#endif
