/* gateway.h - gives C code access to addresses, shared supervisors and queries. Requests are sent as messages
 * to a hidden Lua process, lua/dozor/routing/gateway.lua, which calls the Lua API. The gateway
 * process has a dedicated worker and starts on first use.
 * Owns:    the gateway's pid, and the supervisor names for which dz_host_supervisor has returned handles.
 * Threads: any.
 * Fails:   ERR_ARGUMENT, ERR_NOMEM, ERR_CLOSED, ERR_TOOLARGE, ERR_TOODEEP. */
#ifndef API_GATEWAY_H
#define API_GATEWAY_H

#include "api/api.h"

/* The first four operations take an address. The operations after GATEWAY_START_SHARED take a supervisor's name. */
enum gateway_operation {
    GATEWAY_SEND,
    GATEWAY_CAST,
    GATEWAY_CALL,
    GATEWAY_ENQUEUE,
    GATEWAY_START_SHARED,
    GATEWAY_STOP,
    GATEWAY_START_CHILD,
    GATEWAY_TERMINATE_CHILD,
    GATEWAY_STOP_CHILD,
    GATEWAY_RESTART_CHILD,
    GATEWAY_CHILDREN,
    GATEWAY_CHILD,
    GATEWAY_STATS,
    GATEWAY_UPDATE,
    GATEWAY_QUERY,
    GATEWAY_COUNT,
};

struct gateway_request {
    enum gateway_operation operation;
    const char *to;
    const dz_builder *value; /* a fully built value, or NULL for nil */
    uint64_t timeout_ms;     /* ignored by GATEWAY_SEND and GATEWAY_CAST */
    const dz_call_options *options;
    uint64_t sender_note; /* of GATEWAY_SEND and GATEWAY_CAST: see links_note_sender; otherwise 0 */
};

/* Creates the message for a request, with `to` filled in. The message is a SEND for GATEWAY_SEND and
 * GATEWAY_CAST, and a CALL for all other operations. */
int gateway_message(struct dz_host *host, const struct gateway_request *request, struct msg **out);
/* True if the string has the form that dz_address gives it. It may be NULL. */
bool gateway_is_address(const char *text);
/* Checks the address and the size of a durable message. Also returns the builder's error. */
int gateway_check_enqueue(const char *address, const dz_builder *message);
/* Returns the gateway's pid, or the null pid if the gateway was never started. `host` points to a struct
 * host. */
struct pid gateway_pid(void *host);
/* Returns the supervisor name for a handle from dz_host_supervisor, or NULL for any other value. The name is
 * valid for the lifetime of the host. */
const char *gateway_supervisor_name(struct dz_host *host, dz_process supervisor);

#endif
