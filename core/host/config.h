/* config.h - the settings of a host, of its cluster membership, and of a whole local cluster.
 * Owns:    the strings and bytes inside the settings, until the matching _fini call.
 * Threads: any; pure.
 * Fails:   ERR_CONFIG, ERR_NODEID, ERR_NOMEM, described in `error`. Values read before the error remain set
 *          and are freed by _fini.
 * Secrets: without certificates or a secret, only loopback addresses are allowed. For other addresses a
 *          secret must be at least 32 bytes long. */
#ifndef HOST_CONFIG_H
#define HOST_CONFIG_H

#include <stddef.h>
#include <stdint.h>
#include "term/fields.h"

#define SECRET_MIN       32u
#define STORE_PREFIX_MAX 41 /* PostgreSQL truncates names to 63 bytes */
#define STORE_MAX        1024u
#define ADDRESS_MAX      64u

struct host_settings {
    uint64_t workers;          /* 0: one per core */
    uint64_t max_turn_ms;      /* 0: off; WATCHDOG_DEFAULT: not set */
    uint64_t worker_memory_mb; /* 0: no limit */
    uint64_t spin_us;
    uint64_t shutdown_timeout_ms;
    uint64_t expect_nodes; /* 0: not set */
    int log_level;         /* enum log_level */
    int log_format;        /* 1: JSON */
    char store[STORE_MAX]; /* "": the default */
    bool store_flush;
    uint64_t store_connections;          /* 0: see host_settings_store_connections */
    char store_prefix[STORE_PREFIX_MAX]; /* "": the default */
    char metrics[ADDRESS_MAX];           /* HOST:PORT; "": disabled */
    char dashboard[ADDRESS_MAX];         /* HOST:PORT; "": disabled */
    /* The executable that provides the `agent` command; if empty, dozor is looked up in PATH. */
    char agent[STORE_MAX];
};

/* The host options that config files and command lines accept. */
#define HOST_FIELDS 14u
extern const struct field host_fields[HOST_FIELDS];

void host_settings_init(struct host_settings *s);
/* Reads the `host = {}` map of a cluster config from `r`. */
int host_settings_read(struct host_settings *s, struct fields *x, struct read *r);
/* Sets an option from a command-line string; `max_turn_ms` and `max-turn-ms` are equivalent. Returns
 * ERR_EXIST, without a description, if `name` is not a host option. */
int host_settings_set(struct host_settings *s, const char *name, const char *value,
                      struct field_error *error);
/* Returns how many connections for records a host with this many workers has. */
uint32_t host_settings_store_connections(const struct host_settings *s, uint32_t workers);

struct cluster_settings {
    char *node_name;
    char *host;
    uint64_t port;
    char *listen;             /* "host:port", or NULL: host and port */
    struct string_list seeds; /* node ids */
    char *secret;
    char *accepted_secret;
    bool insecure;
    uint64_t heartbeat_interval_ms;
    uint64_t suspect_after_ms;
    uint64_t down_after_ms;
    uint64_t reconnect_base_delay_ms;
    uint64_t reconnect_max_delay_ms;
    struct term_copy attributes; /* a map, or empty */
    char *tls_cert;
    char *tls_key;
    char *tls_ca;
    char *secret_file; /* only in a cluster config; the command line reads it into `secret` */
};

void cluster_settings_init(struct cluster_settings *s);
void cluster_settings_fini(struct cluster_settings *s);
/* Reads the map given to cluster.start, and validates it as a whole. */
int cluster_settings_read(struct cluster_settings *s, const uint8_t *data, size_t len, const char *path,
                          struct field_error *error);
/* Reads the cluster settings that several nodes share, and skips the checks that need a node id. */
int cluster_settings_read_part(struct cluster_settings *s, struct fields *x, struct read *r);
/* Writes the settings as a map that another process can pass to cluster.start. */
int cluster_settings_write(const struct cluster_settings *s, struct buf *out);
/* Splits a node id into name, host and port. Returns ERR_NODEID if the id is invalid. */
int cluster_settings_set_id(struct cluster_settings *s, const char *id, struct field_error *error);
/* Checks the rules that involve several fields: identity, seeds, secret and timing. */
int cluster_settings_check(struct cluster_settings *s, struct fields *x);

/* True if the text has the form HOST:PORT. The host is not resolved. */
bool config_is_host_and_port(const char *text);
/* The `check` of a field with a node's attributes. Refuses a key or a string with an invisible character at
 * either end, because no `where` would match it. */
int config_check_attributes(struct fields *x, const struct read *r, void *target);

struct up_node {
    char *id;
    char *script;                 /* NULL: an empty script */
    struct string_list args;      /* the script's arguments */
    struct term_copy attributes;  /* take precedence over the cluster-wide attributes */
    struct string_list behaviors; /* additional behaviour directories */
    struct term_copy supervisors; /* the node's own; see `supervisors` of struct up_settings */
    bool restart;
    struct term_copy host; /* a valid map of host options that override the config's, or empty */
};

struct up_settings {
    struct host_settings host;
    struct cluster_settings cluster;
    struct string_list behaviors;
    struct string_list plugins;
    struct up_node *nodes;
    size_t node_count;
    /* Two lists, or empty. An entry is a spec, a spec's name, or a list of that name and its arguments. */
    struct term_copy supervisors;
    struct term_copy shared_supervisors;
    const char *path; /* the config's file, borrowed by up_settings_resolve; NULL before that call */
};

void up_settings_fini(struct up_settings *s);
/* Resolves the relative paths of scripts, behaviours, plug-ins, TLS files and the secret's file against the
 * config's directory. */
int up_settings_resolve(struct up_settings *s, const char *config_path);
/* Reads the table that a cluster config file returns. `s` is zeroed or uninitialised memory. The rules that
 * involve several cluster settings are not checked, because options may still override those. */
int up_settings_read(struct up_settings *s, const uint8_t *data, size_t len, struct field_error *error);
/* Reads the settings and reports every error through `on_error`. Returns the code of the first error. */
int up_settings_check(struct up_settings *s, const uint8_t *data, size_t len, field_report on_error,
                      void *ctx);

#endif
