#include "serve/connection_log.h"

static bool may_log(const struct connection *c, enum serve_topic topic)
{
    _Atomic uint32_t *logged = &c->options->logged_s[topic];
    /* relaxed: the timestamp only limits the rate of log lines. */
    uint32_t last = atomic_load_explicit(logged, memory_order_relaxed);
    /* The 1 is added because 0 means that the topic has never been logged. */
    uint32_t now = (uint32_t)(thread_of(c)->now_ns / 1000000000u) + 1;
    return (last == 0 || (topic < TOPIC_RESPONSE && now >= last + SERVE_LOG_EVERY_S)) &&
           atomic_compare_exchange_strong_explicit(logged, &last, now, memory_order_relaxed,
                                                   memory_order_relaxed);
}

void connection_log_limit(const struct connection *c, enum serve_topic topic, const char *why)
{
    if (!may_log(c, topic))
        return;

    const struct log *log = thread_of(c)->rt->log;
    const char *text = "connection closed: limit exceeded", *server = c->options->address, *peer = c->peer;
    if (topic != TOPIC_IDLE)
        log_warn(log, text, "server", server, "peer", peer, "why", why, NULL);
    else if (stream_can_announce_close(&c->stream, c->options) && !has_pending_calls(c))
        log_debug(log, text, "server", server, "peer", peer, "why", why, NULL); /* routine in HTTP */
    else
        log_info(log, text, "server", server, "peer", peer, "why", why, NULL);
}

void connection_log_mistake(const struct connection *c, enum serve_topic topic, const char *text)
{
    if (may_log(c, topic))
        log_warn(thread_of(c)->rt->log, text, "server", c->options->address, NULL);
}

void connection_log_tls_failure(const struct connection *c, const char *why)
{
    if (may_log(c, TOPIC_TLS))
        log_info(thread_of(c)->rt->log, "connection closed: TLS failed", "server", c->options->address,
                 "peer", c->peer, "why", why, NULL);
}

void connection_log_timeout(const struct connection *c)
{
    if (is_handshaking(c) && !is_draining(c))
        connection_log_tls_failure(c, "the client did not finish the handshake within message_timeout_ms");
    else if (c->sending)
        connection_log_limit(c, TOPIC_WRITE_TIMEOUT,
                             "the client did not read any data within write_timeout_ms");
    else if (c->phase == PHASE_OPEN && has_partial_message(c))
        connection_log_limit(c, TOPIC_MESSAGE_TIMEOUT,
                             "the client did not finish sending a message within message_timeout_ms");
    else if (c->phase < PHASE_LINGERING && !is_draining(c))
        connection_log_limit(c, TOPIC_IDLE,
                             serves_one_request(c) ? "no request arrived within message_timeout_ms"
                                                   : "no message arrived within idle_timeout_ms");
}
