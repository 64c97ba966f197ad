/* config.h - the settings of a transport. */
#ifndef NET_CONFIG_H
#define NET_CONFIG_H

#include <stddef.h>
#include <stdint.h>
#include "base/env.h"
#include "base/log.h"
#include "net/transport.h"

struct uv_loop_s;

struct transport_uv_config {
    struct uv_loop_s *loop;
    const struct env *env;
    const struct log *log;
    const struct transport_events *events;
    void *ctx;               /* passed to every event handler */
    const char *listen_host; /* a numeric address or a name */
    uint16_t listen_port;    /* 0 selects any free port */
    const char *secret;      /* may be NULL; if set, every connection uses TLS 1.3, even on loopback */
    size_t secret_len;
    const char *accepted_secret; /* may be NULL; a second secret that diallers may use; zero-terminated */
    const char *tls_cert; /* file paths; set all three or none. Certificates are used instead of the secret */
    const char *tls_key;
    const char *tls_ca;
    bool insecure; /* allows unencrypted connections to other machines and users */
    uint64_t host_id;
    /* In each of the following fields, 0 selects the default shown. */
    uint32_t redial_base_ms;       /* 1,000 */
    uint32_t redial_max_ms;        /* 30,000 */
    uint32_t handshake_timeout_ms; /* 5,000 */
    uint32_t max_handshakes;       /* 64 */
    uint32_t max_peers;            /* 1,024 */
    size_t session_limit;          /* NET_SESSION_LIMIT */
    char *why; /* receives error messages until the transport is open; if NULL, they are logged instead */
    size_t why_size;
};

#endif
