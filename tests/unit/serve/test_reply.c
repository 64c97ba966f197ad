/* test_reply.c - distinguishing the special values of dozor.http from ordinary data. */
#include "../base/check.h"

#include "serve/reply.h"

#define READ(value, out) reply_read((const uint8_t *)value, sizeof value - 1, out)

static void response_marker_is_found_at_any_key_position(void **state)
{
    (void)state;
    struct reply a;
    READ("\x82\xc3\xa5"
         "close\xa6status\xcd\x03\xe8",
         &a);
    assert_true(a.kind == REPLY_CLOSE && a.status == 1000);
    READ("\x82\xa4"
         "body\xa1x\xc3\xa4text",
         &a);
    assert_true(a.kind == REPLY_TEXT && a.body_len == 2);
    READ("\x81\xa4true\xa8response", &a);
    assert_true(a.kind == REPLY_DATA && a.body_len == 15);
}

static void data_with_an_http_status_resembles_a_response(void **state)
{
    (void)state;
    struct reply a;
    READ("\x82\xa1x\x01\xa6status\xcd\x01\x91", &a);
    assert_true(a.kind == REPLY_DATA && a.resembles_response && a.status == 200);
    READ("\x81\xa6status\xa2ok", &a);
    assert_false(a.resembles_response);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(response_marker_is_found_at_any_key_position),
        cmocka_unit_test(data_with_an_http_status_resembles_a_response),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
