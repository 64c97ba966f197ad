#include "cli/node_config.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/alloc.h"
#include "base/ascii.h"
#include "base/assert.h"
#include "base/err.h"
#include "cli/attributes.h"
#include "cli/boot.h"
#include "proc/pid.h"

#define SHARED_FILE "shared:" /* see lua/dozor/store/location.lua */

/* --- machines --- */

/* Compares only what is written, so that every machine gets the same result without a DNS lookup. */
static bool is_same_machine(const char *id, const char *other_id)
{
    char a[NODE_ID_MAX], b[NODE_ID_MAX];
    return strcmp(cli_host_of(id, a), cli_host_of(other_id, b)) == 0 ||
           (node_host_is_loopback(a, strlen(a)) && node_host_is_loopback(b, strlen(b)));
}

/* --- host options --- */

void node_config_host(struct host_settings *out, const struct up_settings *up, const struct up_node *node)
{
    struct field_error error;
    struct fields x;
    struct read r;
    *out = up->host;
    fields_init(&x, &error, ERR_CONFIG, "");
    read_init(&r, node->host.data, node->host.len);
    int err = node->host.data ? host_settings_read(out, &x, &r) : OK;
    ASSERT(err == OK);
}

void node_config_override(struct host_settings *host, const struct string_list *options)
{
    struct field_error error;
    for (size_t i = 0; i + 1 < options->count; i += 2) {
        int err = host_settings_set(host, options->items[i] + strlen("--"), options->items[i + 1], &error);
        ASSERT(err == OK);
    }
}

/* Returns the last value of an option, or NULL. */
static const char *option_value(const struct string_list *options, const char *name)
{
    const char *value = NULL;
    for (size_t i = 0; i + 1 < options->count; i += 2)
        if (strcmp(options->items[i] + strlen("--"), name) == 0)
            value = options->items[i + 1];
    return value;
}

static bool has_option(const struct string_list *options, const char *name)
{
    return option_value(options, name) != NULL;
}

/* One node that is about to start. */
struct start {
    const char *path;
    const struct up_settings *up;
    const struct up_node *node;
    const struct string_list *options;
    bool is_launched; /* true if all nodes run on this machine, with the same options */
};

static size_t number_of(const struct start *s)
{
    return (size_t)(s->node - s->up->nodes) + 1;
}

static bool has_own(const struct start *s, const char *name)
{
    struct read unused;
    return s->node->host.data && read_find(s->node->host.data, s->node->host.len, name, &unused);
}

/* True if the option's value is that of its environment variable, whose name `variable` receives. */
static bool is_from_variable(const struct start *s, const char *name, char variable[static CLI_VARIABLE_MAX])
{
    char option[48];
    snprintf(option, sizeof option, "--%s", name);
    const char *value = cli_variable(option, variable), *given = option_value(s->options, name);
    return value && given && strcmp(value, given) == 0;
}

/* Returns the option, the variable or the field that has set a host option, for an error message. */
static const char *source_of(const struct start *s, const char *name, char out[static 48])
{
    char variable[CLI_VARIABLE_MAX];
    if (is_from_variable(s, name, variable))
        snprintf(out, 48, "%.47s", variable);
    else if (has_option(s->options, name))
        snprintf(out, 48, "--%s", name);
    else if (has_own(s, name))
        snprintf(out, 48, "nodes[%zu].host.%s", number_of(s), name);
    else
        snprintf(out, 48, "host.%s", name);
    return out;
}

/* If several nodes on one machine have been given the same address, each takes the port after the previous
 * node's. Port 0 stays 0, so that every node picks a free port. */
static int choose_port(const struct start *s, const char *name, char address[static ADDRESS_MAX])
{
    char source[48], *colon = strrchr(address, ':');
    bool is_common = has_option(s->options, name) ? s->is_launched : !has_own(s, name);
    long port = colon ? strtol(colon + 1, NULL, 10) : 0;
    if (!is_common || port == 0)
        return 0;

    for (const struct up_node *other = s->up->nodes; other != s->node; other++)
        port += s->is_launched || is_same_machine(s->node->id, other->id);
    if (port > UINT16_MAX)
        return cli_fail(EXIT_FAILED, "%s: %s: nodes[%zu] would get port %ld; the highest port is 65535",
                        s->path, source_of(s, name, source), number_of(s), port);

    snprintf(colon, ADDRESS_MAX - (size_t)(colon - address), ":%ld", port);
    return 0;
}

/* Replaces a directory with the file in it that the nodes share, which is named after the config. A directory
 * that the config names is relative to the config. */
static int choose_store(const struct start *s, char store[static STORE_MAX])
{
    char dir[STORE_MAX], source[48];
    if (strstr(store, "://") || strcmp(store, "memory") == 0)
        return 0;

    const char *slash = strrchr(s->path, '/'), *name = slash ? slash + 1 : s->path;
    int base_len = *store == '/' || has_option(s->options, "store") ? 0 : (int)(name - s->path);
    size_t name_len = strlen(name);
    if (name_len > 4 && strcmp(name + name_len - 4, ".lua") == 0)
        name_len -= 4;

    snprintf(dir, sizeof dir, "%s", *store ? store : "dozor-state");
    int len =
        snprintf(store, STORE_MAX, SHARED_FILE "%.*s%s/%.*s", base_len, s->path, dir, (int)name_len, name);
    if (len >= (int)STORE_MAX)
        return cli_fail(EXIT_FAILED, "%s: %s: the path of the store must be shorter than %zu bytes", s->path,
                        source_of(s, "store", source), STORE_MAX - strlen(SHARED_FILE));
    return 0;
}

static int make_host_settings(const struct start *s, struct host_settings *out)
{
    node_config_host(out, s->up, s->node);
    node_config_override(out, s->options);

    int code = choose_port(s, "metrics", out->metrics);
    code = code ? code : choose_port(s, "dashboard", out->dashboard);
    return code ? code : choose_store(s, out->store);
}

/* --- validation --- */

static int read_secret_file(const char *path, struct cluster_settings *cluster)
{
    struct buf why;
    int code = 0;
    buf_init(&why);
    if (!cluster->secret && cluster->secret_file &&
        cli_read_secret(&cluster->secret, cluster->secret_file, &why))
        code = cli_fail(EXIT_FAILED, "%s: cluster.secret_file: %.*s", path, (int)why.len,
                        (const char *)why.data);
    buf_fini(&why);
    return code;
}

static int check_cluster(struct up_settings *up, size_t index, struct field_error *error)
{
    struct fields x;
    fields_init(&x, error, ERR_CONFIG, "nodes");
    fields_enter_index(&x, (uint32_t)index + 1);
    int err = cluster_settings_set_id(&up->cluster, up->nodes[index].id, error);
    return err ? err : cluster_settings_check(&up->cluster, &x);
}

int node_config_check(const char *path, struct up_settings *up, const struct up_node *only,
                      enum secret_rule rule)
{
    struct cluster_settings *cluster = &up->cluster;
    if (read_secret_file(path, cluster))
        return EXIT_FAILED;

    for (size_t i = 0; i < up->node_count; i++) {
        struct field_error error;
        int err = only && only != &up->nodes[i] ? OK : check_cluster(up, i, &error);
        if (err && rule != SECRET_REQUIRED && !cluster->secret && !cluster->tls_cert) {
            /* Tries again with a placeholder for the secret that a deployment would give. */
            cluster->secret = strndup_must("a secret that no real node will use", SECRET_MIN);
            err = check_cluster(up, i, &error);
            if (!err && rule == SECRET_ADVISED)
                cli_fail(0,
                         "%s: warning: nodes[%zu] needs a secret; set cluster.secret_file, or start each "
                         "node with --secret-file or DOZOR_SECRET_FILE",
                         path, i + 1);
        }
        if (err)
            return cli_fail(EXIT_FAILED, "%s: %s: %s", path, err_name(err), error.message);
    }
    return 0;
}

static int check_address(const struct start *s, const char *field, const char *address)
{
    char host[NODE_ID_MAX];
    if (!*address || cli_is_on_this_machine(address))
        return 0;

    if (!s->is_launched)
        return cli_fail(EXIT_FAILED,
                        "%s: %s: cannot listen on %s, which is not an address of this machine; run this node "
                        "on its own machine, or listen on a local address, such as 0.0.0.0%s",
                        s->path, field, cli_host_of(address, host),
                        address == s->node->id ? " with --listen" : "");
    return cli_fail(
        EXIT_FAILED,
        "%s: %s: cannot listen on %s, which is not an address of this machine. `dozor up` runs all "
        "nodes here; to run this node on its own machine, use `dozor up --node %.*s %s` there",
        s->path, field, cli_host_of(address, host), (int)strcspn(s->node->id, "@"), s->node->id, s->path);
}

static int check_addresses(const struct start *s, const struct host_settings *host)
{
    char field[48];
    const char *listen = s->up->cluster.listen;
    snprintf(field, sizeof field, "nodes[%zu].id", number_of(s));
    const char *listen_field = s->is_launched ? "cluster.listen" : "cluster.listen or --listen";
    int code = listen ? check_address(s, listen_field, listen) : check_address(s, field, s->node->id);
    code = code ? code : check_address(s, source_of(s, "metrics", field), host->metrics);
    return code ? code : check_address(s, source_of(s, "dashboard", field), host->dashboard);
}

int node_config_check_addresses(const struct run_settings *s, const struct up_settings *up,
                                const struct up_node *node)
{
    return check_addresses(&(struct start){s->config_path, up, node, &s->host.given, .is_launched = false},
                           &s->host.settings);
}

/* --- the store --- */

/* Returns the id of a listed node that is on another machine, or NULL. */
static const char *find_remote_node(const struct start *s)
{
    for (size_t i = 0; i < s->up->node_count && !s->is_launched; i++) {
        const char *id = s->up->nodes[i].id;
        if (!is_same_machine(s->node->id, id) && !cli_is_on_this_machine(id))
            return id;
    }
    return NULL;
}

static bool is_listed(const struct up_settings *up, const char *id)
{
    for (size_t i = 0; i < up->node_count; i++)
        if (strcmp(up->nodes[i].id, id) == 0)
            return true;
    return false;
}

static const char *find_unlisted_seed(const struct up_settings *up)
{
    for (size_t i = 0; i < up->cluster.seeds.count; i++)
        if (!is_listed(up, up->cluster.seeds.items[i]))
            return up->cluster.seeds.items[i];
    return NULL;
}

/* True if the store is an SQLite file that would have to be created; see lua/dozor/store/one_file.lua. */
static bool is_store_new(const char *store)
{
    char file[STORE_MAX + sizeof ".db"], note[STORE_MAX + sizeof ".db.here"];
    if (strncmp(store, SHARED_FILE, strlen(SHARED_FILE)) != 0)
        return false;

    snprintf(file, sizeof file, "%s.db", store + strlen(SHARED_FILE));
    snprintf(note, sizeof note, "%s.db.here", store + strlen(SHARED_FILE));
    return access(file, F_OK) != 0 && access(note, F_OK) != 0;
}

/* A node that the config does not list is an outsider even on this machine; see check_store_is_free. */
static struct boot_outsider find_outsider(const struct start *s, const struct host_settings *host)
{
    struct boot_outsider found = {0};
    if (strstr(host->store, "://"))
        return found;

    const char *remote = find_remote_node(s), *seed = find_unlisted_seed(s->up);
    if (remote)
        snprintf(found.cause, sizeof found.cause, "%s is on another machine", remote);
    else if (seed)
        snprintf(found.cause, sizeof found.cause, "the config does not list the seed %s", seed);
    else if (host->expect_nodes > s->up->node_count)
        snprintf(found.cause, sizeof found.cause, "expect_nodes counts nodes that the config does not list");

    found.is_listed = remote != NULL;
    return found;
}

/* Refuses the config's shared supervisors if an outsider would run its own copy of every shared child. A
 * listed node is sure to start them. Any other node may save nothing, so it causes a refusal only if the file
 * is new. lua/dozor/cluster/outsiders.lua checks the supervisors that start later. Returns
 * `code` after a refusal, which is only a warning if that is 0. */
static int check_store_is_reachable(const struct start *s, const char *store,
                                    const struct boot_outsider *outsider, int code)
{
    char source[48];
    struct read r;
    uint32_t shared_count = 0;
    bool is_unsafe = outsider->is_listed || (*outsider->cause && is_store_new(store));
    read_init(&r, s->up->shared_supervisors.data, s->up->shared_supervisors.len);
    if (!is_unsafe || !s->up->shared_supervisors.data || read_array(&r, &shared_count) || !shared_count)
        return 0;

    /* A mistyped URL is taken as a directory, and what precedes its '@' or follows a '=' may be a password. */
    const char *path = strncmp(store, SHARED_FILE, strlen(SHARED_FILE)) ? store : store + strlen(SHARED_FILE);
    const char *at = strrchr(path, '@'), *shown = at ? at : path;
    int shown_len = (int)strcspn(shown, "=");

    char advice[STORE_MAX + 96] = "";
    bool can_be_pasted = !strpbrk(path, "@= \t'\"$&;()*?<>|\\`");
    if (!outsider->is_listed)
        snprintf(advice, sizeof advice,
                 ", or run `dozor state keep --store %s.db` here if the other nodes save nothing",
                 can_be_pasted ? path : "DIRECTORY/NAME");

    return cli_fail(code,
                    "%s: %s%s: shared_supervisors need a store that all nodes can reach, but only this "
                    "machine can see this one ('%s%.*s', %s), and %s; set host.store, --store or DOZOR_STORE "
                    "to a postgresql:// URL%s",
                    s->path, code ? "" : "warning: ", source_of(s, "store", source), at ? "..." : "",
                    shown_len, shown, path == store ? "in memory" : "in a local directory", outsider->cause,
                    advice);
}

/* A node that the config does not list belongs to another launch, which this one would join through the store. */
static int check_store_is_free(const struct start *s, const char *store)
{
    struct build b = BUILD_EMPTY;
    if (strncmp(store, SHARED_FILE, strlen(SHARED_FILE)) != 0)
        return 0;

    build_map(&b, 3);
    build_kstring(&b, "config", s->path);
    build_kstring(&b, "path", store + strlen(SHARED_FILE));
    build_key(&b, "listed");
    build_array(&b, (uint32_t)s->up->node_count);
    for (size_t i = 0; i < s->up->node_count; i++)
        build_cstring(&b, s->up->nodes[i].id);

    int code = cli_run_lua("dozor.store.sqlite.users", &b);
    build_fini(&b);
    return code;
}

int node_config_check_store(const char *path, const struct up_settings *up)
{
    char variable[CLI_VARIABLE_MAX], option[] = "--store", value[STORE_MAX];
    const char *given = cli_variable(option, variable);
    snprintf(value, sizeof value, "%s", given ? given : "");

    struct string_list options = {(char *[]){option, value}, given ? 2 : 0};
    struct start start = {path, up, up->nodes, &options, .is_launched = false};
    struct host_settings host;
    node_config_host(&host, up, start.node);
    if (given)
        strcpy(host.store, value);

    bool is_named = *host.store != '\0';
    if (choose_store(&start, host.store))
        return EXIT_FAILED;

    struct boot_outsider outsider = find_outsider(&start, &host);
    if (strcmp(host.store, "memory") == 0)
        outsider = (struct boot_outsider){"no two nodes share it", .is_listed = true};

    /* A deployment may still name a store. Beside unlisted nodes, the file may exist where the node runs. */
    return check_store_is_reachable(&start, host.store, &outsider,
                                    is_named && outsider.is_listed ? EXIT_FAILED : 0);
}

int node_config_check_launch(const char *path, struct up_settings *up, const struct string_list *options)
{
    char checked[STORE_MAX] = "";
    int code = 0;
    for (size_t i = 0; i < up->node_count && !code; i++) {
        struct start start = {path, up, &up->nodes[i], options, .is_launched = true};
        struct host_settings host;
        code = make_host_settings(&start, &host);
        code = code ? code : check_addresses(&start, &host);
        if (code)
            break;

        struct boot_outsider outsider = find_outsider(&start, &host);
        code = check_store_is_reachable(&start, host.store, &outsider, EXIT_FAILED);
        if (!code && strcmp(host.store, checked) != 0)
            code = check_store_is_free(&start, strcpy(checked, host.store));
    }

    return code ? code : node_config_check(path, up, NULL, SECRET_REQUIRED);
}

/* --- the settings of one node --- */

/* Returns the only node that has this name or id. Otherwise reports the valid ones, and returns NULL. */
static struct up_node *find_node(const char *path, struct up_settings *up, const char *name)
{
    struct up_node *found = NULL;
    size_t count = 0;
    for (struct up_node *node = up->nodes; node < up->nodes + up->node_count; node++) {
        if (strcmp(node->id, name) == 0 || ascii_equals(node->id, strcspn(node->id, "@"), name)) {
            found = node;
            count++;
        }
    }
    if (count == 1)
        return found;

    struct buf valid;
    bool lists_ids = count > 1 || strchr(name, '@');
    buf_init(&valid);
    for (size_t i = 0; i < up->node_count; i++) {
        const char *id = up->nodes[i].id;
        buf_printf(&valid, "%s%.*s", i ? ", " : "", (int)strcspn(id, lists_ids ? "" : "@"), id);
    }

    cli_fail(0, "%s: nodes: %s '%s'; --node (DOZOR_NODE) must be one of %.*s", path,
             count ? "several nodes are named" : "there is no node", name, (int)valid.len,
             (const char *)valid.data);
    buf_fini(&valid);
    return NULL;
}

/* Moves an option's value, if there is one, into the config. */
static void override_string(char **setting, char **option)
{
    char *old = *setting;
    if (!*option)
        return;
    *setting = *option;
    *option = old; /* it is freed with the options */
}

static int override_cluster(struct up_settings *up, struct up_node *node, struct cluster_settings *options)
{
    override_string(&up->cluster.listen, &options->listen);
    override_string(&up->cluster.secret, &options->secret);
    override_string(&up->cluster.accepted_secret, &options->accepted_secret);

    if (options->seeds.count) {
        string_list_fini(&up->cluster.seeds);
        up->cluster.seeds = options->seeds;
        options->seeds = (struct string_list){0};
    }

    struct term_copy *attributes = node->attributes.data ? &node->attributes : &up->cluster.attributes;
    return options->attributes.data ? attributes_merge(attributes, &options->attributes) : OK;
}

/* Inserts the strings of `more` before position `at` of the list. */
static int insert_all(struct string_list *list, size_t at, const struct string_list *more)
{
    for (size_t i = 0; i < more->count; i++, at++) {
        int err = string_list_push(list, more->items[i], strlen(more->items[i]));
        if (err)
            return err;

        char *copy = list->items[list->count - 1];
        memmove(list->items + at + 1, list->items + at, (list->count - 1 - at) * sizeof copy);
        list->items[at] = copy;
    }
    return OK;
}

/* The directories of --behaviors are searched before the config's. The config's plug-ins are loaded first. */
static int add_paths(struct run_settings *s, const struct up_settings *up, const struct up_node *node)
{
    char dir[4096], beside[sizeof dir + sizeof "/behaviors"];
    cli_directory_of(s->config_path, dir, sizeof dir);
    snprintf(beside, sizeof beside, "%s/behaviors", dir);

    int err = string_list_push(&s->behaviors, beside, strlen(beside));
    err = err ? err : insert_all(&s->behaviors, s->behaviors.count, &up->behaviors);
    err = err ? err : insert_all(&s->behaviors, s->behaviors.count, &node->behaviors);
    return err ? err : insert_all(&s->plugins, 0, &up->plugins);
}

/* `s` must still contain only the options. */
static void write_origin(struct build *b, const struct run_settings *s, const struct buf *value)
{
    char directory[PATH_MAX];
    const struct cluster_settings *cluster = &s->cluster;
    struct string_list environment = {environ, 0};
    while (environ[environment.count])
        environment.count++;

    build_map(b, 9);
    build_kraw(b, "config", value->data, value->len);
    build_kstring(b, "directory", getcwd(directory, sizeof directory) ? directory : ".");
    build_key(b, "environment");
    string_list_write(b, &environment);
    build_kbool(b, "is_launched", s->launcher_fd >= 0);

    build_key(b, "host_options");
    string_list_write(b, &s->host.given);
    build_key(b, "behaviors");
    string_list_write(b, &s->behaviors);
    build_key(b, "plugins");
    string_list_write(b, &s->plugins);
    build_key(b, "attributes");
    if (cluster->attributes.data)
        build_raw(b, cluster->attributes.data, cluster->attributes.len);
    else
        build_map(b, 0);

    build_key(b, "overrides");
    build_map(b, 5);
    build_kbool(b, "listen", cluster->listen != NULL);
    build_kbool(b, "seeds", cluster->seeds.count > 0);
    build_kbool(b, "secret", cluster->secret != NULL);
    build_kbool(b, "secret_file", cluster->secret != NULL);
    build_kbool(b, "accepted_secret", cluster->accepted_secret != NULL);
}

static int apply(struct run_settings *s, const char *path, struct up_settings *up, const struct buf *origin,
                 const struct up_node **out)
{
    struct up_node *node = find_node(path, up, s->node);
    struct host_settings *host = &s->host.settings;
    struct start start = {path, up, node, &s->host.given, .is_launched = s->launcher_fd >= 0};
    if (!node)
        return EXIT_USAGE;
    *out = node;
    s->config_path = path;

    int err = override_cluster(up, node, &s->cluster);
    err = err ? err : add_paths(s, up, node);
    int code = err ? cli_fail(EXIT_FAILED, "%s", err_text(err)) : make_host_settings(&start, host);
    code = code ? code : node_config_check(path, up, node, SECRET_REQUIRED);
    if (code)
        return code;

    struct boot_outsider outsider = find_outsider(&start, host);
    if (!start.is_launched) { /* otherwise the launcher has checked the store */
        code = check_store_is_reachable(&start, host->store, &outsider, EXIT_FAILED);
        code = code ? code : check_store_is_free(&start, host->store);
    }
    if (code)
        return code;

    /* The launcher reports a node that has ended. Without it, only the cluster's health can. */
    if (!start.is_launched && !host->expect_nodes && up->node_count > 1)
        host->expect_nodes = up->node_count;

    err = boot_write(&s->boot, up, number_of(&start) - 1, origin, &outsider);
    return err ? cli_fail(EXIT_FAILED, "%s", err_text(err)) : 0;
}

int node_config_apply(struct run_settings *s, const char *path, const struct buf *value,
                      struct up_settings *up, const struct up_node **node)
{
    struct build origin = BUILD_EMPTY;
    write_origin(&origin, s, value);
    int err = build_done(&origin);
    int code = err ? cli_fail(EXIT_FAILED, "%s", err_text(err)) : apply(s, path, up, origin.buf, node);
    build_fini(&origin);
    return code;
}
