/* events.h - the event subscriptions of an embedding program. */
#ifndef API_EVENTS_H
#define API_EVENTS_H

#include "api/api.h"

/* Frees the subscriptions that the program has not cancelled. Call this function after the host's threads
 * have exited. */
void events_drop_subscriptions(struct dz_host *host);

#endif
