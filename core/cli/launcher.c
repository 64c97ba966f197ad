#include "cli/launcher.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/alloc.h"
#include "base/err.h"
#include "cli/attributes.h"
#include "cli/check.h"
#include "cli/check_config.h"
#include "cli/node_config.h"
#include "vm/eval.h"

/* Builds the list of how long to wait for each node to stop. */
static void build_stop_times(struct build *b, const struct up_settings *up, const struct cli_host *options)
{
    build_array(b, (uint32_t)up->node_count);
    for (size_t i = 0; i < up->node_count; i++) {
        struct host_settings host;
        node_config_host(&host, up, &up->nodes[i]);
        node_config_override(&host, &options->given);
        build_int(b, (int64_t)(host.shutdown_timeout_ms + LAUNCHER_SLACK_MS));
    }
}

static void build_message(struct build *b, const struct buf *config, const struct cli_host *options)
{
    struct build message = BUILD_EMPTY;
    build_map(&message, 2);
    build_kraw(&message, "config", config->data, config->len);
    build_key(&message, "options");
    string_list_write(&message, &options->given);

    build_string(b, (const char *)message.buf->data, message.buf->len);
    build_fini(&message);
}

static int check_supervisors(const char *path, const struct up_settings *up, const struct buf *config)
{
    return check_config_supervisors(&(struct config_check){path, config, up, .is_start = true});
}

int launcher_run(const char *program, const char *path, const struct cli_host *host)
{
    struct up_settings up = {0};
    struct buf config;
    struct build b = BUILD_EMPTY;
    buf_init(&config);

    int code = cli_read_config(path, "", &up, &config);
    code = code ? code : node_config_check_launch(path, &up, &host->given);
    code = code ? code : cli_check_files(path, &up, NULL);
    code = code ? code : check_supervisors(path, &up, &config);

    if (!code) {
        if (isatty(STDERR_FILENO)) /* the nodes write to pipes, but their output ends up on a terminal */
            setenv("CLICOLOR_FORCE", "1", 0);

        build_map(&b, 5);
        build_kstring(&b, "program", program);
        build_kstring(&b, "path", path);
        build_kraw(&b, "config", config.data, config.len);
        build_key(&b, "message");
        build_message(&b, &config, host);
        build_key(&b, "stop_ms");
        build_stop_times(&b, &up, host);

        code = cli_run_lua("dozor.cli.up", &b);
    }

    buf_fini(&config);
    build_fini(&b);
    up_settings_fini(&up);
    return code;
}

static int read_all(struct buf *out, int fd)
{
    for (;;) {
        int err = buf_reserve(out, 4096);
        if (err)
            return err;

        ssize_t n = read(fd, out->data + out->len, 4096);
        if (n < 0 && errno == EINTR)
            continue;
        if (n <= 0)
            return n == 0 ? OK : ERR_IO;
        out->len += (size_t)n;
    }
}

static void swap(struct term_copy *a, struct term_copy *b)
{
    struct term_copy was_a = *a;
    *a = *b;
    *b = was_a;
}

/* Finds a node by its id, or else by its name, because a config may choose new ports at each evaluation. */
static struct up_node *find_again(const struct up_settings *up, const char *id)
{
    struct up_node *namesake = NULL;
    for (size_t i = 0; i < up->node_count; i++) {
        if (strcmp(up->nodes[i].id, id) == 0)
            return &up->nodes[i];
        if (!namesake && strncmp(up->nodes[i].id, id, strcspn(id, "@") + 1) == 0)
            namesake = &up->nodes[i];
    }
    return namesake;
}

/* Replaces the supervisors of `up` with those of a later value of the config. A node that is not listed there
 * keeps its own. */
static int take_supervisors(struct up_settings *up, const char *path, const char *id, const uint8_t *data,
                            size_t len)
{
    struct up_settings later = {0};
    int code = cli_parse_config(path, "", &later, data, len);
    swap(&up->supervisors, &later.supervisors);
    swap(&up->shared_supervisors, &later.shared_supervisors);

    struct up_node *node = code ? NULL : find_again(up, id), *same = code ? NULL : find_again(&later, id);
    if (node && same)
        swap(&node->supervisors, &same->supervisors);

    up_settings_fini(&later);
    return code;
}

struct message {
    struct term_copy config;
    struct string_list options;
};

static const struct field message_fields[] = {
    {"config", FIELD_TERM, .at = offsetof(struct message, config)},
    {"options", FIELD_STRINGS, .at = offsetof(struct message, options)},
};

int launcher_read(int fd, const char *path, const char *id, struct up_settings *up, struct buf *value,
                  struct string_list *options)
{
    struct message m = {0};
    struct field_error error;
    struct fields x;
    struct read r;
    struct buf bytes;

    buf_init(&bytes);
    bytes.limit = TERM_MAX_BYTES;
    int err = read_all(&bytes, fd);
    close(fd);

    fields_init(&x, &error, ERR_FORMAT, "");
    read_init(&r, bytes.data, bytes.len);
    err = err ? err : fields_read(&x, &r, message_fields, 2, &m, NULL);
    err = err ? err : buf_append(value, m.config.data, m.config.len);

    int code = err ? cli_fail(EXIT_FAILED, "cannot read the node's configuration from the launcher")
                   : cli_parse_config(path, "", up, m.config.data, m.config.len);
    if (!code && !read_at_end(&r))
        code = take_supervisors(up, path, id, r.at, (size_t)(r.end - r.at));

    string_list_fini(options);
    *options = m.options;
    mem_free(m.config.data);
    buf_fini(&bytes);
    return code;
}

/* --- evaluating the config again --- */

/* A node's request during a reload. */
struct request {
    char *node;
    struct string_list behaviors, plugins; /* of the node's options, like `attributes` */
    struct term_copy attributes;
    struct string_list unchanged, removed;
};

static const struct field request_fields[] = {
    {"node", FIELD_STRING, .at = offsetof(struct request, node)},
    {"behaviors", FIELD_STRINGS, .at = offsetof(struct request, behaviors)},
    {"plugins", FIELD_STRINGS, .at = offsetof(struct request, plugins)},
    {"attributes", FIELD_TERM, .at = offsetof(struct request, attributes)},
    {"unchanged", FIELD_STRINGS, .at = offsetof(struct request, unchanged)},
    {"removed", FIELD_STRINGS, .at = offsetof(struct request, removed)},
};
#define REQUEST_FIELDS (sizeof request_fields / sizeof request_fields[0])

static int read_request(struct request *request, int fd)
{
    struct field_error error;
    struct fields x;
    struct read r;
    struct buf bytes;
    buf_init(&bytes);
    int err = read_all(&bytes, fd);

    fields_init(&x, &error, ERR_FORMAT, "");
    read_init(&r, bytes.data, bytes.len);
    if (!err && bytes.len > 0)
        err = fields_read(&x, &r, request_fields, REQUEST_FIELDS, request, NULL);

    buf_fini(&bytes);
    return err ? cli_fail(EXIT_FAILED, "cannot read the node's request") : 0;
}

/* Runs the checks of the node's start. A node that the config no longer lists has only the common files. */
static int check_for_node(const char *path, struct up_settings *up, const struct buf *config,
                          struct request *request)
{
    struct up_node *node = find_again(up, request->node);
    struct term_copy *attributes =
        node && node->attributes.data ? &node->attributes : &up->cluster.attributes;
    int err = request->attributes.data ? attributes_merge(attributes, &request->attributes) : OK;
    for (size_t i = 0; i < request->plugins.count && !err; i++)
        err = string_list_push(&up->plugins, request->plugins.items[i], strlen(request->plugins.items[i]));
    if (err)
        return cli_fail(EXIT_FAILED, "%s", err_text(err));

    int code = cli_check_files(path, up, node ? node : &(struct up_node){0});
    struct config_check check = {path,
                                 config,
                                 up,
                                 .is_start = true,
                                 .only = node,
                                 .directories = request->behaviors,
                                 .unchanged = request->unchanged,
                                 .removed = request->removed};
    return code ? code : check_config_supervisors(&check);
}

static int evaluate(const char *path, struct request *request, struct buf *config)
{
    struct up_settings up = {0};
    int code = cli_read_config(path, "", &up, config);
    if (!code)
        code =
            request->node ? check_for_node(path, &up, config, request) : check_supervisors(path, &up, config);
    up_settings_fini(&up);
    return code;
}

int launcher_evaluate(int fd, const char *path)
{
    struct request request = {0};
    struct buf config;
    buf_init(&config);
    fcntl(fd, F_SETFD, FD_CLOEXEC);

    int code = read_request(&request, fd);
    code = code ? code : evaluate(path, &request, &config);
    if (!code && write(fd, config.data, config.len) != (ssize_t)config.len)
        code = cli_fail(EXIT_FAILED, "cannot pass the config on: %s", strerror(errno));

    buf_fini(&config);
    fields_free(request_fields, REQUEST_FIELDS, &request);
    return code;
}
