/* supervisor.c - the section "supervisors" of dozor.h. These requests have no timeout, because a supervisor
 * handles them one at a time and always completes each one. */
#include "api/request.h"
#include "api/values.h"
#include "base/assert.h"
#include "base/err.h"
#include "proc/request.h"

int dz_host_start_supervisor(dz_host *host, const dz_builder *spec, dz_done done, void *ctx)
{
    int err = api_request_check(host, spec, done, ctx);
    err = err || spec ? err : ERR_NOMEM;
    if (err)
        return api_request_refuse(done, ctx, err);

    struct spawn s = {
        .what = SPAWN_SUPERVISOR,
        .spec = spec->buf.data,
        .spec_len = spec->buf.len,
        .timeout_ms = TIME_FOREVER,
    };
    return api_request_spawn(host, &s, NULL, done, ctx);
}

int dz_host_start_shared_supervisor(dz_host *host, const dz_builder *spec, dz_done done, void *ctx)
{
    struct gateway_request request = {
        .operation = GATEWAY_START_SHARED, .value = spec, .timeout_ms = TIME_FOREVER};
    return spec ? api_request_gateway(host, &request, API_REPLY_PLAIN, done, ctx)
                : api_request_refuse(done, ctx, ERR_NOMEM);
}

static enum gateway_operation operation_of(uint16_t code)
{
    switch (code) {
    case REQ_START_CHILD:
        return GATEWAY_START_CHILD;
    case REQ_TERMINATE_CHILD:
        return GATEWAY_TERMINATE_CHILD;
    case REQ_STOP_CHILD:
        return GATEWAY_STOP_CHILD;
    case REQ_RESTART_CHILD:
        return GATEWAY_RESTART_CHILD;
    case REQ_UPDATE:
        return GATEWAY_UPDATE;
    case REQ_CHILDREN:
        return GATEWAY_CHILDREN;
    case REQ_CHILD:
        return GATEWAY_CHILD;
    default:
        ASSERT(code == REQ_STATS);
        return GATEWAY_STATS;
    }
}

static int request_supervisor(struct dz_host *host, dz_process supervisor, uint16_t code,
                              const dz_builder *value, dz_done done, void *ctx)
{
    struct pid pid;
    enum api_reply_kind kind = code == REQ_START_CHILD ? API_REPLY_NEW_CHILD : API_REPLY_SUPERVISOR;
    const char *name = gateway_supervisor_name(host, supervisor);
    if (name) {
        struct gateway_request request = {operation_of(code), name, value, TIME_FOREVER, NULL, 0};
        return api_request_gateway(host, &request, kind, done, ctx);
    }

    int err = api_request_check(host, value, done, ctx);
    err = err ? err : process_resolve(host, supervisor, &pid);
    if (err)
        return api_request_refuse(done, ctx, err == ERR_NOPROC ? ERR_NOSUPERVISOR : err);

    /* Only a direct reply needs converting, because the gateway returns the result of the Lua API. */
    if (code == REQ_STATS)
        kind = API_REPLY_STATS;
    return api_request_send(host, pid, code, value, kind, done, ctx);
}

static int request_for_child(struct dz_host *host, dz_process supervisor, uint16_t code, const char *id,
                             dz_done done, void *ctx)
{
    struct dz_builder b;
    if (!api_is_name(id))
        return api_request_refuse(done, ctx, ERR_ARGUMENT);

    builder_init(&b);
    dz_builder_string(&b, id);
    int err = request_supervisor(host, supervisor, code, &b, done, ctx);
    builder_fini(&b);
    return err;
}

int dz_host_start_child(dz_host *host, dz_process supervisor, const dz_builder *child, dz_done done,
                        void *ctx)
{
    if (!child)
        return api_request_refuse(done, ctx, ERR_NOMEM);
    return request_supervisor(host, supervisor, REQ_START_CHILD, child, done, ctx);
}

int dz_host_update_supervisor(dz_host *host, dz_process root, const dz_builder *spec, dz_done done, void *ctx)
{
    int err = spec ? api_request_check(host, spec, done, ctx) : ERR_NOMEM;
    if (err)
        return api_request_refuse(done, ctx, err);
    if (gateway_supervisor_name(host, root))
        return request_supervisor(host, root, REQ_UPDATE, spec, done, ctx);

    struct pid pid;
    err = process_resolve(host, root, &pid);
    if (err)
        return api_request_refuse(done, ctx, err == ERR_NOPROC ? ERR_NOSUPERVISOR : err);

    char text[PID_TEXT_MAX];
    pid_format(&host->core.rt.nodes, pid, text);
    struct gateway_request request = {GATEWAY_UPDATE, text, spec, TIME_FOREVER, NULL, 0};
    return api_request_gateway(host, &request, API_REPLY_SUPERVISOR, done, ctx);
}

int dz_host_terminate_child(dz_host *host, dz_process supervisor, const char *id, dz_done done, void *ctx)
{
    return request_for_child(host, supervisor, REQ_TERMINATE_CHILD, id, done, ctx);
}

int dz_host_stop_child(dz_host *host, dz_process supervisor, const char *id, dz_done done, void *ctx)
{
    return request_for_child(host, supervisor, REQ_STOP_CHILD, id, done, ctx);
}

int dz_host_restart_child(dz_host *host, dz_process supervisor, const char *id, dz_done done, void *ctx)
{
    return request_for_child(host, supervisor, REQ_RESTART_CHILD, id, done, ctx);
}

int dz_host_children(dz_host *host, dz_process supervisor, dz_done done, void *ctx)
{
    return request_supervisor(host, supervisor, REQ_CHILDREN, NULL, done, ctx);
}

int dz_host_child(dz_host *host, dz_process supervisor, const char *id, dz_done done, void *ctx)
{
    return request_for_child(host, supervisor, REQ_CHILD, id, done, ctx);
}

int dz_host_supervisor_stats(dz_host *host, dz_process supervisor, dz_done done, void *ctx)
{
    return request_supervisor(host, supervisor, REQ_STATS, NULL, done, ctx);
}
