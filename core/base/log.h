/* log.h - a leveled, structured log with one sink.
 * Owns:    only the log level; the sink owns the output destination.
 * Threads: any.
 * Fails:   never; a line that cannot be written is lost.
 * Fields are pairs of strings, a name and a value:
 * log_info(log, "link closed", "peer_node", id, "reason", why, NULL). */
#ifndef BASE_LOG_H
#define BASE_LOG_H

#include <pthread.h>
#include <stddef.h>
#include <stdint.h>
#include "base/buf.h"
#include "base/env.h"

#define LOG_NODE_MAX 328 /* bytes of a node id, with its terminating zero */

struct line_queue;

enum log_level { LOG_DEBUG, LOG_INFO, LOG_WARN, LOG_ERROR, LOG_OFF };

struct log_field {
    const char *name;
    const char *value;
    bool is_json; /* the value is JSON (a number, boolean or table); a JSON log includes it verbatim */
};

typedef void (*log_sink)(void *ctx, enum log_level level, const char *text, const struct log_field *fields,
                         size_t count);

struct log {
    log_sink sink;
    void *ctx;
    enum log_level level; /* lines below this level are dropped */
};

/* A sink that writes text lines to a file descriptor:
 * "12:34:56.789 info  link closed peer_node=a@127.0.0.1:1 reason=eof node=b@127.0.0.1:2".
 * On a terminal the level is coloured, and long values are printed on separate lines. */
struct log_fd {
    int fd;
    int json;      /* write one JSON object per line instead of text */
    bool terminal; /* set by log_init_fd; the environment variables NO_COLOR and CLICOLOR_FORCE override it */
    const struct env *env;
    struct line_queue *queue; /* if NULL, the calling thread writes the line itself */
    pthread_mutex_t lock;     /* guards `node` */
    char node[LOG_NODE_MAX];  /* see log_fd_set_node */
};
/* Ends each later line with the field `node`, which names its writer. */
void log_fd_set_node(struct log_fd *to, const char *node);
void log_init_fd(struct log *log, struct log_fd *to, enum log_level level);
/* Like line_queue_backlog. A log without a queue has no backlog. */
uint64_t log_backlog(const struct log *log, uint64_t *done);
/* Logs how many lines were dropped because the reader was too slow. Call this at shutdown, when there may be
 * no later log line to report the count. */
void log_fd_end(struct log_fd *to);
/* Logs the fatal error that ends the program, regardless of the log level. In text format, writes the message
 * and the unmodified traceback. In JSON format, writes one line at level error. `traceback` may be "". */
void log_fd_failure(struct log_fd *to, const char *what, const char *traceback);

/* Appends the line that the standard sink would write, without the newline. The text format also omits the
 * time and level. Returns 0 or ERR_NOMEM. */
int log_format_line(struct buf *out, struct log_fd *to, enum log_level level, const char *text,
                    const struct log_field *fields, size_t count);

/* Appends the entry in human-readable form: without time and level, and with long values on separate
 * lines. */
int log_format_text(struct buf *out, const char *text, const struct log_field *fields, size_t count);

/* Returns the level named debug, info, warn, error or off. Returns -1 for any other name. */
int log_level_from_name(const char *name);
const char *log_level_name(enum log_level level);

void log_write(const struct log *log, enum log_level level, const char *text, const struct log_field *fields,
               size_t count);
/* The variable arguments are name, value, ..., NULL. */
void log_fields(const struct log *log, enum log_level level, const char *text, ...) __attribute__((sentinel));

/* A field that is left out if `value` is NULL. It must be the last field. */
#define LOG_IF(name, value) (value) ? (name) : NULL, (value)

/* A field whose value is a number in decimal digits, which a JSON log does not quote. Any other value, such as
 * "infinity", remains a string. */
#define LOG_NUMBER(name, value) "#" name, (value)

#define log_debug(log, ...) log_fields(log, LOG_DEBUG, __VA_ARGS__)
#define log_info(log, ...)  log_fields(log, LOG_INFO, __VA_ARGS__)
#define log_warn(log, ...)  log_fields(log, LOG_WARN, __VA_ARGS__)
#define log_error(log, ...) log_fields(log, LOG_ERROR, __VA_ARGS__)

#endif
