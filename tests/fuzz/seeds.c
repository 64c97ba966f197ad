/* seeds.c - `fuzz-seeds DIR` writes a small corpus for every target. It uses the real encoders, so the corpus matches the formats.
 * Owns:    the files DIR/<target>/<number>, which it overwrites.
 * Threads: one.
 * Fails:   by ending the program. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>
#include <errno.h>
#include <sys/stat.h>
#include "fuzz.h"
#include "net/channel.h"
#include "net/hello.h"
#include "remote_spawns.h"

static const char *root;

static void seed(const char *target, const void *data, size_t len)
{
    static char last[64];
    static unsigned number;
    char path[4096];
    number = strcmp(last, target) == 0 ? number + 1 : 0;
    snprintf(last, sizeof last, "%s", target);
    snprintf(path, sizeof path, "%s/%s", root, target);
    FUZZ_CHECK(mkdir(path, 0777) == 0 || errno == EEXIST);
    snprintf(path, sizeof path, "%s/%s/%s-%03u", root, target, target, number);
    FILE *file = fopen(path, "wb");
    FUZZ_CHECK(file);
    FUZZ_CHECK(fwrite(data, 1, len, file) == len);
    FUZZ_CHECK(fclose(file) == 0);
}

static void seed_text(const char *target, const char *text)
{
    seed(target, text, strlen(text));
}

/* For a target that reads its input as a series of choices, so that any bytes are valid. */
static void seed_choices(const char *target)
{
    uint8_t choices[16384];
    uint64_t random = 1;
    for (int file = 0; file < 64; file++) {
        for (size_t i = 0; i < sizeof choices; i++) {
            random = random * 6364136223846793005u + 1442695040888963407u;
            choices[i] = (uint8_t)(random >> 56);
        }
        seed(target, choices, sizeof choices);
    }
}

/* --- terms, for `term`, `codec` and `state_json` --- */

static const char pid_text[] = "<a@127.0.0.1:4000/1000.1.1>";
static const char ref_text[] = "<ref a@127.0.0.1:4000/1000.1.1.7>";

static void build_scalars(struct build *b)
{
    build_array(b, 16);
    build_nil(b);
    build_bool(b, true);
    build_int(b, 5);
    build_int(b, -33);
    build_int(b, 70000);
    build_int(b, INT64_MIN);
    build_uint(b, UINT64_MAX);
    build_number(b, 1.5);
    build_number(b, -0.0);
    build_cstring(b, "");
    build_cstring(b, "a text of more than thirty-one bytes, so that its length has a byte of its own");
    build_pid(b, pid_text, strlen(pid_text));
    build_ref(b, ref_text, strlen(ref_text));
    build_int64(b, -1);
    build_uint64(b, 1);
    build_string(b, "a\0b", 3);
}

static void build_nested(struct build *b)
{
    build_map(b, 4);
    build_kstring(b, "code", "error");
    build_kstring(b, "message", "it broke");
    build_key(b, "list");
    build_array(b, 3);
    for (int i = 0; i < 3; i++) {
        build_map(b, 2);
        build_int(b, i);
        build_number(b, i / 3.0);
        build_kbool(b, "deep", i);
    }
    build_int(b, 7);
    build_nil(b);
}

static void build_deep(struct build *b)
{
    for (int i = 0; i < 62; i++)
        build_array(b, 1);
    build_int(b, 1);
}

static void seed_term(const char *target, void (*build)(struct build *b))
{
    struct buf buf;
    struct build b;
    buf_init(&buf);
    build_init(&b, &buf);
    build(&b);
    FUZZ_CHECK(build_done(&b) == 0);
    FUZZ_CHECK(term_check(buf.data, buf.len, 0) == 0);
    seed(target, buf.data, buf.len);
    buf_fini(&buf);
}

static void seed_terms(const char *target)
{
    seed_term(target, build_scalars);
    seed_term(target, build_nested);
    seed_term(target, build_deep);
}

/* --- specs --- */

static void build_spec(struct build *b)
{
    build_map(b, 6);
    build_kstring(b, "name", "tree");
    build_kstring(b, "strategy", "rest_for_one");
    build_kstring(b, "auto_shutdown", "any_significant");
    build_kstring(b, "node_selector", "round_robin");
    build_key(b, "restart_intensity");
    build_map(b, 2);
    build_kint(b, "max_restarts", 5);
    build_kint(b, "within_ms", 1000);
    build_key(b, "children");
    build_array(b, 2);
    build_map(b, 8);
    build_kstring(b, "id", "one");
    build_kstring(b, "behavior", "probe");
    build_key(b, "args");
    build_array(b, 2);
    build_int(b, 1);
    build_cstring(b, "x");
    build_kstring(b, "restart", "temporary");
    build_kbool(b, "significant", true);
    build_kstring(b, "shutdown_timeout_ms", "brutal_kill");
    build_key(b, "node_selector");
    build_map(b, 1);
    build_kstring(b, "node", "b@127.0.0.1:2");
    build_key(b, "backoff");
    build_map(b, 3);
    build_kint(b, "base_ms", 10);
    build_kint(b, "max_ms", 100);
    build_kint(b, "reset_after_ms", 1000);
    build_map(b, 2);
    build_kstring(b, "id", "inner");
    build_key(b, "supervisor");
    build_map(b, 1);
    build_key(b, "children");
    build_array(b, 0);
}

static void build_template(struct build *b)
{
    build_map(b, 2);
    build_kstring(b, "strategy", "simple_one_for_one");
    build_key(b, "child_template");
    build_map(b, 4);
    build_kstring(b, "behavior", "probe");
    build_kint(b, "start_timeout_ms", 100);
    build_kstring(b, "global", "g");
    build_key(b, "mailbox");
    build_map(b, 1);
    build_kint(b, "max_messages", 10);
}

static void build_child(struct build *b)
{
    build_map(b, 4);
    build_kstring(b, "id", "one");
    build_kstring(b, "behavior", "probe");
    build_kstring(b, "name", "local");
    build_kstring(b, "shutdown_timeout_ms", "infinity");
}

/* --- frames and handshakes --- */

static void append(struct buf *out, const struct frame *frame)
{
    FUZZ_CHECK(frame_encode(out, frame) == 0);
}

static void append_hello(struct buf *out, enum frame_type type)
{
    static const uint8_t attributes[] = {0x81, 0xa1, 'z', 0xa1, 'e'};
    struct hello hello = {.versions = NET_VERSIONS,
                          .id = "a@127.0.0.1:1",
                          .id_len = 13,
                          .incarnation = 5,
                          .host_id = 6,
                          .to = "b@127.0.0.1:2",
                          .to_len = 13,
                          .dial = 1,
                          .session = 77,
                          .attributes = attributes,
                          .attributes_len = sizeof attributes};
    FUZZ_CHECK(hello_encode(out, (uint8_t)type, &hello) == 0);
}

static void append_traffic(struct buf *out)
{
    static const uint8_t big[1000] = {1, 2, 3};
    append(out,
           &(struct frame){.type = FRAME_DATA, .number = 1, .key = 3, .total = 20, .data = big, .len = 20});
    for (uint64_t number = 2; number <= 3; number++)
        append(out,
               &(struct frame){
                   .type = FRAME_DATA, .number = number, .key = 4, .total = 2000, .data = big, .len = 1000});
    append(out, &(struct frame){.type = FRAME_ACK, .acknowledged = 2});
    append(out, &(struct frame){.type = FRAME_URGENT, .data = big, .len = 9});
    append(out, &(struct frame){.type = FRAME_GOODBYE});
}

/* Writes a seed for the `link` target: `bytes` arrive on this kind of connection, in pieces of `chunk` bytes. */
static void seed_link(uint8_t sort, uint8_t chunk, const struct buf *bytes)
{
    struct buf all;
    buf_init(&all);
    FUZZ_CHECK(buf_append_u8(&all, sort) == 0 && buf_append_u8(&all, chunk) == 0);
    FUZZ_CHECK(buf_append(&all, bytes->data, bytes->len) == 0);
    seed("link", all.data, all.len);
    buf_fini(&all);
}

static void seed_client_hello(void)
{
    static const char secret[] = "fuzzfuzzfuzzfuzzfuzzfuzzfuzzfuzz";
    struct tls_context *context;
    struct channel channel;
    FUZZ_CHECK(tls_context_new_secret(&context, secret, sizeof secret - 1) == 0);
    FUZZ_CHECK(channel_init(&channel, context, false) == 0);
    seed_link(1, 0, &channel.out);
    seed_link(1, 50, &channel.out);
    channel_fini(&channel);
    tls_context_delete(context);
}

static void seed_frames(void)
{
    struct buf buf;
    buf_init(&buf);
    append_traffic(&buf);
    seed("frame", buf.data, buf.len);
    seed_link(4, 0, &buf);
    seed_link(4, 7, &buf);
    buf_clear(&buf);
    append(&buf, &(struct frame){.type = FRAME_REFUSE, .version = 1, .reason = 4, .known_incarnation = 9});
    seed("frame", buf.data, buf.len);
    seed_link(2, 0, &buf);
    buf_clear(&buf);
    append_hello(&buf, FRAME_HELLO);
    seed("hello", buf.data + FRAME_PREFIX + 1, buf.len - FRAME_PREFIX - 1);
    append(&buf, &(struct frame){.type = FRAME_READY, .challenge = 1});
    seed("frame", buf.data, buf.len);
    seed_link(0, 0, &buf);
    seed_link(0, 33, &buf);
    buf_clear(&buf);
    append_hello(&buf, FRAME_HELLO_ACK);
    append_traffic(&buf);
    seed_link(2, 0, &buf);
    buf_fini(&buf);
    seed_client_hello();
    seed_text("hello", "a@127.0.0.1:1");
    seed_text("hello", "a@[::1]:65535");
}

/* --- placements --- */

static void append_place(struct buf *out, uint8_t what, uint8_t slot, const char *path,
                         const uint8_t *numbers, size_t count)
{
    size_t len = strlen(path);
    FUZZ_CHECK(buf_append_u8(out, what) == 0 && buf_append_u8(out, slot) == 0);
    FUZZ_CHECK(buf_append_u16(out, (uint16_t)len) == 0 && buf_append(out, path, len) == 0);
    FUZZ_CHECK(buf_append_u16(out, (uint16_t)(count * 8)) == 0);
    for (size_t i = 0; i < count; i++)
        FUZZ_CHECK(buf_append_u64(out, numbers[i]) == 0);
}

static void seed_placements(void)
{
    static const uint8_t numbers[] = {1, 2, 3, 4};
    struct buf buf;
    buf_init(&buf);
    append_place(&buf, 4, 1, "tree", numbers, 1);
    append_place(&buf, 4, 2, "tree/inner", numbers, 2);
    append_place(&buf, 4 | 32, 3, "tree/inner/child", numbers, 3);
    append_place(&buf, 1, 3, "tree/inner", numbers + 1, 2);
    append_place(&buf, 1 | 2, 3, "tree", numbers + 1, 1);
    append_place(&buf, 8, 3, "tree", numbers + 3, 1);
    append_place(&buf, 128 | 4, 2, "tree/inner", numbers + 2, 2);
    seed("placement", buf.data, buf.len);
    buf_fini(&buf);
}

/* --- the cluster: recorded traffic between real nodes --- */

struct record {
    struct buf all[2]; /* the concatenated messages inside the session, and those outside it */
};

static void append_piece(struct buf *out, bool aside, const void *data, size_t len)
{
    FUZZ_CHECK(buf_append_u8(out, aside) == 0 && buf_append_u16(out, (uint16_t)len) == 0);
    FUZZ_CHECK(buf_append(out, data, len) == 0);
}

static void note(void *ctx, bool aside, const void *data, size_t len)
{
    struct record *r = ctx;
    struct buf one;
    FUZZ_CHECK(len < 65536);
    buf_init(&one);
    append_piece(&one, aside, data, len);
    append_piece(&r->all[aside], aside, data, len);
    seed(aside ? "membership" : "cluster", one.data, one.len);
    buf_fini(&one);
}

static void broadcast_twice_to(struct world *w, const struct actor *sender, struct actor *member)
{
    struct broadcast broadcast = world_broadcast(w, 0, 1, (struct actor *[]){member, member}, 2);
    struct msg *m = actor_msg(MSG_SEND, sender->proc.pid, PID_NONE, 0, 1);
    FUZZ_CHECK(broadcast_send(&w->hosts[0].runtime.threads[1], &broadcast, m) == 0);

    msg_free(m);
    blob_unref(broadcast.roster);
}

static void let_it_live(struct world *w)
{
    struct spawn_options plain = {0}, placed = {.path = "tree/x", .epoch = {1, 2}, .depth = 2},
                         newer = {.path = "tree/x", .epoch = {1, 3}, .depth = 2};
    struct actor *a = host_actor(w, 0, 'A'), *b = host_actor(w, 1, 'B');
    struct thread *t = &w->hosts[0].runtime.threads[1];
    struct pid remote = world_pid(w, 1, b->proc.pid, 0);
    uint64_t ref;
    spawn(w, a, 1, &plain);
    world_settle(w);
    spawn(w, a, 1, &placed);
    world_settle(w);
    spawn(w, a, 1, &newer);
    world_run(w, 50);
    host_call(w, 0, a, remote, 3);
    FUZZ_CHECK(actor_send(t, MSG_CAST, a->proc.pid, remote, 0, 1) == 0);
    broadcast_twice_to(w, a, b);
    stepped_enter(a);
    FUZZ_CHECK(process_monitor(t, &a->proc, remote, &ref) == 0);
    FUZZ_CHECK(process_link(t, &a->proc, remote) == 0);
    process_end_turn(t, &a->proc);
    cluster_global_register(w->hosts[1].cluster, "name", 4, b->proc.pid, PID_NONE, 0, false);
    world_run(w, 50);
    (void)cluster_global_unregister(w->hosts[1].cluster, "name", 4);
    world_run(w, 20);
    proc_send_signal(t, MSG_STOP, a->proc.pid, remote, 0, w->hosts[0].runtime.rt.reasons[REASON_SHUTDOWN]);
    world_run(w, 50);
}

static void seed_cluster(void)
{
    struct world *w = malloc(sizeof *w);
    struct record r;
    buf_init(&r.all[0]);
    buf_init(&r.all[1]);
    world_init(w, 3);
    w->net.tap = note;
    w->net.tap_ctx = &r;
    world_mesh(w);
    let_it_live(w);
    mem_net_mute(&w->net, 0, 1, true); /* a node becomes suspect, and the third node is queried */
    world_run(w, 2000);
    mem_net_mute(&w->net, 0, 1, false);
    world_run(w, 12000);      /* the nodes exchange their node lists */
    mem_net_kill(&w->net, 2); /* the remaining nodes reach a verdict */
    world_run(w, 50);
    w->net.tap = NULL;
    seed("cluster", r.all[0].data, r.all[0].len);
    seed("membership", r.all[1].data, r.all[1].len);
    buf_fini(&r.all[0]);
    buf_fini(&r.all[1]);
    world_fini(w);
    free(w);
}

int main(int argc, char **argv)
{
    if (argc != 2) {
        fprintf(stderr, "usage: fuzz-seeds DIR\n");
        return 2;
    }
    root = argv[1];
    FUZZ_CHECK(mkdir(root, 0777) == 0 || errno == EEXIST);
    seed_terms("term");
    seed_terms("codec");
    seed_choices("short_paths");
    seed_terms("state_json");
    seed_text("state_json",
              "{\"a\":[1,-2.5,5e-324,\"\\u0000\\u00e4\",true,null,[],{}],\"$b\":{\"$nil\":true}}");
    seed_text("state_json",
              "[{\"$bytes\":\"00ff\"},{\"$number\":\"-inf\"},{\"$int64\":\"-7\"},{\"$uint64\":\"7\"}]");
    seed_text("state_json", "{\"$pairs\":[[5,\"x\"],[true,{\"$pairs\":[]}],[\"$pairs\",[[1,2]]]],\"a\":1}");
    seed_term("spec", build_spec);
    seed_term("spec", build_template);
    seed_term("spec", build_child);
    seed_text("pid", pid_text);
    seed_text("pid", ref_text);
    seed_text("pid", "<local@127.0.0.1:0/555.4294967295.4294967295>");
    seed_text("pid", "node@host.example:65535");
    seed_text("serve", "0\x05one\r\ntwo\n"); /* line framing */
    seed_text("serve", "1\x08{\"a\":[1,-2.5e3,null,true,{}],\"b\":\"\\u00e4\\n\"}\n");
    seed("serve", "2\x03\0\0\0\2ab\0\0\0\0", 12);
    seed_text("serve", "4\x10GET /a%20b?x=1&y HTTP/1.1\r\nHost: here\r\nCookie: a\r\nCookie: b\r\n\r\n");
    seed("serve", "w\x09\x01\x82\1\2\3\4ab\x89\x81\1\2\3\4p\x80\x81\1\2\3\4c\x88\x80\1\2\3\4", 30);
    seed_text("serve", "4\x60POST / HTTP/1.1\r\nHost: here\r\nTransfer-Encoding: chunked\r\nContent-Type: "
                       "application/json\r\n\r\n"
                       "2\r\n[1\r\n1;x\r\n]\r\n0\r\nT: r\r\n\r\nGET / HTTP/1.0\r\n\r\n");
    seed_text("serve", "u\x50PUT / HTTP/1.1\r\nHost: here\r\nTransfer-Encoding: chunked\r\n\r\n"
                       "9\r\n123456789\r\n2;x\r\nab\r\n0\r\nT: r\r\n\r\nGET / HTTP/1.0\r\n\r\n");
    seed_text("serve", "u\x3cPUT / HTTP/1.1\r\nHost: here\r\nContent-Length: 12\r\n\r\n123456789abc");
    seed_text("multipart",
              "\3multipart/form-data; boundary=\"b\"\n--b\r\nContent-Disposition: form-data; name=t\r\n"
              "\r\ntext\r\n--b \r\nContent-Disposition: form-data; name=\"f\"; filename=\"a;%22\\\"\"\r\n"
              "Content-Type: a/b\r\n\r\n\r\n--\r\r\n-\r\n--b--\r\n");
    seed_text("multipart",
              "\1multipart/form-data;boundary=-\nbefore\r\n---\r\ncontent-disposition:x;name=f;"
              "filename*=UTF-8''%c4%8d\r\nContent-Transfer-Encoding: 8bit\r\n\r\n\r\n-----after");
    seed_text("multipart",
              "\xffmultipart/form-data;boundary=b\n--b\r\ncontent-disposition:x;name=t\r\n\r\n1\r\n"
              "--b\r\ncontent-disposition:x;name=f;filename=\r\n\r\n\r\n"
              "--b\r\ncontent-disposition:x;name=t\r\n\r\n2\r\n--b--");
    seed_text("multipart", "\1application/x-www-form-urlencoded\na=1&a=%2b+%zz&&b&=c=d&%61=%");
    seed("tls", "\5\1\x60\2\xff\3\4\7\7\2\1\5\7\6", 14); /* TLS 1.3: data, key updates and both ends' close */
    seed("tls", "\6\1\1\4\7\2\x80\0\0\3abc", 13); /* TLS 1.2: a renegotiation, and bytes that are no record */
    seed("tls", "\3\7\7\0\0\6\x14\3\3\0\1\1\7", 13);     /* a record in the middle of the handshake */
    seed("tls", "\0\0\0\x0a\x16\3\1\0\5\1\2\0\0\3", 14); /* the beginning of a long ClientHello */
    seed_placements();
    seed_frames();
    seed_cluster();
    return 0;
}
