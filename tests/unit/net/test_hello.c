#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <cmocka.h>
#include "base/alloc.h"
#include "base/err.h"
#include "net/frame.h"
#include "net/hello.h"

static struct hello hello_of(const char *id, const char *to)
{
    return (struct hello){.versions = NET_VERSIONS,
                          .id = id,
                          .id_len = strlen(id),
                          .incarnation = 5,
                          .host_id = 6,
                          .to = to,
                          .to_len = strlen(to),
                          .to_incarnation = 7,
                          .dial = 8,
                          .accepted_dial = 9,
                          .session = 10,
                          .received = 11,
                          .challenge = 12,
                          .attributes = (const uint8_t *)"attributes",
                          .attributes_len = 10,
                          .known = (const uint8_t *)"known",
                          .known_len = 5};
}

static void encode_body(const struct hello *h, struct buf *b)
{
    struct frame frame;
    size_t used;
    buf_init(b);
    assert_int_equal(hello_encode(b, FRAME_HELLO, h), 0);
    assert_int_equal(frame_decode(b->data, b->len, &frame, &used), 1);
    assert_int_equal(frame.type, FRAME_HELLO);
    buf_consume(b, b->len - frame.len);
}

static void hello_round_trips(void **state)
{
    (void)state;
    struct hello h = hello_of("a@host:1", "b@[::1]:2"), got;
    struct buf b;
    encode_body(&h, &b);
    assert_int_equal(hello_decode(b.data, b.len, &got), 0);
    assert_int_equal(got.id_len, h.id_len);
    assert_memory_equal(got.id, h.id, h.id_len);
    assert_int_equal(got.to_len, h.to_len);
    assert_memory_equal(got.to, h.to, h.to_len);
    assert_int_equal(got.incarnation, 5);
    assert_int_equal(got.host_id, 6);
    assert_int_equal(got.to_incarnation, 7);
    assert_int_equal(got.dial, 8);
    assert_int_equal(got.accepted_dial, 9);
    assert_int_equal(got.session, 10);
    assert_int_equal(got.received, 11);
    assert_int_equal(got.challenge, 12);
    assert_memory_equal(got.attributes, "attributes", got.attributes_len);
    assert_int_equal(got.attributes_len, 10);
    assert_memory_equal(got.known, "known", got.known_len);
    assert_int_equal(got.known_len, 5);
    buf_fini(&b);
}

static void a_truncated_or_foreign_hello_is_refused(void **state)
{
    (void)state;
    struct hello h = hello_of("a@host:1", "b@host:2"), got;
    struct buf b;
    encode_body(&h, &b);
    for (size_t i = 0; i < b.len; i++)
        assert_int_equal(hello_decode(b.data, i, &got), ERR_FORMAT);
    b.data[5] = NET_VERSION_NEWEST + 1; /* the oldest version exceeds the newest */
    assert_int_equal(hello_decode(b.data, b.len, &got), ERR_FORMAT);
    b.data[7]++;
    assert_int_equal(hello_decode(b.data, b.len, &got), ERR_VERSION);
    assert_int_equal(got.versions.oldest, NET_VERSION_NEWEST + 1);
    b.data[5]--;
    b.data[0] = 'X';
    assert_int_equal(hello_decode(b.data, b.len, &got), ERR_FORMAT);
    b.data[0] = 'D';
    b.data[11] = '\0'; /* within the sender's id */
    assert_int_equal(hello_decode(b.data, b.len, &got), ERR_FORMAT);
    buf_fini(&b);
}

static void the_highest_common_version_is_chosen(void **state)
{
    (void)state;
    static const struct {
        struct version_range a, b;
        uint16_t common;
    } cases[] = {{{7, 7}, {7, 8}, 7}, {{7, 9}, {8, 10}, 9}, {{7, 10}, {8, 9}, 9}, {{7, 8}, {9, 10}, 0}};
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        assert_int_equal(hello_common_version(cases[i].a, cases[i].b), cases[i].common);
        assert_int_equal(hello_common_version(cases[i].b, cases[i].a), cases[i].common);
    }
}

static void appended_fields_are_ignored(void **state)
{
    (void)state;
    struct hello h = hello_of("a@host:1", "b@host:2"), got;
    struct buf b;
    encode_body(&h, &b);
    assert_int_equal(buf_append_u64(&b, 1), 0);
    assert_int_equal(hello_decode(b.data, b.len, &got), 0);
    assert_int_equal(got.known_len, 5);
    buf_fini(&b);
}

static void attributes_and_known_peers_are_bounded(void **state)
{
    (void)state;
    struct hello h = hello_of("a@host:1", "b@host:2");
    struct buf b;
    uint8_t *big = mem_zalloc(1, NET_MAX_KNOWN_PEERS + 1);
    buf_init(&b);
    h.attributes = h.known = big;
    h.attributes_len = NET_MAX_ATTRIBUTES;
    h.known_len = NET_MAX_KNOWN_PEERS;
    assert_int_equal(hello_encode(&b, FRAME_HELLO, &h), 0);
    h.attributes_len++;
    assert_int_equal(hello_encode(&b, FRAME_HELLO, &h), ERR_TOOLARGE);
    h.attributes_len--;
    h.known_len++;
    assert_int_equal(hello_encode(&b, FRAME_HELLO, &h), ERR_TOOLARGE);
    buf_fini(&b);
    mem_free(big);
}

static void a_node_id_is_a_name_a_host_and_a_port(void **state)
{
    (void)state;
    static const char *bad[] = {"",          "a",        "a@b",    "a@b:",      "@b:1",    "a@:1",
                                "a@b:65536", "a@b:01",   "a@b:x",  "-@b:1",     "a b@c:1", "a@b c:1",
                                "a@b@c:1",   "a@b/c:1",  "a@b:-1", "a@b>:1",    "a:1",     "a@b:1 ",
                                "-a@b:1",    "a@b:1\n2", ":1@a",   "a@b:123456"};
    char host[256];
    uint16_t port;
    for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++)
        assert_int_equal(hello_parse_id(bad[i], host, &port), ERR_NODEID);
    assert_int_equal(hello_parse_id("node-1_x@example.org:65535", host, &port), 0);
    assert_string_equal(host, "example.org");
    assert_int_equal(port, 65535);
    assert_int_equal(hello_parse_id("a@[::1]:0", host, &port), 0);
    assert_string_equal(host, "::1");
    assert_int_equal(port, 0);
}

static void hello_must_be_addressed_to_this_node_by_another_node(void **state)
{
    (void)state;
    struct node_identity self = {.id = "b@host:2", .incarnation = 1, .host_id = 77};
    struct hello h = hello_of("a@host:1", "b@host:2");
    assert_int_equal(hello_check_receiver(&h, &self), REFUSAL_NONE);
    h = hello_of("a@host:1", "b@host:22");
    assert_int_equal(hello_check_receiver(&h, &self), REFUSAL_WRONG_RECEIVER);
    h = hello_of("b@host:2", "b@host:2");
    assert_int_equal(hello_check_receiver(&h, &self), REFUSAL_TAKEN);
    h.host_id = 77;
    assert_int_equal(hello_check_receiver(&h, &self), REFUSAL_SELF);
    h = hello_of("a@host:1", "c@host:1");
    h.host_id = 77; /* our own dial to an address that turned out to be ours */
    assert_int_equal(hello_check_receiver(&h, &self), REFUSAL_SELF);
}

static void only_the_known_or_a_newer_incarnation_is_admitted(void **state)
{
    (void)state;
    struct hello h = hello_of("a@host:1", "b@host:2"); /* incarnation 5, host_id 6 */
    assert_int_equal(hello_check_incarnation(&h, 0, 0), REFUSAL_NONE);
    assert_int_equal(hello_check_incarnation(&h, 5, 6), REFUSAL_NONE);
    assert_int_equal(hello_check_incarnation(&h, 4, 1), REFUSAL_NONE);
    assert_int_equal(hello_check_incarnation(&h, 5, 7), REFUSAL_STALE);
    assert_int_equal(hello_check_incarnation(&h, 6, 6), REFUSAL_STALE);
}

static void both_ends_keep_the_same_of_two_simultaneous_connections(void **state)
{
    (void)state;
    /* Both nodes have sent a hello. The node with the lower id refuses, and the other accepts. */
    struct crossing lower = {.dialling = true, .our_dial = 1, .we_are_lower = true};
    struct crossing higher = {.dialling = true, .our_dial = 1};
    assert_false(crossing_accepts(&lower, 0));
    assert_true(crossing_accepts(&higher, 0));
    /* The lower node's dial has been accepted in the meantime, so the higher node's stale hello changes nothing. */
    struct crossing taken = {
        .established = true, .established_ours = true, .our_dial = 1, .we_are_lower = true};
    assert_false(crossing_accepts(&taken, 0));
    taken.we_are_lower = false;
    assert_false(crossing_accepts(&taken, 0));
}

static void new_dial_from_a_peer_replaces_the_connection_it_lost(void **state)
{
    (void)state;
    struct crossing none = {0};
    struct crossing theirs = {.established = true, .our_dial = 3, .we_are_lower = true};
    struct crossing ours = {
        .established = true, .established_ours = true, .our_dial = 3, .we_are_lower = true};
    assert_true(crossing_accepts(&none, 0));
    assert_true(crossing_accepts(&theirs, 0));
    assert_false(crossing_accepts(&ours, 2));
    assert_true(crossing_accepts(&ours, 3));
    /* The peer accepted our dial and then lost that connection, before its response reached us. */
    struct crossing dialling = {.dialling = true, .our_dial = 4, .we_are_lower = true};
    assert_false(crossing_accepts(&dialling, 3));
    assert_true(crossing_accepts(&dialling, 4));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(hello_round_trips),
        cmocka_unit_test(a_truncated_or_foreign_hello_is_refused),
        cmocka_unit_test(the_highest_common_version_is_chosen),
        cmocka_unit_test(appended_fields_are_ignored),
        cmocka_unit_test(attributes_and_known_peers_are_bounded),
        cmocka_unit_test(a_node_id_is_a_name_a_host_and_a_port),
        cmocka_unit_test(hello_must_be_addressed_to_this_node_by_another_node),
        cmocka_unit_test(only_the_known_or_a_newer_incarnation_is_admitted),
        cmocka_unit_test(both_ends_keep_the_same_of_two_simultaneous_connections),
        cmocka_unit_test(new_dial_from_a_peer_replaces_the_connection_it_lost),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
