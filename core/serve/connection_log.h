/* connection_log.h - the log lines of a connection. A server logs each topic at a limited rate, however
 * many connections it has.
 * Threads: the connection's worker. */
#ifndef SERVE_CONNECTION_LOG_H
#define SERVE_CONNECTION_LOG_H

#include "serve/connection_state.h"

/* Logs that the connection is closed because it has exceeded the limit that `why` describes. */
void connection_log_limit(const struct connection *c, enum serve_topic topic, const char *why);
/* Logs a warning about a mistake of the application, such as an invalid response. */
void connection_log_mistake(const struct connection *c, enum serve_topic topic, const char *text);
/* Logs a TLS failure. It is not a warning, because scanners cause such failures on any public port. */
void connection_log_tls_failure(const struct connection *c, const char *why);
/* Logs which timeout has expired. An idle connection of a stopping server is not logged. */
void connection_log_timeout(const struct connection *c);

#endif
