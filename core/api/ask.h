/* ask.h - requests of dozor.h: the answer comes to a callback once, unless the function returns an error.
 * Threads: any. */
#ifndef API_ASK_H
#define API_ASK_H

#include "api/api.h"
#include "api/gateway.h"
#include "proc/spawn.h"

/* How an answer is read. */
enum ask_kind {
    ASK_PLAIN,
    ASK_SUPERVISOR, /* a process that does not know the request is no supervisor */
    ASK_NEW_CHILD,  /* of a supervisor: { pid, id } is read as the two */
};

/* Checks the arguments of a request: a host, a place for the answer, a value that was built (NULL: there is none). */
int ask_check(const dz_host *host, const dz_builder *value, dz_done done, const void *ctx);
/* The request is not made. A dz_answer keeps the error, so that waiting for it ends. Returns err. */
int ask_refuse(dz_done done, void *ctx, int err);
/* Sends a REQUEST without a deadline. `value` NULL: nil. */
int ask_request(dz_host *host, struct pid to, uint16_t code, const dz_builder *value, enum ask_kind kind,
                dz_done done, void *ctx);
/* Sends a request that has a reply to the gateway. */
int ask_gateway(dz_host *host, const struct gateway_request *request, enum ask_kind kind, dz_done done,
                void *ctx);
/* Starts a process on `node` (NULL: this one). */
int ask_spawn(dz_host *host, const struct spawn *s, const char *node, dz_done done, void *ctx);

#endif
