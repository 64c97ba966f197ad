#include "proc/mailbox.h"

#include "../base/check.h"

static struct msg *numbered(uint64_t ref)
{
    struct msg *m = msg_new(MSG_SEND, 0);
    assert_non_null(m);
    m->ref = ref;
    return m;
}

static void fill(struct mailbox *box, uint64_t count)
{
    mailbox_init(box);
    for (uint64_t i = 1; i <= count; i++)
        mailbox_push(box, numbered(i));
}

static void expect(struct mailbox *box, const uint64_t *refs, int count)
{
    for (int i = 0; i < count; i++) {
        struct msg *m = mailbox_pop(box);
        assert_non_null(m);
        assert_int_equal(m->ref, refs[i]);
        assert_null(msg_next(m));
        msg_free(m);
    }
    assert_null(mailbox_pop(box));
    assert_null(box->tail);
}

static void messages_are_taken_in_fifo_order(void **state)
{
    (void)state;
    struct mailbox box;
    fill(&box, 3);
    assert_int_equal(mailbox_peek(&box)->ref, 1);
    expect(&box, (uint64_t[]){1, 2, 3}, 3);
    assert_null(mailbox_peek(&box));
    mailbox_push(&box, numbered(4));
    expect(&box, (uint64_t[]){4}, 1);
}

static void any_message_can_be_taken_out(void **state)
{
    (void)state;
    static const uint64_t left[3][3] = {{2, 3, 4}, {1, 3, 4}, {1, 2, 4}};
    for (int take = 0; take < 3; take++) {
        struct mailbox box;
        fill(&box, 3);
        struct msg *prev = NULL, *m = mailbox_peek(&box);
        for (int i = 0; i < take; i++) {
            prev = m;
            m = msg_next(m);
        }
        mailbox_take(&box, prev, m);
        assert_int_equal(m->ref, take + 1);
        msg_free(m);
        mailbox_push(&box, numbered(4));
        expect(&box, left[take], 3);
    }
}

static void the_only_message_can_be_taken_out(void **state)
{
    (void)state;
    struct mailbox box;
    fill(&box, 1);
    struct msg *m = mailbox_peek(&box);
    mailbox_take(&box, NULL, m);
    msg_free(m);
    expect(&box, NULL, 0);
}

static void a_message_can_go_to_the_front(void **state)
{
    (void)state;
    struct mailbox box;
    mailbox_init(&box);
    mailbox_push_front(&box, numbered(1));
    mailbox_push(&box, numbered(2));
    mailbox_push_front(&box, numbered(3));
    expect(&box, (uint64_t[]){3, 1, 2}, 3);
}

static void mark_of_a_search_never_covers_a_message_that_it_has_not_seen(void **state)
{
    (void)state;
    struct mailbox box;
    fill(&box, 4);
    struct msg *second = msg_next(box.head), *third = msg_next(second);

    box.ruled_out = third;
    mailbox_take(&box, second, third);
    msg_free(third);
    msg_free(mailbox_pop(&box));
    assert_ptr_equal(box.ruled_out, second);

    msg_free(mailbox_pop(&box));
    assert_null(box.ruled_out);

    box.ruled_out = box.head;
    mailbox_push_front(&box, numbered(5));
    assert_null(box.ruled_out);
    expect(&box, (uint64_t[]){5, 4}, 2);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(messages_are_taken_in_fifo_order),
        cmocka_unit_test(any_message_can_be_taken_out),
        cmocka_unit_test(the_only_message_can_be_taken_out),
        cmocka_unit_test(a_message_can_go_to_the_front),
        cmocka_unit_test(mark_of_a_search_never_covers_a_message_that_it_has_not_seen),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
