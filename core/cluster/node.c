#include "cluster/node.h"

#include <string.h>
#include "base/alloc.h"
#include "base/err.h"
#include "proc/pid.h"
#include "term/read.h"

int node_new(struct node **out, const char *id, size_t len)
{
    int err = len < NODE_ID_MAX ? node_id_parse(id, len, NULL, NULL, NULL, NULL) : ERR_NODEID;
    if (err)
        return err;

    struct node *n = mem_zalloc(1, sizeof *n);
    if (!n)
        return ERR_NOMEM;
    buf_init(&n->held);
    n->id = mem_strndup(id, len);
    if (!n->id) {
        mem_free(n);
        return ERR_NOMEM;
    }

    *out = n;
    return 0;
}

void node_delete(struct node *n)
{
    if (!n)
        return;

    buf_fini(&n->held);
    mem_free(n->attributes);
    mem_free(n->id);
    mem_free(n);
}

int node_set_attributes(struct node *n, const uint8_t *data, size_t len)
{
    struct read r;
    uint32_t count;
    mem_free(n->attributes);
    n->attributes = NULL;
    n->attributes_len = 0;

    /* Attributes that are not a valid map are ignored. */
    if (len == 0 || term_check(data, len, 0))
        return 0;
    read_init(&r, data, len);
    if (read_map(&r, &count))
        return 0;

    n->attributes = mem_alloc(len);
    if (!n->attributes)
        return ERR_NOMEM;
    memcpy(n->attributes, data, len);
    n->attributes_len = len;
    return 0;
}

const char *node_status_text(const struct node *n)
{
    switch ((enum node_status)n->status) {
    case NODE_UP:
        return n->stats.draining ? "draining" : "up";
    case NODE_SUSPECT:
        return "suspect";
    case NODE_REFUSED:
        return "refused";
    default:
        return "down";
    }
}

void node_record_build(const struct node_record *r, struct build *b)
{
    size_t name_len = 0, host_len = 0;
    uint16_t port = 0;
    (void)node_id_parse(r->id, strlen(r->id), &name_len, &host_len, &port, NULL); /* already validated */

    size_t map = build_open_map(b);
    build_kstring(b, "id", r->id);
    build_key(b, "name");
    build_string(b, r->id, name_len);
    build_key(b, "host");
    build_string(b, r->id + name_len + 1, host_len);
    build_kint(b, "port", port);

    build_kstring(b, "status", r->status);
    build_kint(b, "process_count", r->processes);
    build_kint(b, "load", r->load);
    build_kint(b, "uptime_ms", (int64_t)r->uptime_ms);
    build_kint(b, "last_heartbeat_at", (int64_t)r->last_heartbeat_at);
    build_kint(b, "incarnation", (int64_t)r->incarnation);

    build_key(b, "attributes");
    if (r->attributes)
        build_raw(b, r->attributes, r->attributes_len);
    else
        build_map(b, 0);

    if (r->is_self)
        build_kint(b, "refused", (int64_t)r->refused);
    build_close_map(b, map);
}

void node_build(const struct node *n, struct build *b, uint64_t now_ms, uint64_t wall_ms)
{
    bool met = node_is_met(n);
    uint64_t silence = now_ms > n->detector.received_ms ? now_ms - n->detector.received_ms : 0;
    struct node_record r = {
        .id = n->id,
        .status = node_status_text(n),
        .processes = met ? (uint32_t)n->stats.processes : 0,
        .load = met ? n->stats.load : 0,
        .uptime_ms = met ? n->stats.uptime_ms + (now_ms - n->stats_ms) : 0,
        .last_heartbeat_at = n->incarnation && wall_ms > silence ? wall_ms - silence : 0,
        .incarnation = n->incarnation,
        .attributes = n->attributes,
        .attributes_len = n->attributes_len,
    };
    node_record_build(&r, b);
}
