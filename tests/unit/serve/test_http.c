/* test_http.c - parsing valid and invalid requests, whole and in pieces. tests/spec/http_server_spec.lua tests their handling. */
#include "options.h"

#include <stdio.h>
#include <string.h>
#include "base/err.h"
#include "base/hash.h"
#include "proc/send.h"
#include "serve/http.h"
#include "serve/websocket.h"
#include "seed.h"

static const char request[] =
    "POST /a%20b?x=1&y HTTP/1.1\r\nHost: here\r\nX: 1\r\nx: 2\r\nTransfer-Encoding: chunked\r\n"
    "Content-Type: application/json\r\n\r\n4\r\n[1,2\r\n1\r\n]\r\n0\r\n\r\n";

static struct serve_options *options_new(void)
{
    struct test_options options = usual_options;
    options.framing = "http";
    return test_options_new(&options);
}

static void request_parses_the_same_with_any_fragmentation(void **state)
{
    (void)state;
    struct serve_options *o = options_new();
    struct buf whole;
    buf_init(&whole);
    for (size_t cut = 0; cut < sizeof request - 1; cut++) {
        struct http *h = NULL;
        struct websocket *upgrade = NULL;
        struct parsed frame = {0};
        struct buf term;
        struct build b;
        buf_init(&term);
        build_init(&b, &term);
        assert_false(cut && http_read(&h, o, false, (const uint8_t *)request, cut, &b, &frame, &upgrade));
        uint8_t *moved = test_malloc(sizeof request - 1); /* the buffered input may have moved */
        memcpy(moved, request, sizeof request - 1);
        assert_true(http_read(&h, o, false, moved, sizeof request - 1, &b, &frame, &upgrade));
        test_free(moved);
        assert_null(h);
        assert_int_equal(frame.err, 0);
        assert_int_equal(frame.used, sizeof request - 1);
        assert_int_equal(term_check(term.data, term.len, 0), 0);
        if (cut == 0)
            buf_append(&whole, term.data, term.len);
        assert_int_equal(term.len, whole.len);
        assert_memory_equal(term.data, whole.data, whole.len);
        buf_fini(&term);
    }
    buf_fini(&whole);
    serve_options_unref(o);
}

static void only_an_http_1_1_client_is_told_to_continue(void **state)
{
    (void)state;
    struct serve_options *o = options_new();
    char head[] = "POST / HTTP/1.0\r\nHost: here\r\nExpect: 100-continue\r\nContent-Length: 2\r\n\r\n";
    for (int minor = 0; minor <= 1; minor++) {
        struct http *h = NULL;
        struct parsed frame = {0};
        head[strlen("POST / HTTP/1.")] = (char)('0' + minor);
        assert_false(http_read(&h, o, false, (const uint8_t *)head, sizeof head - 1, NULL, &frame, NULL));
        assert_int_equal(frame.interim != NULL, minor == 1);
        http_free(h);
    }
    serve_options_unref(o);
}

static void mutated_requests_are_parsed_safely(void **state)
{
    (void)state;
    struct serve_options *o = options_new();
    uint64_t seed = test_seed(11);
    for (int i = 0; i < 20000; i++) {
        struct http *h = NULL;
        struct websocket *upgrade = NULL;
        struct parsed frame = {0};
        struct buf term;
        struct build b;
        size_t len = sizeof request - 1, first = hash_random(&seed) % len;
        uint8_t *text = test_malloc(len);
        memcpy(text, request, len);
        text[hash_random(&seed) % len] = text[hash_random(&seed) % len];
        for (int n = 0; n < 2; n++)
            text[hash_random(&seed) % len] = (uint8_t)hash_random(&seed);
        buf_init(&term);
        build_init(&b, &term);
        if ((first == 0 || !http_read(&h, o, false, text, first, &b, &frame, &upgrade)) &&
            http_read(&h, o, false, text, len, &b, &frame, &upgrade)) {
            assert_true(frame.used <= len);
            assert_true(frame.err || term_check(term.data, term.len, 0) == 0);
        }
        http_free(h);
        websocket_free(upgrade);
        buf_fini(&term);
        test_free(text);
    }
    serve_options_unref(o);
}

/* True if the bytes, which arrive in two reads, begin with a request that would reach its handler. */
static bool is_accepted(const struct serve_options *o, const char *text, size_t cut)
{
    struct http *h = NULL;
    struct websocket *upgrade = NULL;
    struct parsed frame = {0};
    struct build b = BUILD_EMPTY;
    const uint8_t *data = (const uint8_t *)text;

    bool is_done = (cut && http_read(&h, o, false, data, cut, &b, &frame, &upgrade)) ||
                   http_read(&h, o, false, data, strlen(text), &b, &frame, &upgrade);
    http_free(h);
    build_fini(&b);
    return is_done && !frame.is_reply;
}

/* Replaces `replaced` bytes at offset `at` with the string `by`, and fails if the resulting request is
 * accepted. */
static void expect_refusal(const struct serve_options *o, const char *valid, size_t at, size_t replaced,
                           const char *by)
{
    char text[512];
    snprintf(text, sizeof text, "%.*s%s%s", (int)at, valid, by, valid + at + replaced);
    for (size_t cut = 0; cut < strlen(text); cut++)
        if (is_accepted(o, text, cut))
            fail_msg("accepted after a change at byte %zu, with a cut at %zu", at, cut);
}

/* A proxy may interpret these differently, which would allow request smuggling (RFC 9112, 2.2, 5.2 and 11.2). */
static void a_bare_cr_a_bare_lf_or_a_folded_line_is_refused_anywhere(void **)
{
    static const char *const requests[] = {
        "\r\nPOST /a?b#c HTTP/1.1\r\nHost: h\r\nEmpty:\r\nBlank: \r\nX: a b \r\nConnection: keep-alive, x\r\n"
        "Transfer-Encoding: chunked\r\n\r\n2;a=b;c=\"d\\\"\";e\r\nxy\r\n1\r\nz\r\n0\r\nTrailer: "
        "t\r\nEmpty:\r\n\r\n",
        "GET http://h/ HTTP/1.0\r\nConnection: close\r\nContent-Length: 0\r\n\r\n",
        "GET / HTTP/1.0\r\n\r\n",
    };
    static const char *const line_ends[] = {"\n", "\r", "\n\r", "\r\n ", "\r\n\t", "\r\n x\r\n"};
    struct serve_options *o = options_new();

    for (size_t i = 0; i < sizeof requests / sizeof *requests; i++) {
        const char *valid = requests[i];
        size_t len = strlen(valid);
        assert_true(is_accepted(o, valid, 0));

        for (size_t at = 0; at < len; at++) {
            /* An LF before the last byte would only end the request earlier. */
            if (at < len - 1)
                expect_refusal(o, valid, at, 0, "\n");
            expect_refusal(o, valid, at, 0, "\r");

            /* Whitespace after the last line would belong to the next request. */
            size_t count = at == len - 2 ? 3 : sizeof line_ends / sizeof *line_ends;
            for (size_t n = 0; valid[at] == '\r' && n < count; n++)
                expect_refusal(o, valid, at, 2, line_ends[n]);
        }
    }
    serve_options_unref(o);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(request_parses_the_same_with_any_fragmentation),
        cmocka_unit_test(only_an_http_1_1_client_is_told_to_continue),
        cmocka_unit_test(mutated_requests_are_parsed_safely),
        cmocka_unit_test(a_bare_cr_a_bare_lf_or_a_folded_line_is_refused_anywhere),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
