#include "serve/options.h"

#include <string.h>
#include "base/alloc.h"
#include "base/ascii.h"
#include "base/assert.h"
#include "base/err.h"
#include "base/sizes.h"
#include "term/read.h"

static const char *const framings[FRAMING_COUNT] = {"lines", "json", "length", "raw", "http"};

static int read_framing(const uint8_t *map, size_t len, enum framing *out)
{
    const char *s;
    size_t n;
    if (!read_find_string(map, len, "framing", &s, &n))
        return ERR_FORMAT;

    for (int i = 0; i < FRAMING_COUNT; i++) {
        if (!ascii_equals(s, n, framings[i]))
            continue;
        *out = (enum framing)i;
        return 0;
    }
    return ERR_FORMAT;
}

/* An infinite timeout is omitted from the map. */
static int read_numbers(const uint8_t *map, size_t len, struct serve_options *o)
{
    int64_t port, thread, connections, pending, message, input, unsent, total;
    int64_t idle = INT64_MAX, begun = INT64_MAX, write = INT64_MAX;
    if (!read_find_int(map, len, "port", &port) || port < 0 || port > UINT16_MAX ||
        !read_find_int(map, len, "thread", &thread) || thread < 0 || thread >= THREADS_MAX ||
        !read_find_int(map, len, "max_connections", &connections) || connections < 1 ||
        !read_find_int(map, len, "max_pending", &pending) || pending < 1 ||
        !read_find_int(map, len, "max_message_bytes", &message) || message < 1 ||
        !read_find_int(map, len, "max_input_total_bytes", &input) || input < 1 ||
        !read_find_int(map, len, "max_unsent_bytes", &unsent) || unsent < 1 ||
        !read_find_int(map, len, "max_unsent_total_bytes", &total) || total < 1)
        return ERR_FORMAT;

    (void)read_find_int(map, len, "idle_timeout_ms", &idle);
    (void)read_find_int(map, len, "message_timeout_ms", &begun);
    (void)read_find_int(map, len, "write_timeout_ms", &write);

    o->port = (uint16_t)port;
    o->thread = (uint32_t)thread;
    o->max_connections = connections < UINT32_MAX ? (uint32_t)connections : UINT32_MAX;
    o->max_pending = pending < UINT32_MAX ? (uint32_t)pending : UINT32_MAX;
    o->max_message_bytes = (uint64_t)message;
    o->max_input_total_bytes = (uint64_t)input;
    o->max_unsent_bytes = (uint64_t)unsent;
    o->max_unsent_total_bytes = (uint64_t)total;
    o->idle_timeout_ms = (uint64_t)idle;
    o->message_timeout_ms = (uint64_t)begun;
    o->write_timeout_ms = (uint64_t)write;
    return 0;
}

/* Each path has a zero byte as its last byte, so the options can point to it as a C string. */
static int read_tls_files(const uint8_t *map, size_t len, struct tls_files *files)
{
    static const char *const keys[] = {"tls_cert", "tls_key", "tls_client_ca"};
    const char **paths[] = {&files->cert, &files->key, &files->ca};

    for (size_t i = 0; i < sizeof keys / sizeof *keys; i++) {
        size_t n;
        if (read_find_string(map, len, keys[i], paths[i], &n) && (n == 0 || (*paths[i])[n - 1] != '\0'))
            return ERR_FORMAT;
    }
    return !files->cert == !files->key ? 0 : ERR_FORMAT;
}

static int read_tls_sni(const uint8_t *map, size_t len, struct str *paths)
{
    if (!read_find_string(map, len, "tls_sni", &paths->s, &paths->len) || paths->len == 0)
        return 0;

    size_t count = 0;
    for (size_t i = 0; i < paths->len; i++)
        count += paths->s[i] == '\0';
    return count % 2 == 0 && paths->s[paths->len - 1] == '\0' ? 0 : ERR_FORMAT;
}

int serve_options_new(struct serve_options **out, const uint8_t *args, size_t len)
{
    struct read r, value;
    uint32_t count;
    read_init(&r, args, len);
    if (read_array(&r, &count) || count != 1)
        return ERR_FORMAT;

    struct serve_options *o = mem_zalloc(1, sizeof *o + len);
    if (!o)
        return ERR_NOMEM;

    size_t head = len - (size_t)(r.end - r.at);
    const uint8_t *map = memcpy(o->bytes, args + head, len - head); /* the options point into this copy */
    len -= head;
    atomic_init(&o->refs, 1);

    int err = read_framing(map, len, &o->framing);
    err = err ? err : read_numbers(map, len, o);
    err = err ? err : read_tls_files(map, len, &o->tls_files);
    err = err ? err : read_tls_sni(map, len, &o->tls_sni);
    if (!err && (!read_find_string(map, len, "host", &o->host.s, &o->host.len) ||
                 !read_find_string(map, len, "behavior", &o->behavior.s, &o->behavior.len) ||
                 !read_find(map, len, "args", &value) || read_skip(&value, &o->args, &o->args_len)))
        err = ERR_FORMAT;

    if (!err && read_find(map, len, "internal", &value))
        err = read_bool(&value, &o->internal);
    if (!err && read_find(map, len, "trust_trace_context", &value))
        err = read_bool(&value, &o->trusts_trace_context);

    if (err) {
        mem_free(o);
        return err;
    }

    chunk_table_init(&o->chunks);
    *out = o;
    return 0;
}

struct serve_options *serve_options_ref(struct serve_options *o)
{
    atomic_fetch_add_explicit(&o->refs, 1, memory_order_relaxed);
    return o;
}

void serve_options_unref(struct serve_options *o)
{
    /* acq_rel: all uses by other threads must happen before the memory is freed. */
    if (!o || atomic_fetch_sub_explicit(&o->refs, 1, memory_order_acq_rel) != 1)
        return;

    ASSERT(atomic_load_explicit(&o->unsent, memory_order_relaxed) == 0);
    chunk_table_fini(&o->chunks);
    mem_free(o);
}

/* Returns the size of the server's buffers. The result includes the kernel's socket buffers, which can hold
 * whole responses of a few MB for a client that does not read.
 * relaxed: the sums publish no other data. */
static uint64_t buffered_bytes(const struct serve_options *o, struct headroom *node)
{
    return atomic_load_explicit(&node->socket_bytes, memory_order_relaxed) +
           atomic_load_explicit(&o->input, memory_order_relaxed) +
           atomic_load_explicit(&o->unsent, memory_order_relaxed) +
           atomic_load_explicit(&o->chunks.memory, memory_order_relaxed);
}

/* Returns an estimate of how many bytes the clients can add to the kernel's buffers before the workers next
 * read their sockets. */
static uint64_t coming_bytes(const struct serve_options *o, struct headroom *node)
{
    uint64_t receivers = atomic_load_explicit(&o->receivers, memory_order_relaxed);
    uint64_t limit = atomic_load_explicit(&node->limit, memory_order_relaxed);
    return smaller(receivers * RECEIVE_WINDOW_BYTES, limit / RECEIVE_WINDOWS_PART);
}

static uint64_t connection_count(const struct serve_options *o)
{
    return atomic_load_explicit(&o->refs, memory_order_relaxed);
}

/* This check counts only one kind of buffered data: the input in the sockets of new connections, from which
 * the server has not read yet. If the check counted all buffers, a few stalled clients would lock out all
 * other clients. The result is always false for an `internal` listener, so that an overloaded node can still
 * be observed. */
bool serve_must_not_accept(const struct serve_options *o, struct headroom *node)
{
    uint64_t count = connection_count(o);
    uint64_t new_count = minus(count, atomic_load_explicit(&o->read_from, memory_order_relaxed));
    uint64_t socket_bytes = atomic_load_explicit(&node->socket_bytes, memory_order_relaxed);
    uint64_t unread = smaller(socket_bytes, new_count * RECEIVE_WINDOW_BYTES);
    return !o->internal && headroom_is_tight(node, count * CONNECTION_BYTES + unread, 0);
}

bool serve_must_save_memory(const struct serve_options *o, struct headroom *node)
{
    uint64_t total = connection_count(o) * CONNECTION_BYTES + buffered_bytes(o, node);
    return headroom_is_tight(node, total, coming_bytes(o, node));
}

bool serve_lacks_memory(const struct serve_options *o, struct headroom *node, uint64_t bytes)
{
    return headroom_refuses(node, bytes, buffered_bytes(o, node), coming_bytes(o, node));
}
