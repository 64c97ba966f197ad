/* link.c - fuzzes whole connections. The target runs the hub and the layers below it on fake sockets, which are memory buffers.
 * The first input byte selects the kind of connection, the second sets the chunk size, and the rest is the received data. On an
 * established connection, the data arrives after a valid handshake. */
#include <string.h>
#include "base/alloc.h"
#include "base/assert.h"
#include "base/err.h"
#include "fuzz.h"
#include "net/hello.h"
#include "net/operations.h"
#include "../support/connections.h"

#define SELF "b@127.0.0.1:2"
#define PEER "a@127.0.0.1:1"

enum sort {
    ACCEPTED,
    ACCEPTED_TLS,
    DIALLED,
    DIALLED_TLS,
    ESTABLISHED, /* the handshake is complete, so all frame types are allowed */
};

struct fake {
    struct conn base;
    struct buf out;
    bool gone;
};

struct bench {
    struct hub hub;
    struct port port;
    struct env env;
    struct transport_events events;
    struct fake *conns[8];
    unsigned count;
    bool attention;
    uint64_t now_ms;
    uint64_t seed;
    uint64_t peer;
    uint64_t bytes;
};

static struct fake *fake_of(struct conn *conn)
{
    return container_of(conn, struct fake, base);
}

/* --- time and events --- */

static uint64_t bench_now(void *ctx)
{
    return ((struct bench *)ctx)->now_ms * 1000000u;
}

static uint64_t bench_random(void *ctx)
{
    struct bench *b = ctx;
    b->seed = b->seed * 6364136223846793005u + 1442695040888963407u;
    return b->seed >> 7;
}

static void on_up(void *ctx, uint64_t peer, const struct peer_info *info, bool resumed)
{
    struct bench *b = ctx;
    FUZZ_CHECK(peer && info->id[0] && !resumed == (peer != b->peer));
    b->peer = peer;
}

static void on_closed(void *ctx, uint64_t peer, enum peer_closed why)
{
    FUZZ_CHECK(peer == ((struct bench *)ctx)->peer && peer_closed_name(why)[0]);
}

static void on_message(void *ctx, uint64_t peer, uint64_t key, const uint8_t *data, size_t len,
                       struct buf *block)
{
    (void)block;
    struct bench *b = ctx;
    FUZZ_CHECK(peer == b->peer && len <= NET_MAX_MESSAGE);
    for (size_t i = 0; i < len; i++)
        b->bytes += data[i] + key;
}

static void on_urgent(void *ctx, uint64_t peer, const uint8_t *data, size_t len)
{
    on_message(ctx, peer, 0, data, len, NULL);
}

static void on_failed(void *ctx, const char *id, const char *address, enum refusal why, uint64_t known,
                      const char *detail)
{
    (void)ctx;
    (void)id;
    (void)known;
    (void)detail;
    FUZZ_CHECK(address && refusal_name(why)[0]);
}

/* --- sockets --- */

static struct fake *fake_new(struct bench *b)
{
    struct fake *f = b->count < 8 ? mem_zalloc(1, sizeof *f) : NULL;
    if (!f)
        return NULL;
    buf_init(&f->out);
    b->conns[b->count++] = f;
    return f;
}

static struct conn *port_dial(void *ctx, const char *host, uint16_t port)
{
    (void)host;
    (void)port;
    struct fake *f = fake_new(ctx);
    return f ? &f->base : NULL;
}

static void port_write(struct conn *conn)
{
    struct buf bytes;
    if (conn->writing || !conn_take_output(conn, &bytes))
        return;
    conn->writing = true; /* settle() completes the write */
    FUZZ_CHECK(buf_append(&fake_of(conn)->out, bytes.data, bytes.len) == 0);
    buf_fini(&bytes);
}

static void port_finish(struct conn *conn)
{
    (void)conn;
}

static void port_close(struct conn *conn)
{
    FUZZ_CHECK(!fake_of(conn)->gone);
    fake_of(conn)->gone = true;
}

static void port_wake_in(void *ctx, uint64_t ms)
{
    (void)ctx;
    (void)ms;
}

static long port_try_write(void *conn, const void *data, size_t len)
{
    FUZZ_CHECK(buf_append(&fake_of(conn)->out, data, len) == 0);
    return (long)len;
}

static void port_attention(void *conn)
{
    struct conn *c = conn;
    atomic_store_explicit(&c->attention, true, memory_order_release);
    container_of(c->hub, struct bench, hub)->attention = true;
}

static void settle(struct bench *b)
{
    bool any = true;
    while (any) {
        any = b->attention;
        b->attention = false;
        if (any)
            hub_attention(&b->hub);
        for (unsigned i = 0; i < b->count; i++) {
            if (b->conns[i]->gone || !b->conns[i]->base.writing)
                continue;
            b->conns[i]->base.writing = false;
            conn_written(&b->conns[i]->base);
            any = true;
        }
    }
}

/* --- the node --- */

static void bench_open(struct bench *b, bool secured)
{
    static const char secret[] = "fuzzfuzzfuzzfuzzfuzzfuzzfuzzfuzz";
    struct tls_context *tls = NULL;
    *b = (struct bench){.now_ms = 1000, .seed = 5};
    b->env = (struct env){.now_ns = bench_now, .wall_ms = bench_now, .random = bench_random, .ctx = b};
    b->events = (struct transport_events){.peer_up = on_up,
                                          .peer_closed = on_closed,
                                          .message = on_message,
                                          .urgent = on_urgent,
                                          .handshake_failed = on_failed};
    b->port = (struct port){.dial = port_dial,
                            .write = port_write,
                            .finish = port_finish,
                            .close = port_close,
                            .drain = port_finish,
                            .wake_in = port_wake_in,
                            .link = {.try_write = port_try_write, .attention = port_attention},
                            .ctx = b};
    struct transport_uv_config config = {.env = &b->env, .events = &b->events, .ctx = b, .host_id = 2};
    if (secured)
        FUZZ_CHECK(tls_context_new_secret(&tls, secret, sizeof secret - 1) == 0);
    FUZZ_CHECK(hub_init(&b->hub, &hub_operations, &config, tls, &b->port) == 0);
    FUZZ_CHECK(hub_start(&b->hub, SELF, 9) == 0);
}

static void bench_close(struct bench *b)
{
    for (int i = 0; i < 3; i++) { /* lets all deadlines expire, including those of new dials */
        b->now_ms += 10000;
        hub_tick(&b->hub);
        settle(b);
    }
    hub_close(&b->hub);
    for (unsigned i = 0; i < b->count; i++) {
        FUZZ_CHECK(b->conns[i]->gone);
        conn_fini(&b->conns[i]->base);
        buf_fini(&b->conns[i]->out);
        mem_free(b->conns[i]);
    }
    FUZZ_CHECK(b->hub.handshakes == 0 && connections_of(&b->hub) == 0);
    hub_fini(&b->hub);
}

static struct fake *accepted(struct bench *b)
{
    struct fake *f = fake_new(b);
    FUZZ_CHECK(f);
    conn_accepted(&b->hub, &f->base, "127.0.0.1:9", true);
    return f;
}

static struct fake *dialled(struct bench *b)
{
    FUZZ_CHECK(b->hub.base.ops->dial(&b->hub.base, PEER) == 0);
    struct fake *f = b->conns[0];
    conn_connected(&f->base, true);
    return f;
}

static void feed(struct bench *b, struct fake *f, const uint8_t *data, size_t len)
{
    if (!f->gone)
        conn_bytes(&f->base, data, len);
    settle(b);
}

/* Returns a connection on which the peer's side of the handshake has been played, up to READY. */
static struct fake *established(struct bench *b)
{
    struct fake *f = accepted(b);
    struct hello hello = {.versions = NET_VERSIONS,
                          .id = PEER,
                          .id_len = strlen(PEER),
                          .incarnation = 1,
                          .host_id = 1,
                          .to = SELF,
                          .to_len = strlen(SELF),
                          .dial = 1};
    struct frame frame;
    struct buf out;
    size_t used;
    buf_init(&out);
    FUZZ_CHECK(hello_encode(&out, FRAME_HELLO, &hello) == 0);
    feed(b, f, out.data, out.len);
    FUZZ_CHECK(frame_decode(f->out.data, f->out.len, &frame, &used) == 1);
    FUZZ_CHECK(frame.type == FRAME_HELLO_ACK && hello_decode(frame.data, frame.len, &hello) == 0);
    buf_clear(&out);
    frame = (struct frame){.type = FRAME_READY, .challenge = hello.challenge};
    FUZZ_CHECK(frame_encode(&out, &frame) == 0);
    feed(b, f, out.data, out.len);
    buf_fini(&out);
    FUZZ_CHECK(b->peer && connections_of(&b->hub) == 1);
    return f;
}

static struct fake *connection(struct bench *b, enum sort sort)
{
    if (sort == ACCEPTED || sort == ACCEPTED_TLS)
        return accepted(b);
    return sort == DIALLED || sort == DIALLED_TLS ? dialled(b) : established(b);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    struct fuzz_input in = {data, len};
    struct bench b;
    enum sort sort = fuzz_u8(&in) % 8;
    size_t chunk = fuzz_u8(&in);
    bench_open(&b, sort == ACCEPTED_TLS || sort == DIALLED_TLS);
    struct fake *f = connection(&b, sort);
    settle(&b);
    if (sort >= ESTABLISHED)
        for (int i = 0; i < 5; i++) /* give the peer messages to acknowledge */
            FUZZ_CHECK(b.hub.base.ops->send(&b.hub.base, b.peer, 1, NET_WHOLE("message", 7), 0) == 0);
    chunk = chunk == 0 ? len + 1 : chunk;
    for (size_t at = 0; at < in.left; at += chunk)
        feed(&b, f, in.at + at, in.left - at < chunk ? in.left - at : chunk);
    FUZZ_CHECK(f->out.len <= 65536 || sort >= ESTABLISHED);
    if (!f->gone)
        conn_ended(&f->base, PEER_EOF);
    settle(&b);
    bench_close(&b);
    return 0;
}
