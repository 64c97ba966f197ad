#include "api/gateway.h"

#include <string.h>

#include "api/values.h"
#include "base/alloc.h"
#include "base/err.h"

#define LONGEST_TIMEOUT_MS (UINT64_C(1) << 50)
#define SEGMENT_MAX_BYTES  255u
#define ENQUEUE_MAX_BYTES  (1u << 20) /* as in lua/dozor/durable/outbox.lua */

/* --- addresses --- */

/* Appends a path segment, escaped as lua/dozor/runtime/path.lua describes. */
static char *append_segment(char *out, const char *segment)
{
    for (; *segment; segment++) {
        if (*segment == '/' || *segment == '%')
            out = stpcpy(out, *segment == '/' ? "%2F" : "%25");
        else
            *out++ = *segment;
    }
    return out;
}

int dz_address(char *out, size_t size, const char *supervisor, const char *id)
{
    char text[DZ_ADDRESS_MAX];
    if (out && size)
        *out = 0;
    if (!out || !api_is_name(supervisor) || *supervisor == '<' || !api_is_name(id))
        return ERR_ARGUMENT;

    char *end = append_segment(stpcpy(text, "<@"), supervisor);
    end = stpcpy(append_segment(stpcpy(end, "/"), id), ">");
    if ((size_t)(end - text) >= size)
        return ERR_TOOLARGE;

    strcpy(out, text);
    return OK;
}

/* True if append_segment could have written these bytes. */
static bool is_segment(const char *at, const char *end)
{
    size_t count = 0;
    for (; at < end; at++, count++) {
        if (strncmp(at, "%2F", 3) == 0 || strncmp(at, "%25", 3) == 0)
            at += 2;
        else if (*at == '/' || *at == '%')
            return false;
    }
    return count >= 1 && count <= SEGMENT_MAX_BYTES;
}

/* Returns the number of child ids in an address, or 0 if the text is not a valid address. */
static size_t address_depth(const char *text)
{
    if (!text || strncmp(text, "<@", 2) != 0)
        return 0;
    size_t len = strlen(text), depth = 0;
    if (len >= DZ_ADDRESS_MAX || text[len - 1] != '>')
        return 0;

    const char *at = text + 2;
    for (const char *slash; (slash = strchr(at, '/')) != NULL; at = slash + 1, depth++)
        if (!is_segment(at, slash))
            return 0;
    return is_segment(at, text + len - 1) ? depth : 0;
}

bool gateway_is_address(const char *text)
{
    return address_depth(text) > 0;
}

int gateway_check_enqueue(const char *address, const dz_builder *message)
{
    int err = address_depth(address) == 1 ? dz_builder_error(message) : ERR_ARGUMENT;
    return !err && message->buf.len > ENQUEUE_MAX_BYTES ? ERR_TOOLARGE : err;
}

/* --- supervisors by name --- */

struct supervisor_name {
    uint32_t number;
    char name[];
};

/* Returns the mark for supervisor handles. It is even and host marks are odd, so no host can mistake a
 * supervisor handle for a process. */
static uint32_t handle_mark(const struct dz_host *host)
{
    return host->mark ^ 1u;
}

/* Finds or adds the entry for a name. Returns NULL when out of memory. The host's lock must be held. */
static struct supervisor_name *intern(struct dz_host *host, const char *name)
{
    size_t len = strlen(name);
    struct supervisor_name *entry = smap_get(&host->supervisors, name, len);
    if (entry || !(entry = mem_zalloc(1, sizeof *entry + len + 1)))
        return entry;

    entry->number = host->supervisor_numbers.count + 1;
    memcpy(entry->name, name, len);
    if (map_put(&host->supervisor_numbers, entry->number, entry) ||
        smap_put(&host->supervisors, name, len, entry)) {
        map_remove(&host->supervisor_numbers, entry->number);
        mem_free(entry);
        return NULL;
    }
    return entry;
}

dz_process dz_host_supervisor(dz_host *host, const char *name)
{
    if (!host || !api_is_name(name))
        return (dz_process)DZ_NO_PROCESS_INIT;

    pthread_mutex_lock(&host->lock);
    const struct supervisor_name *entry = intern(host, name);
    pthread_mutex_unlock(&host->lock);
    return entry ? (dz_process){{0, entry->number, 0, handle_mark(host)}} : (dz_process)DZ_NO_PROCESS_INIT;
}

const char *gateway_supervisor_name(struct dz_host *host, dz_process supervisor)
{
    if (!host || supervisor.opaque[3] != handle_mark(host))
        return NULL;

    pthread_mutex_lock(&host->lock);
    const struct supervisor_name *entry = map_get(&host->supervisor_numbers, supervisor.opaque[1]);
    pthread_mutex_unlock(&host->lock);
    return entry ? entry->name : NULL;
}

/* --- the gateway process --- */

struct pid gateway_pid(void *core)
{
    struct dz_host *host = api_host(core);
    pthread_mutex_lock(&host->gateway_lock);
    struct pid pid = host->gateway;
    pthread_mutex_unlock(&host->gateway_lock);
    return pid;
}

/* The spawn is posted while the lock is held, so no message to the gateway can arrive before the spawn. */
static int find_or_start(struct dz_host *host, struct pid *pid)
{
    static const struct buf no_args = {0};
    int err = OK;

    pthread_mutex_lock(&host->gateway_lock);
    if (pid_is_none(host->gateway) || !table_find(&host->core.rt.table, host->gateway)) {
        if (host->core.vm_shared.simulation) /* the simulator cannot add workers */
            host->gateway_worker = 1;
        err = host_spawn_apart(&host->core, &host->gateway_worker, "@gateway", RANK_SERVICE, &no_args,
                               &host->gateway);
    }
    *pid = host->gateway;
    pthread_mutex_unlock(&host->gateway_lock);
    return err;
}

/* --- messages --- */

static void write_request(struct dz_host *host, dz_builder *b, const struct gateway_request *request,
                          const dz_call_options *options)
{
    static const char *const names[] = {
        [GATEWAY_SEND] = "send",
        [GATEWAY_CAST] = "cast",
        [GATEWAY_CALL] = "call",
        [GATEWAY_ENQUEUE] = "enqueue",
        [GATEWAY_START_SHARED] = "start_shared",
        [GATEWAY_STOP] = "stop",
        [GATEWAY_START_CHILD] = "start_child",
        [GATEWAY_TERMINATE_CHILD] = "terminate_child",
        [GATEWAY_STOP_CHILD] = "stop_child",
        [GATEWAY_RESTART_CHILD] = "restart_child",
        [GATEWAY_CHILDREN] = "children",
        [GATEWAY_CHILD] = "child",
        [GATEWAY_STATS] = "stats",
        [GATEWAY_UPDATE] = "update",
        [GATEWAY_QUERY] = "query",
        [GATEWAY_COUNT] = "count",
    };

    bool has_options = request->operation == GATEWAY_CALL || request->operation == GATEWAY_ENQUEUE ||
                       request->operation == GATEWAY_COUNT;
    uint32_t item_count = 3;
    if (has_options)
        item_count = 6;
    else if (request->sender_note)
        item_count = 4;

    dz_builder_array(b, item_count);
    dz_builder_string(b, names[request->operation]);
    dz_builder_string(b, request->to);
    if (request->value)
        build_raw(&b->build, request->value->buf.data, request->value->buf.len);
    else
        dz_builder_nil(b);
    if (request->sender_note)
        dz_builder_int(b, (int64_t)request->sender_note);

    if (!has_options)
        return;

    /* The timeout is sent as a deadline, so time spent in the gateway's mailbox counts towards it. */
    if (request->timeout_ms < LONGEST_TIMEOUT_MS)
        dz_builder_int(b, (int64_t)(env_now_ms(host->core.rt.env) + request->timeout_ms));
    else
        dz_builder_nil(b);
    dz_builder_string(b, options->id);
    dz_builder_bool(b, options->retry || options->id);
}

int gateway_message(struct dz_host *host, const struct gateway_request *request, struct msg **out)
{
    struct dz_builder b;
    dz_call_options options = {.size = 0};
    struct pid pid;
    *out = NULL;

    if (!api_copy_struct(&options, sizeof options, request->options)) {
        log_error(&host->core.log, "cannot call an address: " API_SIZE_RULE(dz_call_options), NULL);
        return ERR_ARGUMENT;
    }
    if ((request->operation <= GATEWAY_CALL && !gateway_is_address(request->to)) ||
        (request->operation > GATEWAY_START_SHARED && !api_is_name(request->to)))
        return ERR_ARGUMENT;

    int err = host_is_running(&host->core) ? find_or_start(host, &pid) : ERR_CLOSED;
    if (err)
        return err;

    builder_init(&b);
    write_request(host, &b, request, &options);
    err = dz_builder_error(&b);
    if (!err) {
        *out = msg_new_copy(request->operation < GATEWAY_CALL ? MSG_SEND : MSG_CALL, b.buf.data, b.buf.len);
        err = *out ? OK : ERR_NOMEM;
    }
    if (!err)
        (*out)->to = pid;

    builder_fini(&b);
    return err;
}
