#include "host/config.h"

#include <arpa/inet.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "base/err.h"
#include "base/log.h"
#include "base/utf8.h"
#include "proc/pid.h"
#include "proc/rt.h"
#include "sched/watchdog.h"
#include "term/build.h"

#define HOUR_MS             3600000u
#define DEFAULT_PORT        4369u
#define DEFAULT_SHUTDOWN_MS 25000u /* Kubernetes sends SIGKILL after 30 s */
#define DEFAULT_SPIN_US     20u

/* More connections make smaller batches, which cost the database more for each change. */
#define WORKERS_PER_CONNECTION  4u
#define DEFAULT_CONNECTIONS_MAX 8u
#define CONNECTIONS_MAX         32u

#define EXPECTED_STORE "expected a directory, a postgresql:// URL or \"memory\" (1 to %d bytes)"
#define ODD_STORE_ADVICE                                                                                     \
    ", without quotes or a $ reference; write ./ in front of a directory with : = \" ' or $"

/* --- host settings --- */

static bool starts_with(const char *s, size_t len, const char *head)
{
    return len >= strlen(head) && memcmp(s, head, strlen(head)) == 0;
}

static bool is_postgres(const char *s, size_t len)
{
    return starts_with(s, len, "postgresql://") || starts_with(s, len, "postgres://");
}

/* A URL can have a password before the host, as in "user:password@host", or in its query. */
static bool may_have_password(const char *s, size_t len)
{
    const char *at = memrchr(s, '@', len);
    return (at && memchr(s, ':', (size_t)(at - s))) || memmem(s, len, "password=", strlen("password="));
}

/* True for a URL, even a misspelt one. */
static bool resembles_url(const char *s, size_t len)
{
    bool is_explicit_path = s[0] == '/' || s[0] == '.';
    return memmem(s, len, "://", 3) || starts_with(s, len, "postgres//") ||
           starts_with(s, len, "postgresql//") || (!is_explicit_path && may_have_password(s, len));
}

/* True for libpq's "host=db port=5432", and for a value that has kept its quotes or an unexpanded reference. */
static bool has_odd_first_part(const char *s, size_t len)
{
    size_t end = 0;
    for (; end < len && s[end] != '/'; end++)
        if (strchr(":=$", s[end]))
            return true;
    return utf8_has_quote(s, end);
}

static bool is_blank(char c)
{
    return c == ' ' || c == '\t';
}

/* systemd and Docker keep a comment that follows a value in an environment file. A "#" that a slash follows may
 * instead be in the name of a parent directory, as in "/srv/issue #2/data". */
static bool has_comment(const char *s, size_t len)
{
    for (size_t i = 1; i < len; i++) {
        if (s[i] != '#' || !is_blank(s[i - 1]))
            continue;
        if (!memchr(s + i, '/', len - i))
            return true;
        if (!starts_with(s, len, "./") && (!memchr(s, '/', i) || is_blank(s[i + 1])))
            return true;
    }
    return false;
}

/* A malformed database address must not be mistaken for a directory. Stray characters are refused, and not
 * trimmed, because a directory with that odd name may have saved state. The error omits the value, which may
 * contain a password. */
static int check_store(struct fields *x, const char *s, size_t len)
{
    static const char advice[] = "remove it, and rename any directory that has it";
    if (utf8_has_stray_end(s, len))
        return fields_fail(x, ERR_CONFIG, "the value " UTF8_STRAY_END "; %s", advice);

    /* `dozor up` puts the config's directory, which may have any name, after this prefix. */
    if (starts_with(s, len, "shared:") && !memmem(s, len, "://", 3))
        return OK;

    if (has_comment(s, len))
        return fields_fail(x, ERR_CONFIG, "the value has a comment that begins with \"#\"; %s", advice);
    if (is_postgres(s, len))
        return OK;

    bool is_quoted = s[0] == '"' || s[0] == '\'';
    if (!is_quoted && resembles_url(s, len))
        return fields_fail(x, ERR_CONFIG, EXPECTED_STORE, STORE_MAX - 1);
    if (has_odd_first_part(s, len))
        return fields_fail(x, ERR_CONFIG, EXPECTED_STORE ODD_STORE_ADVICE, STORE_MAX - 1);
    return OK;
}

static int read_store(struct fields *x, struct read *r, void *target)
{
    struct host_settings *settings = target;
    struct read copy = *r;
    const char *s;
    size_t len;
    if (read_string(&copy, &s, &len) || len == 0 || len >= STORE_MAX || memchr(s, 0, len))
        return fields_fail(x, ERR_CONFIG, EXPECTED_STORE, STORE_MAX - 1);

    int err = check_store(x, s, len);
    if (err)
        return err;

    memcpy(settings->store, s, len);
    settings->store[len] = 0;
    *r = copy;
    return OK;
}

/* The prefix is inserted into SQL statements unquoted, so only safe characters are allowed. */
static int read_store_prefix(struct fields *x, struct read *r, void *target)
{
    struct host_settings *settings = target;
    struct read copy = *r;
    const char *s;
    size_t len;
    bool valid = read_string(&copy, &s, &len) == OK && len > 0 && len < STORE_PREFIX_MAX;
    for (size_t i = 0; valid && i < len; i++)
        valid = (s[i] >= 'a' && s[i] <= 'z') || (i > 0 && (s[i] == '_' || (s[i] >= '0' && s[i] <= '9')));
    if (!valid)
        return fields_wrong(x, r, "up to 40 characters from a-z, 0-9 and _, starting with a letter");

    memcpy(settings->store_prefix, s, len);
    settings->store_prefix[len] = 0;
    *r = copy;
    return OK;
}

/* Returns a pointer to the port in "IP:PORT" or "localhost:PORT", or NULL if the string has neither form. */
static const char *port_of(const char *address)
{
    struct in6_addr ip;
    char host[ADDRESS_MAX], *end;
    const char *colon = strrchr(address, ':');
    if (!colon || !colon[1])
        return NULL;

    long port = strtol(colon + 1, &end, 10);
    bool v6 = address[0] == '[' && colon[-1] == ']';
    snprintf(host, sizeof host, "%.*s", (int)(colon - address) - 2 * v6, address + v6);
    bool known = strcmp(host, "localhost") == 0 || inet_pton(v6 ? AF_INET6 : AF_INET, host, &ip) == 1;
    return known && !*end && colon[1] != '-' && port >= 0 && port <= 65535 ? colon + 1 : NULL;
}

static int read_address(struct fields *x, struct read *r, void *target)
{
    char text[ADDRESS_MAX] = "";
    struct read copy = *r;
    const char *s;
    size_t len;
    if (read_string(&copy, &s, &len) == OK && len < sizeof text && !memchr(s, 0, len))
        memcpy(text, s, len);
    if (!port_of(text))
        return fields_wrong(x, r, "a local IP address and a port, such as 127.0.0.1:9464");

    memcpy(target, text, sizeof text);
    *r = copy;
    return OK;
}

/* The order matches enum log_level. */
static const char *const levels[] = {"debug", "info", "warn", "error", "off", NULL};
static const char *const formats[] = {"text", "json", NULL};

#define HOST(member) offsetof(struct host_settings, member)
const struct field host_fields[HOST_FIELDS] = {
    {"workers", FIELD_COUNT, .at = HOST(workers), .least = 0, .most = WORKERS_MAX, .value = "N",
     .help = "number of worker threads (default: one per core)"},
    {"max_turn_ms", FIELD_COUNT, .at = HOST(max_turn_ms), .least = 0, .most = 24 * HOUR_MS, .value = "N",
     .help = "end a turn after N ms; 0: never (default 10000, or 3000 of CPU time on a shared worker)"},
    {"worker_memory_mb", FIELD_COUNT, .at = HOST(worker_memory_mb), .least = 0, .most = 1u << 20,
     .value = "N", .help = "soft limit on each worker's Lua memory (default: what is free)"},
    {"spin_us", FIELD_COUNT, .at = HOST(spin_us), .least = 0, .most = 1000000, .value = "N",
     .help = "how long an idle thread spins; default 20 (experimental)"},
    {"shutdown_timeout_ms", FIELD_COUNT, .at = HOST(shutdown_timeout_ms), .least = 1, .most = 24 * HOUR_MS,
     .value = "N", .help = "time limit for a graceful shutdown (default 25000)"},
    {"log_level", FIELD_WORD, .at = HOST(log_level), .words = levels,
     .expected = "debug, info, warn, error or off", .value = "LEVEL",
     .help = "debug, info, warn, error or off (default info)"},
    {"log_format", FIELD_WORD, .at = HOST(log_format), .words = formats, .expected = "text or json",
     .value = "FORMAT", .help = "text or json (default text)"},
    {"store", FIELD_OWN, .read = read_store, .value = "WHERE",
     .help = "where to save state: a directory (default dozor-state), postgresql://... or memory"},
    {"store_flush", FIELD_BOOL, .at = HOST(store_flush), .value = "BOOL",
     .help = "sync each change to disk before its reply, so that it survives a power cut (default true)"},
    {"store_connections", FIELD_COUNT, .at = HOST(store_connections), .least = 0, .most = CONNECTIONS_MAX,
     .value = "N",
     .help = "connections that save to PostgreSQL, up to 32 (default 0: a quarter of the workers, 1 to 8)"},
    {"store_prefix", FIELD_OWN, .read = read_store_prefix, .value = "NAME",
     .help = "prefix for the store's table names, as in NAME_record (default dozor)"},
    {"metrics", FIELD_OWN, .at = HOST(metrics), .read = read_address, .value = "HOST:PORT",
     .help = "serve /metrics, /healthz and /readyz on this address"},
    {"dashboard", FIELD_OWN, .at = HOST(dashboard), .read = read_address, .value = "HOST:PORT",
     .help = "serve the dashboard on this address"},
    {"expect_nodes", FIELD_COUNT, .at = HOST(expect_nodes), .least = 1, .most = 4096, .value = "N",
     .help = "wait for N nodes at the start, for up to 10 s; the cluster is degraded with fewer"},
};

void host_settings_init(struct host_settings *s)
{
    memset(s, 0, sizeof *s);
    s->max_turn_ms = WATCHDOG_DEFAULT;
    s->spin_us = DEFAULT_SPIN_US;
    s->shutdown_timeout_ms = DEFAULT_SHUTDOWN_MS;
    s->log_level = LOG_INFO;
    s->store_flush = true;
}

int host_settings_read(struct host_settings *s, struct fields *x, struct read *r)
{
    return fields_read(x, r, host_fields, HOST_FIELDS, s, NULL);
}

static bool same_option(const char *option, const char *name)
{
    for (; *option && *name; option++, name++)
        if (*option != *name && !(*option == '_' && *name == '-'))
            return false;
    return *option == *name;
}

/* Converts the text of an option to a value of the field's type, if possible. */
static int build_option(struct buf *buf, const struct field *f, const char *value)
{
    struct build b;
    char *end;
    errno = 0;
    long long number = strtoll(value, &end, 10);

    build_init(&b, buf);
    if (f->type == FIELD_BOOL && (strcmp(value, "true") == 0 || strcmp(value, "false") == 0))
        build_bool(&b, *value == 't');
    else if (f->type == FIELD_COUNT && *value && !*end && errno == 0)
        build_int(&b, number);
    else
        build_cstring(&b, value);
    return build_done(&b);
}

int host_settings_set(struct host_settings *s, const char *name, const char *value, struct field_error *error)
{
    struct fields x;
    struct read r;
    struct buf buf;
    for (size_t i = 0; i < HOST_FIELDS; i++) {
        if (!same_option(host_fields[i].name, name))
            continue;

        fields_init(&x, error, ERR_CONFIG, host_fields[i].name);
        buf_init(&buf);
        int err = build_option(&buf, &host_fields[i], value);
        if (!err) {
            read_init(&r, buf.data, buf.len);
            err = fields_value(&x, &r, &host_fields[i], s);
        }
        buf_fini(&buf);
        return err;
    }

    return ERR_EXIST;
}

uint32_t host_settings_store_connections(const struct host_settings *s, uint32_t workers)
{
    uint32_t count = workers / WORKERS_PER_CONNECTION;
    if (!is_postgres(s->store, strlen(s->store)))
        return 1;
    if (s->store_connections)
        return (uint32_t)s->store_connections;
    if (count == 0)
        return 1;
    return count < DEFAULT_CONNECTIONS_MAX ? count : DEFAULT_CONNECTIONS_MAX;
}

/* --- cluster settings --- */

bool config_is_host_and_port(const char *text)
{
    const char *colon = strrchr(text, ':');
    char *end = NULL;
    long port = colon ? strtol(colon + 1, &end, 10) : -1;
    return colon && colon != text && end != colon + 1 && !*end && port >= 0 && port <= 65535;
}

static bool is_stray_string(const struct read *r)
{
    struct read copy = *r;
    const char *s;
    size_t len;
    return read_string(&copy, &s, &len) == OK && utf8_has_stray_end(s, len);
}

int config_check_attributes(struct fields *x, const struct read *r, void *target)
{
    struct read entries = *r;
    uint32_t count;
    if (read_map(&entries, &count))
        return fields_check_map(x, r, target);

    while (count-- > 0) {
        struct read key = entries;
        (void)read_skip(&entries, NULL, NULL);
        if (is_stray_string(&key) || is_stray_string(&entries)) {
            const char *name = "";
            size_t len = 0;
            (void)read_string(&key, &name, &len);
            return fields_fail(x, ERR_CONFIG, "the key or the value of '%.*s' " UTF8_STRAY_END, (int)len,
                               name);
        }
        (void)read_skip(&entries, NULL, NULL);
    }
    return OK;
}

static int check_listen(struct fields *x, const struct read *r, void *target)
{
    const struct cluster_settings *s = target;
    return config_is_host_and_port(s->listen) ? OK : fields_wrong(x, r, "HOST:PORT");
}

static int parse_id(struct fields *x, const char *id, size_t *name_len, size_t *host_len, uint16_t *port)
{
    const char *why;
    if (node_id_parse(id, strlen(id), name_len, host_len, port, &why))
        return fields_fail(x, ERR_NODEID, "'%.200s' is not a valid node id (name@host:port): %s", id, why);
    return OK;
}

static int check_seeds(struct fields *x, const struct read *r, void *target)
{
    const struct string_list *list = &((const struct cluster_settings *)target)->seeds;
    int err = OK;
    (void)r;
    for (size_t i = 0; i < list->count && !err; i++) {
        size_t mark = fields_enter_index(x, (uint32_t)i + 1);
        err = parse_id(x, list->items[i], NULL, NULL, NULL);
        fields_leave(x, mark);
    }
    return err;
}

static int check_tls(struct fields *x, const struct read *r, void *target)
{
    const struct cluster_settings *s = target;
    (void)r;
    if (!s->tls_cert || !s->tls_key || !s->tls_ca)
        return fields_fail(x, ERR_CONFIG, "cert, key and ca are all required");
    return OK;
}

#define CLUSTER(member) offsetof(struct cluster_settings, member)
static const struct field tls_fields[] = {
    {"cert", FIELD_STRING, .at = CLUSTER(tls_cert)},
    {"key", FIELD_STRING, .at = CLUSTER(tls_key)},
    {"ca", FIELD_STRING, .at = CLUSTER(tls_ca)},
};

static const struct field cluster_fields[] = {
    {"node_name", FIELD_STRING, .at = CLUSTER(node_name)},
    {"host", FIELD_STRING, .at = CLUSTER(host)},
    {"port", FIELD_COUNT, .at = CLUSTER(port), .least = 0, .most = 65535},
    {"listen", FIELD_STRING, .at = CLUSTER(listen), .check = check_listen},
    {"seeds", FIELD_STRINGS, .at = CLUSTER(seeds), .check = check_seeds},
    {"secret", FIELD_STRING, .at = CLUSTER(secret), .is_secret = true},
    {"accepted_secret", FIELD_STRING, .at = CLUSTER(accepted_secret), .is_secret = true},
    {"insecure", FIELD_BOOL, .at = CLUSTER(insecure)},
    {"heartbeat_interval_ms", FIELD_COUNT, .at = CLUSTER(heartbeat_interval_ms), .least = 1, .most = HOUR_MS},
    {"suspect_after_ms", FIELD_COUNT, .at = CLUSTER(suspect_after_ms), .least = 1, .most = HOUR_MS},
    {"down_after_ms", FIELD_COUNT, .at = CLUSTER(down_after_ms), .least = 1, .most = HOUR_MS},
    {"reconnect_base_delay_ms", FIELD_COUNT, .at = CLUSTER(reconnect_base_delay_ms), .least = 1,
     .most = HOUR_MS},
    {"reconnect_max_delay_ms", FIELD_COUNT, .at = CLUSTER(reconnect_max_delay_ms), .least = 1,
     .most = HOUR_MS},
    {"attributes", FIELD_TERM, .at = CLUSTER(attributes), .check = config_check_attributes},
    {"tls", FIELD_TABLE, .table = tls_fields, .table_count = 3, .check = check_tls},
    {"secret_file", FIELD_STRING, .at = CLUSTER(secret_file)},
};
#define CLUSTER_FIELDS (sizeof cluster_fields / sizeof cluster_fields[0])
#define START_FIELDS   (CLUSTER_FIELDS - 1) /* cluster.start takes no secret_file */

void cluster_settings_init(struct cluster_settings *s)
{
    memset(s, 0, sizeof *s);
    s->heartbeat_interval_ms = 500;
    s->suspect_after_ms = 1500;
    s->down_after_ms = 3000;
    s->reconnect_base_delay_ms = 1000;
    s->reconnect_max_delay_ms = 30000;
}

void cluster_settings_fini(struct cluster_settings *s)
{
    if (s->secret)
        explicit_bzero(s->secret, strlen(s->secret));
    if (s->accepted_secret)
        explicit_bzero(s->accepted_secret, strlen(s->accepted_secret));

    fields_free(cluster_fields, CLUSTER_FIELDS, s);
    memset(s, 0, sizeof *s);
}

static bool listens_on_loopback(const struct cluster_settings *s)
{
    if (s->listen)
        return node_host_is_loopback(s->listen, (size_t)(strrchr(s->listen, ':') - s->listen));
    return node_host_is_loopback(s->host, strlen(s->host));
}

static int check_id(struct cluster_settings *s, struct fields *x)
{
    char id[NODE_ID_MAX];
    /* Port 0 asks for a free port, which is not known yet, so 1 stands in for it. */
    int len = snprintf(id, sizeof id, "%s@%s:%u", s->node_name, s->host, s->port ? (unsigned)s->port : 1u);
    if (len < 0 || (size_t)len >= sizeof id)
        return fields_fail(x, ERR_NODEID, "the node id is too long");
    return parse_id(x, id, NULL, NULL, NULL);
}

static int check_secret(const struct cluster_settings *s, struct fields *x)
{
    if (s->tls_cert && s->secret)
        return fields_fail(x, ERR_CONFIG,
                           "secret and tls are mutually exclusive; choose one way for nodes to authenticate");
    if (s->accepted_secret && !s->secret)
        return fields_fail(x, ERR_CONFIG,
                           "accepted_secret (--accepted-secret-file) requires secret (--secret-file)");
    if (s->tls_cert || s->insecure || listens_on_loopback(s))
        return OK;

    const char *where = s->listen ? s->listen : s->host;
    if (!s->secret)
        return fields_fail(x, ERR_CONFIG,
                           "'%s' is not a loopback address, so listening on it requires a secret, tls "
                           "certificates or insecure = true; give a secret with --secret-file",
                           where);
    if (strlen(s->secret) < SECRET_MIN)
        return fields_fail(x, ERR_CONFIG,
                           "the secret is %zu bytes long; listening on '%s' requires at least %u bytes",
                           strlen(s->secret), where, SECRET_MIN);
    if (s->accepted_secret && strlen(s->accepted_secret) < SECRET_MIN)
        return fields_fail(x, ERR_CONFIG,
                           "accepted_secret is %zu bytes long; listening on '%s' requires at least %u bytes",
                           strlen(s->accepted_secret), where, SECRET_MIN);
    return OK;
}

static int check_times(const struct cluster_settings *s, struct fields *x)
{
    if (s->suspect_after_ms <= s->heartbeat_interval_ms)
        return fields_fail(
            x, ERR_CONFIG, "suspect_after_ms (%llu) must be greater than heartbeat_interval_ms (%llu)",
            (unsigned long long)s->suspect_after_ms, (unsigned long long)s->heartbeat_interval_ms);
    if (s->down_after_ms <= s->suspect_after_ms)
        return fields_fail(x, ERR_CONFIG, "down_after_ms (%llu) must be greater than suspect_after_ms (%llu)",
                           (unsigned long long)s->down_after_ms, (unsigned long long)s->suspect_after_ms);
    if (s->reconnect_max_delay_ms < s->reconnect_base_delay_ms)
        return fields_fail(x, ERR_CONFIG,
                           "reconnect_max_delay_ms must not be less than reconnect_base_delay_ms");
    return OK;
}

int cluster_settings_check(struct cluster_settings *s, struct fields *x)
{
    if (!s->node_name)
        return fields_fail(x, ERR_CONFIG, "node_name is missing");
    if (!s->host && !(s->host = mem_strndup("127.0.0.1", 9)))
        return fields_no_memory(x);

    int err = check_id(s, x);
    if (!err)
        err = check_secret(s, x);
    return err ? err : check_times(s, x);
}

int cluster_settings_read_part(struct cluster_settings *s, struct fields *x, struct read *r)
{
    return fields_read(x, r, cluster_fields, CLUSTER_FIELDS, s, NULL);
}

int cluster_settings_read(struct cluster_settings *s, const uint8_t *data, size_t len, const char *path,
                          struct field_error *error)
{
    struct fields x;
    struct read r;
    fields_init(&x, error, ERR_CONFIG, path);
    read_init(&r, data, len);

    s->port = UINT64_MAX; /* not given; 0 asks for a free port */
    int err = fields_read(&x, &r, cluster_fields, START_FIELDS, s, NULL);
    if (!err && s->port == UINT64_MAX)
        s->port = s->listen ? strtoul(strrchr(s->listen, ':') + 1, NULL, 10) : DEFAULT_PORT;

    return err ? err : cluster_settings_check(s, &x);
}

int cluster_settings_set_id(struct cluster_settings *s, const char *id, struct field_error *error)
{
    struct fields x;
    size_t name_len, host_len;
    uint16_t port;
    fields_init(&x, error, ERR_CONFIG, "node");
    int err = parse_id(&x, id, &name_len, &host_len, &port);
    if (err)
        return err;

    mem_free(s->node_name);
    mem_free(s->host);
    s->node_name = mem_strndup(id, name_len);
    s->host = mem_strndup(id + name_len + 1, host_len);
    s->port = port;
    return s->node_name && s->host ? OK : fields_fail(&x, ERR_NOMEM, "out of memory");
}

int cluster_settings_write(const struct cluster_settings *s, struct buf *out)
{
    struct build b;
    build_init(&b, out);
    fields_write(&b, cluster_fields, START_FIELDS, s);
    return build_done(&b);
}
