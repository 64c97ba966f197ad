/* config_up.c - reads and validates the cluster config of `dozor up`.
 * Threads: any; pure.
 * Fails:   with an error that names the field. */
#include <string.h>

#include "base/alloc.h"
#include "base/err.h"
#include "base/near.h"
#include "host/config.h"
#include "proc/pid.h"
#include "proc/spawn.h"

#define MAX_NODES 64u

static int check_id(struct fields *x, const struct read *r, void *target)
{
    uint16_t port;
    const char *why = "";
    (void)r;
    const char *id = ((const struct up_node *)target)->id;
    if (node_id_parse(id, strlen(id), NULL, NULL, &port, &why))
        return fields_fail(x, ERR_NODEID, "'%.200s' is not a valid node id (name@host:port): %s", id, why);
    return port ? OK : fields_fail(x, ERR_NODEID, "'%.200s': the port must be from 1 to 65535", id);
}

/* True for a spec, a name, or a list that begins with a name. A list with a nil in it arrives as a map. */
static bool is_supervisor_entry(struct read r)
{
    struct value entry;
    uint32_t count;
    if (read_peek(&r, &entry))
        return false;
    if (entry.type != TERM_ARRAY)
        return entry.type == TERM_STRING || entry.type == TERM_MAP;
    return read_array(&r, &count) == OK && count > 0 && read_peek(&r, &entry) == OK &&
           entry.type == TERM_STRING;
}

static int check_supervisors(struct fields *x, const struct read *r, void *target)
{
    uint32_t count;
    struct read list = *r;
    (void)target;
    if (read_array(&list, &count))
        return fields_wrong(x, r, "a list of supervisor specs or spec names");

    for (uint32_t i = 0; i < count; i++) {
        if (!is_supervisor_entry(list)) {
            size_t mark = fields_enter_index(x, i + 1);
            int err = fields_wrong(x, &list, "a supervisor spec or a spec name, or { name, arguments... }");
            fields_leave(x, mark);
            return err;
        }
        read_skip(&list, NULL, NULL);
    }
    return OK;
}

static int check_host(struct fields *x, const struct read *r, void *target)
{
    struct host_settings unused;
    struct read copy = *r;
    (void)target;
    return host_settings_read(&unused, x, &copy);
}

#define NODE(member) offsetof(struct up_node, member)
static const struct field node_fields[] = {
    {"id", FIELD_STRING, .at = NODE(id), .check = check_id},
    {"script", FIELD_STRING, .at = NODE(script)},
    {"args", FIELD_STRINGS, .at = NODE(args)},
    {"attributes", FIELD_TERM, .at = NODE(attributes), .check = config_check_attributes},
    {"behaviors", FIELD_STRINGS, .at = NODE(behaviors)},
    {"restart", FIELD_BOOL, .at = NODE(restart)},
    {"supervisors", FIELD_TERM, .at = NODE(supervisors), .check = check_supervisors},
    {"host", FIELD_TERM, .at = NODE(host), .check = check_host},
};
#define NODE_FIELDS (sizeof node_fields / sizeof node_fields[0])

/* Returns the host:port of a node id, or the whole string if it has no '@'. */
static const char *address_of(const char *id)
{
    const char *at = strchr(id, '@');
    return at ? at + 1 : id;
}

static int check_node(struct fields *x, const struct up_settings *s, size_t index)
{
    const struct up_node *node = &s->nodes[index];
    if (!node->id)
        return fields_fail(x, ERR_CONFIG, "id is missing");

    for (size_t i = 0; i < index; i++) {
        const char *other = s->nodes[i].id;
        if (other && strcmp(other, node->id) == 0)
            return fields_fail(x, ERR_CONFIG, "the id '%.200s' is already used by nodes[%zu]", node->id,
                               i + 1);
        if (other && strcmp(address_of(other), address_of(node->id)) == 0)
            return fields_fail(
                x, ERR_CONFIG,
                "the address of '%.200s' is already used by nodes[%zu]; each node needs its own port",
                node->id, i + 1);
    }
    return OK;
}

/* Refuses a key that resembles no field of a node, because it is probably meant as an attribute. */
static int check_node_keys(struct fields *x, struct read r)
{
    const char *names[NODE_FIELDS], *key;
    size_t len;
    uint32_t count;
    if (read_map(&r, &count))
        return OK;

    for (size_t i = 0; i < NODE_FIELDS; i++)
        names[i] = node_fields[i].name;

    while (count-- > 0 && read_string(&r, &key, &len) == OK && read_skip(&r, NULL, NULL) == OK) {
        int shown = len < 40 ? (int)len : 40;
        if (!near_name(key, len, names, NODE_FIELDS, 0) && !near_misspelt(key, len, names, NODE_FIELDS))
            return fields_fail(
                x, ERR_CONFIG,
                "unknown key '%.*s'; the valid keys are id, script, args, attributes, behaviors, "
                "restart, supervisors, host; for an attribute, write attributes = { %.*s = ... }",
                shown, key, shown, key);
    }
    return OK;
}

static int read_nodes(struct fields *x, struct read *r, void *target)
{
    struct up_settings *s = target;
    uint32_t count;
    struct read list = *r;
    if (read_array(&list, &count) || count == 0 || count > MAX_NODES)
        return fields_wrong(x, r, "a list of 1 to 64 nodes");
    *r = list;

    s->nodes = mem_zalloc(count, sizeof *s->nodes);
    if (!s->nodes)
        return fields_no_memory(x);

    int err = OK;
    bool goes_on = true;
    for (uint32_t i = 0; i < count && goes_on; i++) {
        struct read node = *r;
        size_t mark = fields_enter_index(x, i + 1);
        s->node_count++;

        int one = check_node_keys(x, node);
        if (!one)
            one = fields_read(x, r, node_fields, NODE_FIELDS, &s->nodes[i], NULL);
        if (!one)
            one = check_node(x, s, i);

        goes_on = !one || fields_recover(x, r, &node);
        err = err ? err : one;
        fields_leave(x, mark);
    }
    return err;
}

static int read_host(struct fields *x, struct read *r, void *target)
{
    return host_settings_read(&((struct up_settings *)target)->host, x, r);
}

/* The common settings are incomplete without a node id, so they are validated later (node_config.h). */
static int read_cluster_part(struct fields *x, struct read *r, void *target)
{
    struct cluster_settings *s = &((struct up_settings *)target)->cluster;
    int err = cluster_settings_read_part(s, x, r);
    if (!err && s->secret && s->secret_file)
        return fields_fail(x, ERR_CONFIG, "secret and secret_file are mutually exclusive; set only one");
    return err;
}

#define UP(member) offsetof(struct up_settings, member)
static const struct field up_fields[] = {
    {"cluster", FIELD_OWN, .read = read_cluster_part},
    {"behaviors", FIELD_STRINGS, .at = UP(behaviors)},
    {"plugins", FIELD_STRINGS, .at = UP(plugins)},
    {"nodes", FIELD_OWN, .read = read_nodes},
    {"supervisors", FIELD_TERM, .at = UP(supervisors), .check = check_supervisors},
    {"shared_supervisors", FIELD_TERM, .at = UP(shared_supervisors), .check = check_supervisors},
    {"host", FIELD_OWN, .read = read_host},
};
#define UP_FIELDS (sizeof up_fields / sizeof up_fields[0])

static int read_up(struct fields *x, struct read *r, struct up_settings *s)
{
    memset(s, 0, sizeof *s);
    host_settings_init(&s->host);
    cluster_settings_init(&s->cluster);

    struct value whole;
    if (read_peek(r, &whole) == OK && whole.type == TERM_NIL)
        return fields_fail(x, ERR_CONFIG,
                           "the file returns nothing; it must end with `return { nodes = { ... } }`");

    int err = fields_read(x, r, up_fields, UP_FIELDS, s, NULL);
    if (err)
        return err;
    if (!s->nodes)
        return fields_fail(
            x, ERR_CONFIG,
            "nodes is missing: a cluster config is a table like "
            "{ cluster = {...}, nodes = { { id = \"a@127.0.0.1:4369\", script = \"main.lua\" } } }");
    return OK;
}

int up_settings_read(struct up_settings *s, const uint8_t *data, size_t len, struct field_error *error)
{
    struct fields x;
    struct read r;
    fields_init(&x, error, ERR_CONFIG, "");
    read_init(&r, data, len);
    return read_up(&x, &r, s);
}

int up_settings_check(struct up_settings *s, const uint8_t *data, size_t len, field_report on_error,
                      void *ctx)
{
    struct field_error error;
    struct fields x;
    struct read r, whole;
    fields_init(&x, &error, ERR_CONFIG, "");
    x.on_error = on_error;
    x.ctx = ctx;

    read_init(&r, data, len);
    whole = r;
    int err = read_up(&x, &r, s);
    if (err)
        fields_recover(&x, &r, &whole);
    return err;
}

static int resolve(const char *config_path, char **path)
{
    const char *slash = strrchr(config_path, '/');
    if (!slash || !*path || **path == '/')
        return OK;

    size_t dir_len = (size_t)(slash - config_path) + 1, size = strlen(*path) + 1;
    char *whole = mem_alloc(dir_len + size);
    if (!whole)
        return ERR_NOMEM;
    memcpy(whole, config_path, dir_len);
    memcpy(whole + dir_len, *path, size);

    mem_free(*path);
    *path = whole;
    return OK;
}

static int resolve_list(const char *config_path, struct string_list *paths)
{
    int err = OK;
    for (size_t i = 0; i < paths->count && !err; i++)
        err = resolve(config_path, &paths->items[i]);
    return err;
}

int up_settings_resolve(struct up_settings *s, const char *config_path)
{
    s->path = config_path;
    int err = resolve_list(config_path, &s->behaviors);
    err = err ? err : resolve_list(config_path, &s->plugins);
    err = err ? err : resolve(config_path, &s->cluster.tls_cert);
    err = err ? err : resolve(config_path, &s->cluster.tls_key);
    err = err ? err : resolve(config_path, &s->cluster.tls_ca);
    err = err ? err : resolve(config_path, &s->cluster.secret_file);

    for (size_t i = 0; i < s->node_count && !err; i++) {
        err = resolve(config_path, &s->nodes[i].script);
        err = err ? err : resolve_list(config_path, &s->nodes[i].behaviors);
    }
    return err;
}

void up_settings_fini(struct up_settings *s)
{
    for (size_t i = 0; i < s->node_count; i++)
        fields_free(node_fields, NODE_FIELDS, &s->nodes[i]);
    mem_free(s->nodes);
    fields_free(up_fields, UP_FIELDS, s);
    cluster_settings_fini(&s->cluster);
    memset(s, 0, sizeof *s);
}
