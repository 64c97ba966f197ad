#include "proc/message.h"

#include <string.h>

#include "../base/check.h"
#include "term/read.h"

static const uint8_t bytes[] = {1, 2, 3, 4, 5};

static void payload_follows_the_message_header(void **state)
{
    (void)state;
    struct msg *m = msg_new(MSG_CAST, 10);
    assert_non_null(m);
    assert_int_equal(m->kind, MSG_CAST);
    assert_int_equal(m->len, 10);
    assert_ptr_equal(m->data, m->bytes);
    assert_true(pid_is_none(m->to) && pid_is_none(m->from));
    assert_int_equal(m->flags + m->code + m->ref, 0);
    assert_null(m->blob);
    memset(m->bytes, 0xff, 10);
    msg_free(m);
    msg_free(NULL);
}

static void a_copy_holds_the_same_bytes(void **state)
{
    (void)state;
    struct msg *m = msg_new_copy(MSG_SEND, bytes, sizeof bytes);
    assert_non_null(m);
    assert_ptr_not_equal(m->data, bytes);
    assert_memory_equal(m->data, bytes, sizeof bytes);
    msg_free(m);
    m = msg_new_copy(MSG_SEND, NULL, 0);
    assert_non_null(m);
    assert_int_equal(m->len, 0);
    msg_free(m);
}

static void message_takes_ownership_of_its_buffer(void **state)
{
    (void)state;
    struct buf block;
    buf_init(&block);
    assert_int_equal(buf_reserve(&block, sizeof(struct msg) + 5), 0);
    block.len = sizeof(struct msg) + 2;
    assert_int_equal(buf_append(&block, "abc", 3), 0);
    const uint8_t *payload = block.data + block.len - 3;
    struct msg *m = msg_new_within(MSG_CAST, &block, payload, 3);
    assert_null(block.data);
    assert_ptr_equal(m->data, payload);
    assert_int_equal(m->kind, MSG_CAST);
    assert_int_equal(m->len, 3);
    assert_memory_equal(m->data, "abc", 3);
    msg_free(m);
}

static void a_message_too_long_for_its_header_is_refused(void **state)
{
    (void)state;
    assert_null(msg_new(MSG_SEND, (size_t)UINT32_MAX + 1));
}

static void messages_share_a_blob_and_the_last_one_frees_it(void **state)
{
    (void)state;
    struct blob *blob = blob_new(bytes, sizeof bytes);
    struct msg *a = msg_new_blob(MSG_EXIT, blob);
    struct msg *b = msg_new(MSG_DOWN, 0);
    assert_true(blob && a && b);
    msg_set_blob(b, blob);
    assert_int_equal(atomic_load(&blob->refs), 3);
    blob_unref(blob);
    assert_ptr_equal(a->data, b->data);
    assert_int_equal(b->len, sizeof bytes);
    msg_free(a);
    assert_memory_equal(b->data, bytes, sizeof bytes);
    msg_free(b);
    blob_unref(NULL);
}

static void a_signal_without_a_reason_has_no_payload(void **state)
{
    (void)state;
    struct msg *m = msg_new_blob(MSG_KILL, NULL);
    assert_non_null(m);
    assert_int_equal(m->len, 0);
    msg_free(m);
}

static void a_blob_can_hold_a_string_as_a_term(void **state)
{
    (void)state;
    struct blob *blob = blob_new_string("killed");
    struct read r;
    const char *s;
    size_t len;
    assert_non_null(blob);
    read_init(&r, blob->data, blob->len);
    assert_int_equal(read_string(&r, &s, &len), 0);
    assert_int_equal(len, 6);
    assert_memory_equal(s, "killed", 6);
    assert_true(read_at_end(&r));
    blob_unref(blob);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(payload_follows_the_message_header),
        cmocka_unit_test(a_copy_holds_the_same_bytes),
        cmocka_unit_test(message_takes_ownership_of_its_buffer),
        cmocka_unit_test(a_message_too_long_for_its_header_is_refused),
        cmocka_unit_test(messages_share_a_blob_and_the_last_one_frees_it),
        cmocka_unit_test(a_signal_without_a_reason_has_no_payload),
        cmocka_unit_test(a_blob_can_hold_a_string_as_a_term),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
