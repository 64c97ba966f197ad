/* events.h - the event subscriptions of an embedding program. */
#ifndef API_EVENTS_H
#define API_EVENTS_H

#include "api/api.h"

/* Delivers the queued events of the subscriptions that the program has not cancelled, and joins their
 * threads. Call this function after the host's other threads have exited. The subscriptions may still be
 * passed to dz_host_unsubscribe, until events_free_subscriptions frees them. */
void events_end_subscriptions(struct dz_host *host);
void events_free_subscriptions(struct dz_host *host);

#endif
