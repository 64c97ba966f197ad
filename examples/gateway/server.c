/* server.c - a plug-in with a behaviour that reads commands from TCP clients, one on each line. It starts no
 * thread and never blocks: `info` learns when a socket is ready, and when a reply has arrived. A client's
 * next line is read only after its reply has been written, so a fast client cannot fill the mailbox. */
#ifndef _GNU_SOURCE
#define _GNU_SOURCE /* accept4 */
#endif
#include <dozor.h>

#include <arpa/inet.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define MAX_CLIENTS 64
#define LINE_BYTES  128
#define TIMEOUT_MS  15000

struct client {
    int fd;           /* -1 if the entry is free */
    uint64_t request; /* the number of the request whose reply the client is waiting for, or 0 */
    size_t len;
    char input[LINE_BYTES];
};

struct server {
    int fd;
    dz_metric *replies, *clients, *celsius;
    dz_builder *value;
    struct client client[MAX_CLIENTS];
};

/* --- connections --- */

static void disconnect(dz_context *context, struct server *s, struct client *c)
{
    dz_context_watch_fd(context, c->fd, 0);
    close(c->fd);
    *c = (struct client){.fd = -1};
    dz_metric_inc(s->clients, -1, NULL);
}

/* Writes one line. Returns false if the client has gone, or does not read its replies. */
static bool respond(struct server *s, struct client *c, const char *result, const char *text)
{
    char line[1024];
    int len = snprintf(line, sizeof line, "%.60s: %.950s\n", result, text);
    dz_metric_inc(s->replies, 1, (const char *[]){result});
    return send(c->fd, line, (size_t)len, MSG_NOSIGNAL) == len;
}

/* --- commands --- */

static void build_condition(dz_builder *b, double celsius)
{
    dz_builder_array(b, 1);
    dz_builder_array(b, 3);
    dz_builder_string(b, "celsius");
    dz_builder_string(b, ">");
    dz_builder_number(b, celsius);
}

/* Sends the request for a command, and sets c->request. */
static int begin_command(dz_context *context, struct server *s, struct client *c, const char *line)
{
    char id[33], address[DZ_ADDRESS_MAX], rest;
    double celsius;
    dz_builder_clear(s->value);
    if (sscanf(line, "report %32s%*[ ]%lf %c", id, &celsius, &rest) == 2) {
        dz_metric_observe(s->celsius, celsius, NULL);
        dz_builder_number(s->value, celsius);
        dz_address(address, sizeof address, "sensors", id);
        return dz_context_call_address(context, address, s->value, TIMEOUT_MS, NULL, &c->request);
    }
    if (sscanf(line, "count %lf %c", &celsius, &rest) == 1) {
        build_condition(s->value, celsius);
        return dz_context_count(context, "sensors", s->value, TIMEOUT_MS, &c->request);
    }
    if (sscanf(line, "above %lf %c", &celsius, &rest) == 1) {
        dz_builder_map(s->value, 4);
        dz_builder_string(s->value, "where");
        build_condition(s->value, celsius);
        dz_builder_string(s->value, "order_by");
        dz_builder_string(s->value, "celsius");
        dz_builder_string(s->value, "descending");
        dz_builder_bool(s->value, true);
        dz_builder_string(s->value, "limit");
        dz_builder_int(s->value, 10);
        return dz_context_query(context, "sensors", s->value, &c->request);
    }
    return DZ_ERROR_INVALID_INPUT;
}

/* Handles the client's lines until it must wait for a reply or for input. Returns false to disconnect it. */
static bool serve(dz_context *context, struct server *s, struct client *c)
{
    for (char *end; (end = memchr(c->input, '\n', c->len));) {
        *end++ = 0;
        int err = begin_command(context, s, c, c->input);
        c->len -= (size_t)(end - c->input);
        memmove(c->input, end, c->len);
        if (!err)
            return true;
        bool is_unknown = err == DZ_ERROR_INVALID_INPUT;
        const char *text =
            is_unknown ? "write report ID CELSIUS, above CELSIUS or count CELSIUS" : dz_error_text(err);
        if (!respond(s, c, dz_error_name(err), text))
            return false;
    }
    return c->len < sizeof c->input && dz_context_watch_fd(context, c->fd, DZ_READABLE) == 0;
}

/* --- replies --- */

/* Appends a string field of a map to `out`. */
static void append_field(char *out, size_t size, const dz_reader *map, const char *key)
{
    dz_reader field;
    const char *text;
    size_t len, used = strlen(out);
    if (dz_reader_find(map, key, &field) && dz_reader_string(&field, &text, &len))
        snprintf(out + used, size - used, "%s%.*s", used ? " " : "", (int)len, text);
}

static bool write_reply(struct server *s, struct client *c, const dz_reader *message)
{
    char code[64] = "", text[512] = "";
    dz_reader value, rows;
    uint32_t count;
    if (dz_reader_find(message, "error", &value)) {
        append_field(code, sizeof code, &value, "code");
        append_field(text, sizeof text, &value, "message");
        return respond(s, c, code, text);
    }
    dz_reader_find(message, "value", &value);
    if (dz_reader_find(&value, "rows", &rows) && dz_reader_array(&rows, &count)) {
        for (; count > 0; count--, dz_reader_skip(&rows))
            append_field(text, sizeof text, &rows, "id");
    } else {
        dz_reader_print(&value, text, sizeof text);
    }
    return respond(s, c, "ok", text);
}

static void on_reply(dz_context *context, struct server *s, uint64_t number, const dz_reader *message)
{
    for (struct client *c = s->client; c < s->client + MAX_CLIENTS; c++) {
        if (c->request != number)
            continue;
        c->request = 0;
        if (!write_reply(s, c, message) || !serve(context, s, c))
            disconnect(context, s, c);
    }
}

/* --- sockets that are ready --- */

static struct client *find_client(struct server *s, int fd)
{
    for (struct client *c = s->client; c < s->client + MAX_CLIENTS; c++)
        if (c->fd == fd)
            return c;
    return NULL;
}

static int on_connection(dz_context *context, struct server *s)
{
    int fd = accept4(s->fd, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC);
    struct client *c = find_client(s, -1);
    if (fd >= 0 && !c) {
        close(fd);
    } else if (fd >= 0) {
        c->fd = fd;
        dz_metric_inc(s->clients, 1, NULL);
        if (!serve(context, s, c))
            disconnect(context, s, c);
    }
    return dz_context_watch_fd(context, s->fd, DZ_READABLE);
}

static void on_input(dz_context *context, struct server *s, struct client *c)
{
    ssize_t got = read(c->fd, c->input + c->len, sizeof c->input - c->len);
    bool is_open = got > 0 || (got < 0 && errno == EAGAIN);
    c->len += got > 0 ? (size_t)got : 0;
    if (!is_open || !serve(context, s, c))
        disconnect(context, s, c);
}

/* --- the behaviour --- */

static int server_info(dz_context *context, void *state, dz_reader *message)
{
    struct server *s = state;
    dz_reader type, field;
    int64_t n;
    dz_reader_find(message, "type", &type);
    if (dz_reader_is(&type, "reply") && dz_reader_find(message, "number", &field) &&
        dz_reader_int(&field, &n))
        on_reply(context, s, (uint64_t)n, message);
    if (dz_reader_is(&type, "ready") && dz_reader_find(message, "fd", &field) && dz_reader_int(&field, &n)) {
        struct client *c = find_client(s, (int)n);
        if (n == s->fd)
            return on_connection(context, s);
        if (c)
            on_input(context, s, c);
    }
    return 0;
}

/* Any call returns the port. */
static int server_call(dz_context *context, void *state, dz_reader *message, dz_from from, dz_builder *reply)
{
    struct sockaddr_in address;
    socklen_t len = sizeof address;
    (void)message, (void)from;
    if (getsockname(((struct server *)state)->fd, (struct sockaddr *)&address, &len))
        return dz_context_fail(context, DZ_ERROR_IO, strerror(errno));
    dz_builder_int(reply, ntohs(address.sin_port));
    return 0;
}

static int define_metrics(dz_host *host, struct server *s)
{
    static const char *const labels[] = {"result", NULL};
    static const double buckets[] = {-20, 0, 20, 40};
    dz_metric_options replies = {.size = sizeof replies, .type = DZ_METRIC_COUNTER, .labels = labels};
    dz_metric_options clients = {.size = sizeof clients, .type = DZ_METRIC_GAUGE, .help = "Open connections"};
    dz_metric_options celsius = {
        .size = sizeof celsius, .type = DZ_METRIC_HISTOGRAM, .buckets = buckets, .bucket_count = 4};
    int err = dz_host_define_metric(host, "gateway_replies", &replies, &s->replies);
    err = err ? err : dz_host_define_metric(host, "gateway_clients", &clients, &s->clients);
    err = err ? err : dz_host_define_metric(host, "gateway_celsius", &celsius, &s->celsius);
    return err ? err : dz_metric_set(s->clients, 0, NULL);
}

static int open_socket(dz_context *context, struct server *s, uint16_t port)
{
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(port)};
    address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    s->fd = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (s->fd < 0 || setsockopt(s->fd, SOL_SOCKET, SO_REUSEADDR, &(int){1}, sizeof(int)) ||
        bind(s->fd, (struct sockaddr *)&address, sizeof address) || listen(s->fd, MAX_CLIENTS))
        return dz_context_fail(context, DZ_ERROR_IO, strerror(errno));
    return dz_context_watch_fd(context, s->fd, DZ_READABLE);
}

static void server_free(void *state)
{
    struct server *s = state;
    for (struct client *c = s->client; c < s->client + MAX_CLIENTS; c++)
        if (c->fd >= 0)
            close(c->fd);
    if (s->fd >= 0)
        close(s->fd);
    dz_builder_free(s->value);
    free(s);
}

/* The argument is the port. */
static int server_init(dz_context *context, dz_reader *args, void **state)
{
    int64_t port;
    if (!dz_reader_array(args, NULL) || !dz_reader_int(args, &port) || port < 0 || port > UINT16_MAX)
        return dz_context_fail(context, DZ_ERROR_BAD_ARGUMENT, "the argument must be a port from 0 to 65535");
    struct server *s = *state = calloc(1, sizeof *s);
    if (!s)
        return DZ_ERROR_OUT_OF_MEMORY;
    for (struct client *c = s->client; c < s->client + MAX_CLIENTS; c++)
        c->fd = -1;
    s->value = dz_builder_new();
    int err = open_socket(context, s, (uint16_t)port);
    err = err ? err : define_metrics(dz_context_host(context), s);
    if (err)
        server_free(s);
    return err;
}

int dozor_plugin(dz_host *host)
{
    static const dz_native_behavior server = {
        .size = sizeof server,
        .init = server_init,
        .call = server_call,
        .info = server_info,
        .free_state = server_free,
    };
    return dz_host_register_behavior(host, "gateway_server", &server);
}
