/* test_http_coding.c - where a gzip stream may end, and the limit on its output. tests/spec/http_client_spec.lua tests
 * every coding against real servers. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include <dlfcn.h>
#include "base/err.h"
#include "net/http_coding.h"

static struct http_codecs codecs;
static uint8_t hello[] = {0x1f, 0x8b, 0x08, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00, 0x03, 0xcb, 0x48, 0xcd,
                          0xc9, 0xc9, 0x07, 0x00, 0x86, 0xa6, 0x10, 0x36, 0x05, 0x00, 0x00, 0x00};

static int load(void **state)
{
    (void)state;
    void *libcurl = dlopen("libcurl.so.4", RTLD_NOW);
    http_codecs_load(&codecs, libcurl);
    return libcurl ? 0 : -1;
}

static void a_stream_is_complete_only_after_its_last_byte(void **state)
{
    (void)state;
    struct http_decoder d = {.coding = http_codecs_find(&codecs, "GZip", 4)};
    struct buf body;
    buf_init(&body);

    for (size_t i = 0; i < sizeof hello; i++) {
        assert_int_equal(
            http_decoder_write(&d, &codecs, (struct http_window){.data = hello + i, .size = 1}, &body, 5), 0);
        assert_int_equal(d.is_mid_stream, i + 1 < sizeof hello);
    }
    assert_int_equal(body.len, 5);
    assert_memory_equal(body.data, "hello", 5);

    http_decoder_fini(&d, &codecs);
    buf_fini(&body);
}

static void the_output_never_exceeds_the_limit(void **state)
{
    (void)state;
    struct http_decoder d = {.coding = CODING_GZIP};
    struct http_window in = {.data = hello, .size = sizeof hello};
    struct buf body;
    buf_init(&body);

    assert_int_equal(http_decoder_write(&d, &codecs, in, &body, 4), ERR_TOOLARGE);
    assert_true(body.len <= 4);

    http_decoder_fini(&d, &codecs);
    buf_fini(&body);
}

static void a_coding_without_a_library_is_unknown(void **state)
{
    (void)state;
    assert_int_equal(http_codecs_find(&(struct http_codecs){0}, "br", 2), CODING_NONE);
    assert_int_equal(http_codecs_find(&codecs, "gzip", 3), CODING_NONE);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_stream_is_complete_only_after_its_last_byte),
        cmocka_unit_test(the_output_never_exceeds_the_limit),
        cmocka_unit_test(a_coding_without_a_library_is_unknown),
    };
    return cmocka_run_group_tests(tests, load, NULL);
}
