#include "cli/boot.h"

#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/alloc.h"
#include "base/err.h"
#include "api/request.h"
#include "term/build.h"
#include "term/read.h"
#include "vm/state/shared.h"

/* --- writing --- */

static void write_nodes(struct build *b, const struct up_settings *up)
{
    build_key(b, "nodes");
    build_array(b, (uint32_t)up->node_count);
    for (size_t i = 0; i < up->node_count; i++)
        build_cstring(b, up->nodes[i].id);
}

/* Writes one node's cluster settings: the common settings plus the node's id and attributes. Unless the
 * config lists seeds, all nodes are seeds. */
static int write_cluster(struct buf *out, const struct up_settings *up, size_t node)
{
    struct field_error error;
    struct cluster_settings s = up->cluster;
    struct string_list all = {NULL, 0};
    const struct up_node *n = &up->nodes[node];

    /* The copy is shallow, and cluster_settings_set_id would free the original's strings. */
    s.node_name = s.host = NULL;
    if (n->attributes.data)
        s.attributes = n->attributes;
    int err = cluster_settings_set_id(&s, n->id, &error);

    for (size_t i = 0; i < up->node_count && !err; i++)
        err = string_list_push(&all, up->nodes[i].id, strlen(up->nodes[i].id));
    if (!s.seeds.count)
        s.seeds = all;

    if (!err)
        err = cluster_settings_write(&s, out);

    string_list_fini(&all);
    mem_free(s.node_name);
    mem_free(s.host);
    return err;
}

static void write_list(struct build *b, const char *key, const struct term_copy *list)
{
    build_key(b, key);
    if (list && list->data)
        build_raw(b, list->data, list->len);
    else
        build_array(b, 0);
}

/* Symbolic links are not resolved, because a deployment may point one at a new release. */
static void write_paths(struct build *b, const char *path)
{
    char dir[PATH_MAX], absolute[2 * PATH_MAX];
    bool is_relative = *path != '/' && getcwd(dir, sizeof dir);
    snprintf(absolute, sizeof absolute, "%s/%s", is_relative ? dir : "", path);

    build_kstring(b, "path", path);
    build_kstring(b, "absolute_path", is_relative ? absolute : path);
}

static void write_outsider(struct build *b, const struct boot_outsider *outsider)
{
    build_key(b, "outsider");
    build_map(b, 2);
    build_kstring(b, "cause", outsider->cause);
    build_kbool(b, "is_listed", outsider->is_listed);
}

static void write_start(struct build *b, const struct up_settings *up, size_t node, const struct buf *origin,
                        const struct boot_outsider *outsider)
{
    build_key(b, "start");
    size_t map = build_open_map(b);
    if (up->path)
        write_paths(b, up->path);
    build_kint(b, "index", (int64_t)node + 1);

    write_list(b, "shared_supervisors", &up->shared_supervisors);
    write_list(b, "supervisors", node == 0 ? &up->supervisors : NULL);
    write_list(b, "own_supervisors", &up->nodes[node].supervisors);

    if (origin) {
        build_key(b, "origin");
        build_string(b, (const char *)origin->data, origin->len);
    }
    build_key(b, "seeds");
    string_list_write(b, &up->cluster.seeds);
    if (outsider && *outsider->cause)
        write_outsider(b, outsider);
    build_close_map(b, map);
}

int boot_write(struct buf *out, const struct up_settings *up, size_t node, const struct buf *origin,
               const struct boot_outsider *outsider)
{
    struct build b;
    struct buf cluster;
    buf_init(&cluster);
    int err = write_cluster(&cluster, up, node);
    if (!err) {
        build_init(&b, out);
        build_map(&b, 3);
        build_kraw(&b, "cluster", cluster.data, cluster.len);
        write_nodes(&b, up);
        write_start(&b, up, node, origin, outsider);
        err = build_done(&b);
    }
    buf_fini(&cluster);
    return err;
}

/* --- reading --- */

static bool find_field(const struct boot *boot, const char *key, const uint8_t **data, size_t *len)
{
    struct read r;
    return read_find(boot->bytes.data, boot->bytes.len, key, &r) && read_skip(&r, data, len) == OK;
}

static int check(struct boot *boot)
{
    int err = term_check(boot->bytes.data, boot->bytes.len, 0);
    if (err)
        return err;

    bool whole = find_field(boot, "cluster", &boot->cluster, &boot->cluster_len) &&
                 find_field(boot, "nodes", &boot->nodes, &boot->nodes_len);
    find_field(boot, "start", &boot->start, &boot->start_len);
    return whole ? OK : ERR_FORMAT;
}

int boot_take(struct boot *boot, struct buf *bytes)
{
    memset(boot, 0, sizeof *boot);
    boot->bytes = *bytes;
    buf_init(bytes);
    return check(boot);
}

void boot_fini(struct boot *boot)
{
    buf_fini(&boot->bytes);
}

/* --- starting --- */

/* The behaviour "@boot" is defined in lua/dozor/boot/entry_points.lua. */
int boot_without_script(struct dz_host *host)
{
    struct spawn s = {
        .what = SPAWN_BEHAVIOR, .flags = SPAWN_HIDDEN, .name = {"@boot", 5}, .timeout_ms = TIME_FOREVER};
    return api_request_spawn(host, &s, NULL, NULL, NULL);
}

void boot_share(const struct boot *boot, struct vm_shared *shared)
{
    shared->configured_nodes = (struct str){(const char *)boot->nodes, boot->nodes_len};
    shared->configured_start = (struct str){(const char *)boot->start, boot->start_len};
}
