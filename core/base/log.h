/* log.h - a leveled, structured log with one sink.
 * Owns:    nothing but the level; the sink owns where lines go.
 * Threads: any.
 * Fails:   never; a line that cannot be written is lost.
 * Fields are pairs of name and text: log_info(log, "link closed", "peer", id, "reason", why, NULL). */
#ifndef BASE_LOG_H
#define BASE_LOG_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include "base/buf.h"
#include "base/env.h"

struct log_queue;

enum log_level { LOG_DEBUG, LOG_INFO, LOG_WARN, LOG_ERROR, LOG_OFF };

struct log_field {
    const char *name;
    const char *value;
    bool is_json; /* the value is JSON: a number, a boolean, a table. A JSON log has it as it is */
};

typedef void (*log_sink)(void *ctx, enum log_level level, const char *text, const struct log_field *fields,
                         size_t count);

struct log {
    log_sink sink;
    void *ctx;
    enum log_level level; /* lines below it are dropped */
};

/* Text lines to a file descriptor: "12:34:56.789 info  link closed peer=a@127.0.0.1:1 reason=eof". On a terminal the level
 * has a colour, and long values have lines of their own. */
struct log_fd {
    int fd;
    int json;      /* one JSON object per line instead */
    bool terminal; /* found out by log_init_fd; the variables NO_COLOR and CLICOLOR_FORCE change it */
    const struct env *env;
    struct log_queue *queue; /* NULL: the thread that logs writes the line */
};
void log_init_fd(struct log *log, struct log_fd *to, enum log_level level);
/* When no line may follow: tells how many were dropped for a reader that is behind. */
void log_fd_end(const struct log_fd *to);
/* The failure that ends a program, whatever the level: for people, with its traceback as it is; in a JSON log as an
 * error line. `traceback` may be "". */
void log_fd_failure(struct log_fd *to, const char *what, const char *traceback);

/* Appends the line that the standard sink would write, without its end; a text line without time and level, too. 0 or
 * ERR_NOMEM. */
int log_format_line(struct buf *out, bool json, uint64_t wall_ms, enum log_level level, const char *text,
                    const struct log_field *fields, size_t count);

/* Appends it for people: without time and level, long values on lines of their own. */
int log_format_text(struct buf *out, const char *text, const struct log_field *fields, size_t count);

/* -1 when the name is none of debug, info, warn, error, off. */
int log_level_from_name(const char *name);
const char *log_level_name(enum log_level level);

void log_write(const struct log *log, enum log_level level, const char *text, const struct log_field *fields,
               size_t count);
/* name, value, ... , NULL */
void log_fields(const struct log *log, enum log_level level, const char *text, ...) __attribute__((sentinel));

#define log_debug(log, ...) log_fields(log, LOG_DEBUG, __VA_ARGS__)
#define log_info(log, ...)  log_fields(log, LOG_INFO, __VA_ARGS__)
#define log_warn(log, ...)  log_fields(log, LOG_WARN, __VA_ARGS__)
#define log_error(log, ...) log_fields(log, LOG_ERROR, __VA_ARGS__)

#endif
