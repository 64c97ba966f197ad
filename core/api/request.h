/* request.h - sends the requests made through the C API (dozor.h). The callback receives the reply exactly
 * once, unless the function returns an error.
 * Threads: any. */
#ifndef API_REQUEST_H
#define API_REQUEST_H

#include "api/api.h"
#include "api/gateway.h"
#include "proc/spawn.h"

/* How a reply is interpreted. */
enum api_reply_kind {
    API_REPLY_PLAIN,
    API_REPLY_SUPERVISOR, /* a process that does not handle the request is not a supervisor */
    API_REPLY_NEW_CHILD, /* as API_REPLY_SUPERVISOR, and the reply { pid, id } is split into its two values */
    API_REPLY_STATS,     /* as API_REPLY_SUPERVISOR, and the reply is converted to its public form */
};

/* Validates the arguments of a request: checks the host and the reply callback, and checks that `value` was
 * built without error. `value` is NULL if the request has no value. */
int api_request_check(const dz_host *host, const dz_builder *value, dz_done done, const void *ctx);
/* Rejects a request without sending it, and returns `err`. If the reply was to go to a dz_future, the error
 * is stored in the dz_future, so that dz_future_wait returns the error. */
int api_request_refuse(dz_done done, void *ctx, int err);
/* Sends a REQUEST without a deadline. A NULL `value` is sent as nil. */
int api_request_send(dz_host *host, struct pid to, uint16_t code, const dz_builder *value,
                     enum api_reply_kind kind, dz_done done, void *ctx);
/* Sends a request to the gateway process (see gateway.h), and passes the reply to `done`. */
int api_request_gateway(dz_host *host, const struct gateway_request *request, enum api_reply_kind kind,
                        dz_done done, void *ctx);
/* Starts a process on `node`, or on the local node if `node` is NULL. */
int api_request_spawn(dz_host *host, const struct spawn *s, const char *node, dz_done done, void *ctx);

#endif
