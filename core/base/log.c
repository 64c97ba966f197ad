/* Messages and values come from scripts and peers, so control characters are escaped to keep each entry on
 * one line. Times are in UTC, so that a simulated run prints the same output everywhere. */
#include "base/log.h"

#include <errno.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/buf.h"
#include "base/line_queue.h"
#include "base/utf8.h"

#define MAX_FIELDS       24
#define USUAL_LINE_BYTES 512u
#define MAX_VALUE_BYTES  (16u * 1024u) /* longer messages and values are truncated with "..." */

static const char *const level_names[] = {"debug", "info", "warn", "error", "off"};

#define LEVEL_COUNT (sizeof level_names / sizeof level_names[0])

int log_level_from_name(const char *name)
{
    for (size_t i = 0; name && i < LEVEL_COUNT; i++)
        if (strcmp(level_names[i], name) == 0)
            return (int)i;
    return -1;
}

const char *log_level_name(enum log_level level)
{
    ASSERT((size_t)level < LEVEL_COUNT);
    return level_names[level];
}

void log_write(const struct log *log, enum log_level level, const char *text, const struct log_field *fields,
               size_t count)
{
    ASSERT(level < LOG_OFF);
    if (!log || !log->sink || level < log->level)
        return;
    log->sink(log->ctx, level, text, fields, count);
}

/* A NULL value also ends the list, so that a missing value cannot make us read past the arguments. */
void log_fields(const struct log *log, enum log_level level, const char *text, ...)
{
    if (!log || !log->sink || level < log->level)
        return;

    struct log_field fields[MAX_FIELDS];
    size_t count = 0;
    va_list args;
    va_start(args, text);
    while (count < MAX_FIELDS) {
        const char *name = va_arg(args, const char *);
        if (!name)
            break;
        const char *value = va_arg(args, const char *);
        /* A "#" before the name, which LOG_NUMBER adds, marks the value as a number. */
        bool is_number = *name == '#' && value && *value && !value[strspn(value, "0123456789")];
        fields[count++] = (struct log_field){name + (*name == '#'), value ? value : "", is_number};
        if (!value)
            break;
    }
    va_end(args);

    log_write(log, level, text, fields, count);
}

/* A log line under construction. After the first failed append, further appends do nothing. */
struct line {
    struct buf buf;
    int err;
    char node[LOG_NODE_MAX]; /* the writer, or "" */
};

static void put(struct line *l, const char *s, size_t len)
{
    if (!l->err)
        l->err = buf_append(&l->buf, s, len);
}

static void put_text(struct line *l, const char *s)
{
    put(l, s, strlen(s));
}

static void put_escape(struct line *l, unsigned char c, bool json)
{
    char text[8];
    if (c == '\n')
        put(l, "\\n", 2);
    else if (c == '\t')
        put(l, "\\t", 2);
    else if (c == '\r')
        put(l, "\\r", 2);
    else if (c == '"' || c == '\\')
        put(l, (char[]){'\\', (char)c}, 2);
    else
        put(l, text, (size_t)snprintf(text, sizeof text, json ? "\\u%04x" : "\\x%02x", c));
}

/* Escapes the character or the invalid byte at `at`, and returns its length. In text format, each byte
 * becomes a hex escape. JSON cannot represent raw bytes, so an invalid one becomes U+FFFD there. */
static size_t put_unprintable(struct line *l, const unsigned char *at, bool json)
{
    char text[8];
    if (*at < 0x80 || !json) {
        put_escape(l, *at, json);
        return 1;
    }

    size_t len = utf8_len(at, UTF8_MAX_BYTES);
    put(l, text, (size_t)snprintf(text, sizeof text, "\\u%04x", len ? utf8_code_point(at, len) : 0xfffdu));
    return len ? len : 1;
}

/* Writes `s` with control characters and invalid UTF-8 escaped. If `quotes` is set, quotes and backslashes
 * are escaped too. */
static void put_escaped(struct line *l, const char *s, bool quotes, bool json)
{
    const unsigned char *at = (const unsigned char *)s;
    const unsigned char *stop = at + MAX_VALUE_BYTES;
    while (*at && at < stop && !l->err) {
        const unsigned char *from = at;
        size_t len;
        while (at < stop && !(quotes && (*at == '"' || *at == '\\')) &&
               (len = utf8_printable_len(at, UTF8_MAX_BYTES)) > 0)
            at += len;
        put(l, (const char *)from, (size_t)(at - from));

        if (at >= stop || !*at)
            break;
        at += put_unprintable(l, at, json);
    }

    if (*at)
        put_text(l, "...");
}

static void put_quoted(struct line *l, const char *s, bool json)
{
    put(l, "\"", 1);
    put_escaped(l, s, true, json);
    put(l, "\"", 1);
}

static bool needs_quotes(const char *s)
{
    if (!*s)
        return true;
    for (; *s; s++)
        if (*s == ' ' || *s == '"' || *s == '=' || *s == '\\' || (unsigned char)*s < 0x20 || *s == 0x7f)
            return true;
    return false;
}

/* Writes a key or a value in the text format. The key or value is quoted if it could otherwise be mistaken
 * for several fields. */
static void put_word(struct line *l, const char *s)
{
    if (needs_quotes(s))
        put_quoted(l, s, false);
    else
        put_escaped(l, s, false, false);
}

#define LONG_VALUE 60 /* on a terminal, longer or multi-line values are printed below the log line */

static bool is_long(const char *value)
{
    return strlen(value) > LONG_VALUE || strchr(value, '\n');
}

/* Writes `value` escaped, except that `line_break` and `tab` replace those two characters. */
static void put_lines(struct line *l, const char *value, const char *line_break, const char *tab)
{
    while (*value) {
        char text[512];
        size_t len = strcspn(value, "\n\t");
        size_t part = len < sizeof text ? len : sizeof text - 1;
        memcpy(text, value, part);
        text[part] = '\0';
        put_escaped(l, text, false, false);

        value += part;
        if (part == len && *value)
            put_text(l, *value++ == '\n' ? line_break : tab);
    }
}

/* Writes a field as an indented block. The name is omitted for a traceback, which has its own heading. */
static void put_block(struct line *l, const char *name, const char *value)
{
    put(l, "\n    ", 5);
    if (strcmp(name, "traceback") != 0) {
        put_word(l, name);
        put(l, ": ", 2);
    }
    put_lines(l, value, "\n    ", "  ");
}

static const char *const colours[] = {"\33[2m", "\33[32m", "\33[33m", "\33[1;31m"}; /* by level */

static void text_head(struct line *l, bool terminal, uint64_t ms, enum log_level level)
{
    /* snprintf would take a quarter of the time of a short line. */
    static const unsigned units_ms[] = {36000000, 3600000, 0, 600000, 60000, 0, 10000, 1000, 0, 100, 10, 1};
    char clock[] = "00:00:00.000 ";
    unsigned left = (unsigned)(ms % 86400000u);
    for (size_t i = 0; i < sizeof units_ms / sizeof units_ms[0]; i++) {
        if (units_ms[i]) {
            clock[i] = (char)('0' + left / units_ms[i]);
            left %= units_ms[i];
        }
    }
    put_text(l, clock);

    const char *name = log_level_name(level);
    put_text(l, terminal ? colours[level] : "");
    put_text(l, name);
    put_text(l, strlen(name) < 5 ? " " : "");
    put_text(l, terminal ? "\33[0m " : " ");
}

static void text_line(struct line *l, bool terminal, const char *text, const struct log_field *fields,
                      size_t count)
{
    put_escaped(l, text, false, false);
    for (size_t i = 0; i < count; i++) {
        const char *value = fields[i].value ? fields[i].value : "";
        if (terminal && is_long(value))
            continue;

        put_text(l, *l->node && strcmp(fields[i].name, "node") == 0 ? " _" : " ");
        put_word(l, fields[i].name);
        put(l, "=", 1);
        put_word(l, value);
    }

    if (*l->node) {
        put_text(l, " node=");
        put_escaped(l, l->node, false, false);
    }

    for (size_t i = 0; terminal && i < count; i++)
        if (fields[i].value && is_long(fields[i].value))
            put_block(l, fields[i].name, fields[i].value);
}

/* A field with the name of a key that every JSON line has is prefixed with "_". */
static bool is_reserved(const char *name)
{
    return strcmp(name, "time") == 0 || strcmp(name, "level") == 0 || strcmp(name, "text") == 0 ||
           strcmp(name, "node") == 0;
}

static void json_line(struct line *l, uint64_t ms, enum log_level level, const char *text,
                      const struct log_field *fields, size_t count)
{
    char head[96];
    struct tm tm;
    time_t seconds = (time_t)(ms / 1000u);
    memset(&tm, 0, sizeof tm);
    gmtime_r(&seconds, &tm);

    size_t len = strftime(head, sizeof head, "{\"time\":\"%Y-%m-%dT%H:%M:%S", &tm);
    put(l, head, len);
    put(l, head,
        (size_t)snprintf(head, sizeof head, ".%03uZ\",\"level\":\"%s\",\"text\":", (unsigned)(ms % 1000u),
                         log_level_name(level)));
    put_quoted(l, text, true);

    for (size_t i = 0; i < count; i++) {
        put_text(l, is_reserved(fields[i].name) ? ",\"_" : ",\"");
        put_escaped(l, fields[i].name, true, true);
        put(l, "\":", 2);

        /* A value that must be truncated is no longer valid JSON, so it is written as a string. */
        if (fields[i].is_json && strlen(fields[i].value) <= MAX_VALUE_BYTES)
            put_escaped(l, fields[i].value, false, true);
        else
            put_quoted(l, fields[i].value ? fields[i].value : "", true);
    }

    if (*l->node) {
        put_text(l, ",\"node\":");
        put_quoted(l, l->node, true);
    }
    put(l, "}", 1);
}

void log_fd_set_node(struct log_fd *to, const char *node)
{
    pthread_mutex_lock(&to->lock);
    snprintf(to->node, sizeof to->node, "%s", node);
    pthread_mutex_unlock(&to->lock);
}

static void copy_node(struct line *l, struct log_fd *to)
{
    pthread_mutex_lock(&to->lock);
    memcpy(l->node, to->node, sizeof l->node);
    pthread_mutex_unlock(&to->lock);
}

int log_format_line(struct buf *out, struct log_fd *to, enum log_level level, const char *text,
                    const struct log_field *fields, size_t count)
{
    struct line l = {.buf = *out};
    copy_node(&l, to);
    if (to->json)
        json_line(&l, env_wall_ms(to->env), level, text, fields, count);
    else
        text_line(&l, false, text, fields, count);
    *out = l.buf;
    return l.err;
}

int log_format_text(struct buf *out, const char *text, const struct log_field *fields, size_t count)
{
    struct line l = {.buf = *out};
    text_line(&l, true, text, fields, count);
    *out = l.buf;
    return l.err;
}

/* Without a queue, each line is a single write, so lines of different threads do not mix unless a pipe is
 * full. */
static void write_out(const struct log_fd *to, const uint8_t *data, size_t len)
{
    if (to->queue) {
        line_queue_push(to->queue, data, len);
        return;
    }

    while (len > 0) {
        ssize_t n = write(to->fd, data, len);
        if (n < 0 && errno == EINTR)
            continue;
        if (n <= 0)
            return;
        data += n;
        len -= (size_t)n;
    }
}

static void write_line(struct log_fd *to, enum log_level level, const char *text,
                       const struct log_field *fields, size_t count)
{
    struct line l = {.err = 0};
    uint64_t ms = env_wall_ms(to->env);
    buf_init(&l.buf);
    l.err = buf_reserve(&l.buf, USUAL_LINE_BYTES);
    copy_node(&l, to);

    if (to->json) {
        json_line(&l, ms, level, text, fields, count);
    } else {
        text_head(&l, to->terminal, ms, level);
        text_line(&l, to->terminal, text, fields, count);
    }
    put(&l, "\n", 1);

    if (!l.err)
        write_out(to, l.buf.data, l.buf.len);
    buf_fini(&l.buf);
}

/* Logs how many lines were dropped while the reader was not keeping up. */
static void report_dropped(struct log_fd *to)
{
    char count[24];
    size_t dropped = to->queue ? line_queue_take_dropped(to->queue) : 0;
    if (!dropped)
        return;

    snprintf(count, sizeof count, "%zu", dropped);
    write_line(to, LOG_WARN, "log lines were dropped because the log's reader was too slow",
               &(struct log_field){.name = "lines", .value = count, .is_json = true}, 1);
}

static void fd_sink(void *ctx, enum log_level level, const char *text, const struct log_field *fields,
                    size_t count)
{
    struct log_fd *to = ctx;
    report_dropped(to);
    write_line(to, level, text, fields, count);
}

void log_fd_end(struct log_fd *to)
{
    if (to->queue)
        line_queue_make_room(to->queue);
    report_dropped(to);
}

void log_fd_failure(struct log_fd *to, const char *what, const char *traceback)
{
    struct line l = {.err = 0};
    log_fd_end(to);
    if (to->json) {
        fd_sink(to, LOG_ERROR, what, &(struct log_field){.name = "traceback", .value = traceback},
                *traceback ? 1 : 0);
        return;
    }

    buf_init(&l.buf);
    put_text(&l, "dozor: ");
    put_lines(&l, what, "\n", "\t");
    put_text(&l, "\n");
    put_lines(&l, traceback, "\n", "\t");
    put_text(&l, *traceback ? "\n" : "");

    if (!l.err)
        write_out(to, l.buf.data, l.buf.len);
    buf_fini(&l.buf);
}

uint64_t log_backlog(const struct log *log, uint64_t *done)
{
    const struct log_fd *to = log->sink == fd_sink ? log->ctx : NULL;
    *done = 0;
    return to && to->queue ? line_queue_backlog(to->queue, done) : 0;
}

void log_init_fd(struct log *log, struct log_fd *to, enum log_level level)
{
    ASSERT(to->env);
    to->terminal = (isatty(to->fd) || getenv("CLICOLOR_FORCE")) && !getenv("NO_COLOR");
    log->sink = fd_sink;
    log->ctx = to;
    log->level = level;
}
