/* test_response.c - encoding HTTP responses. tests/spec/http_server_spec.lua tests complete exchanges. */
#include "../base/check.h"

#include "base/err.h"
#include "serve/response.h"

#define DATE                        "Date: Thu, 01 Jan 1970 00:00:00 GMT\r\n"
#define MARK                        "\xc3\xa8response"
#define CHECK(value, err, expected) check((const uint8_t *)value, sizeof value - 1, err, expected)

static void check(const uint8_t *value, size_t len, int err, const char *expected)
{
    struct buf out;
    struct body body = {0};
    struct written written = {0};
    struct msg *m = msg_new_copy(MSG_REPLY, value, len);
    buf_init(&out);
    assert_int_equal(response_write(m, &(struct response_to){0}, &body, &out, &written), err);
    assert_int_equal(buf_append_u8(&out, 0), 0);
    assert_string_equal((const char *)out.data, expected);
    assert_int_equal(written.last, err != 0);
    buf_fini(&out);
    msg_free(m);
}

static void only_a_marked_table_chooses_the_status(void **state)
{
    (void)state;
    CHECK("\xa2hi", 0,
          "HTTP/1.1 200 OK\r\n" DATE
          "Content-Type: text/plain; charset=utf-8\r\nContent-Length: 2\r\n\r\nhi");
    CHECK("\x81\xa6status\xcc\xcc", 0,
          "HTTP/1.1 200 OK\r\n" DATE
          "Content-Type: application/json\r\nContent-Length: 14\r\n\r\n{\"status\":204}");
    CHECK("\x82\xa6status\xcc\xcc" MARK, 0, "HTTP/1.1 204 No Content\r\n" DATE "\r\n");

    /* headers = { Date = { "x", "y" }, date = "z" }, and then headers = { date = {} } */
    CHECK("\x83\xa6status\xcc\xcc\xa7headers\x82\xa4"
          "Date\x92\xa1x\xa1y\xa4"
          "date\xa1z" MARK,
          0, "HTTP/1.1 204 No Content\r\nDate: x\r\n\r\n");
    CHECK("\x83\xa6status\xcc\xcc\xa7headers\x81\xa4"
          "date\x90" MARK,
          0, "HTTP/1.1 204 No Content\r\n" DATE "\r\n");
}

static void an_invalid_status_becomes_a_500(void **state)
{
    (void)state;
    CHECK("\x82\xa6status\x07" MARK, ERR_ARGUMENT,
          "HTTP/1.1 500 Internal Server Error\r\n" DATE
          "Content-Type: text/plain; charset=utf-8\r\nContent-Length: 22\r\nConnection: "
          "close\r\n\r\nInternal Server Error\n");
}

static void a_chunk_beyond_the_content_length_is_not_written(void **state)
{
    (void)state;
    struct buf out;
    struct reply chunk;
    struct body body = {.framing = BODY_SIZED, .left = 3};
    struct written written = {0};
    buf_init(&out);
    reply_read((const uint8_t *)"\xa2hi", 3, &chunk);
    assert_int_equal(response_push(&body, &chunk, &out, &written), 0);
    assert_int_equal(response_push(&body, &chunk, &out, &written), ERR_TOOLARGE);
    assert_int_equal(out.len, 2);
    buf_fini(&out);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(only_a_marked_table_chooses_the_status),
        cmocka_unit_test(an_invalid_status_becomes_a_500),
        cmocka_unit_test(a_chunk_beyond_the_content_length_is_not_written),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
