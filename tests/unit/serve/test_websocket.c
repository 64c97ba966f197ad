/* test_websocket.c - frames and messages. tests/spec/http_server_spec.lua tests complete exchanges. */
#include "options.h"

#include <string.h>
#include "base/err.h"
#include "serve/websocket.h"

static const char key[] = "dGhlIHNhbXBsZSBub25jZQ==";

static void accept_key_matches_the_rfc_example(void **state)
{
    (void)state;
    struct websocket *w = websocket_new(key, sizeof key - 1);
    assert_string_equal(w->accept, "s3pPLMBiTxaQ9kYGzzhZRbK+xOo=");
    websocket_free(w);
}

static void message_parses_the_same_with_any_fragmentation(void **state)
{
    (void)state;
    /* The fragments "ab" and "c", with a ping between them. The mask is 1 2 3 4. */
    static const uint8_t frames[] = {0x01, 0x82, 1,       2,    3,    4, 'a' ^ 1, 'b' ^ 2, 0x89, 0x81,   1, 2,
                                     3,    4,    'p' ^ 1, 0x80, 0x81, 1, 2,       3,       4,    'c' ^ 1};
    struct serve_options *o = test_options_new(&usual_options);
    for (size_t cut = 0; cut <= sizeof frames; cut++) {
        struct websocket *w = websocket_new(key, sizeof key - 1);
        struct buf term, pong;
        struct build b;
        size_t at = 0;
        buf_init(&term);
        buf_init(&pong);
        build_init(&b, &term);
        for (size_t end = cut; at < sizeof frames; end = sizeof frames) {
            struct parsed found = {0};
            while (at < end && websocket_read(w, o, frames + at, end - at, &b, &found)) {
                assert_int_equal(found.err, 0);
                at += found.used;
                if (found.interim)
                    buf_append(&pong, found.interim, found.interim_len);
                found = (struct parsed){0};
            }
        }
        assert_int_equal(term.len, 4);
        assert_memory_equal(term.data,
                            "\xa3"
                            "abc",
                            4);
        assert_int_equal(pong.len, 3);
        assert_memory_equal(pong.data, "\x8a\x01p", 3);
        buf_fini(&term);
        buf_fini(&pong);
        websocket_free(w);
    }
    serve_options_unref(o);
}

static int push(struct websocket *w, const uint8_t *value, size_t len, struct buf *out)
{
    struct reply a;
    reply_read(value, len, &a);
    return websocket_push(w, &a, false, out, &(struct written){0});
}

static void frames_use_the_shortest_length_and_none_follows_the_close(void **state)
{
    (void)state;
    static const size_t lengths[] = {125, 126, 65535, 65536}, heads[] = {2, 4, 4, 10};
    struct websocket *w = websocket_new(key, sizeof key - 1);
    struct buf out, term;
    buf_init(&out);
    for (int i = 0; i < 4; i++) {
        struct build b;
        char *text = test_malloc(lengths[i]);
        memset(text, 'x', lengths[i]);
        buf_init(&term);
        build_init(&b, &term);
        build_string(&b, text, lengths[i]);
        buf_clear(&out);
        assert_int_equal(push(w, term.data, term.len, &out), 0);
        assert_int_equal(out.len, heads[i] + lengths[i]);
        buf_fini(&term);
        test_free(text);
    }
    buf_clear(&out);
    assert_int_equal(websocket_close(w, 1000, &out), 0);
    assert_int_equal(websocket_close(w, 1001, &out), 0);
    assert_int_equal(push(w, (const uint8_t *)"\x07", 1, &out), 0);
    assert_int_equal(out.len, 4);
    assert_memory_equal(out.data, "\x88\x02\x03\xe8", 4);
    buf_fini(&out);
    websocket_free(w);
}

static void a_close_is_answered_with_its_code_unless_it_is_malformed(void **state)
{
    (void)state;
    static const struct {
        uint8_t frame[9], len;
        uint16_t answer;
    } cases[] = {
        {{0x88, 0x80, 0, 0, 0, 0}, 6, 1000},
        {{0x88, 0x83, 1, 0, 0, 0, 0x0f ^ 1, 0xa1, 'x'}, 9, 4001},
        {{0x88, 0x81, 0, 0, 0, 0, 0x03}, 7, 1002},             /* half a code */
        {{0x88, 0x82, 0, 0, 0, 0, 0x03, 0xed}, 8, 1002},       /* 1005 is reserved */
        {{0x88, 0x83, 0, 0, 0, 0, 0x03, 0xe8, 0xff}, 9, 1007}, /* the reason is not UTF-8 */
        {{0x88, 0x00}, 2, 1002},                               /* no mask */
    };
    struct serve_options *o = test_options_new(&usual_options);
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        struct websocket *w = websocket_new(key, sizeof key - 1);
        struct parsed found = {0};
        assert_true(websocket_read(w, o, cases[i].frame, cases[i].len, NULL, &found));
        assert_int_equal(found.flags, PARSED_LAST);
        assert_int_equal(w->code, cases[i].answer);
        websocket_free(w);
    }
    serve_options_unref(o);
}

static void ping_does_not_count_toward_the_size_of_a_fragmented_message(void **state)
{
    (void)state;
    static const uint8_t fragment[] = {0x01, 0x81, 0, 0, 0, 0, 'a'}, ping[] = {0x89, 0x81, 0, 0, 0, 0, 'p'};
    struct serve_options *o = test_options_new(&usual_options);
    struct websocket *w = websocket_new(key, sizeof key - 1);
    struct parsed found = {0};
    o->max_message_bytes = 1;
    assert_true(websocket_read(w, o, fragment, sizeof fragment, NULL, &found));
    assert_true(websocket_read(w, o, ping, sizeof ping, NULL, &found));
    assert_int_equal(found.err, 0);
    assert_int_equal(found.interim_len, 3);
    websocket_free(w);
    serve_options_unref(o);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(accept_key_matches_the_rfc_example),
        cmocka_unit_test(message_parses_the_same_with_any_fragmentation),
        cmocka_unit_test(frames_use_the_shortest_length_and_none_follows_the_close),
        cmocka_unit_test(a_close_is_answered_with_its_code_unless_it_is_malformed),
        cmocka_unit_test(ping_does_not_count_toward_the_size_of_a_fragmented_message),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
