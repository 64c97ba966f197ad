#include "base/list.h"

#include "check.h"

struct item {
    int number;
    struct list link;
};

static void fill(struct list *head, struct item *items, int count, int from)
{
    list_init(head);
    for (int i = 0; i < count; i++) {
        items[i].number = from + i;
        list_push_back(head, &items[i].link);
    }
}

static void check_order(struct list *head, const int *numbers, int count)
{
    int i = 0;
    list_each(head, it)
    {
        assert_true(i < count);
        assert_int_equal(list_entry(it, struct item, link)->number, numbers[i++]);
    }
    assert_int_equal(i, count);
    for (struct list *it = head->prev; it != head; it = it->prev)
        assert_int_equal(list_entry(it, struct item, link)->number, numbers[--i]);
}

static void nodes_can_be_added_at_both_ends(void **state)
{
    (void)state;
    struct list head;
    struct item items[3], first = {.number = 0};
    fill(&head, items, 3, 1);
    list_push_front(&head, &first.link);
    check_order(&head, (int[]){0, 1, 2, 3}, 4);
    assert_ptr_equal(list_pop_front(&head), &first.link);
    check_order(&head, (int[]){1, 2, 3}, 3);
}

static void removing_twice_is_harmless(void **state)
{
    (void)state;
    struct list head;
    struct item items[3];
    fill(&head, items, 3, 1);
    list_remove(&items[1].link);
    list_remove(&items[1].link);
    assert_true(list_empty(&items[1].link));
    check_order(&head, (int[]){1, 3}, 2);
}

static void current_node_may_be_removed_during_iteration(void **state)
{
    (void)state;
    struct list head;
    struct item items[6];
    fill(&head, items, 6, 0);
    list_each_safe(&head, it)
    {
        if (list_entry(it, struct item, link)->number % 2)
            list_remove(it);
    }
    check_order(&head, (int[]){0, 2, 4}, 3);
}

static void splice_moves_all_nodes_and_empties_the_source(void **state)
{
    (void)state;
    struct list a, b;
    struct item x[2], y[2];
    fill(&a, x, 2, 1);
    fill(&b, y, 2, 3);
    list_splice_back(&a, &b);
    check_order(&a, (int[]){1, 2, 3, 4}, 4);
    assert_true(list_empty(&b));
    assert_null(list_pop_front(&b));
    list_splice_back(&a, &b);
    check_order(&a, (int[]){1, 2, 3, 4}, 4);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(nodes_can_be_added_at_both_ends),
        cmocka_unit_test(removing_twice_is_harmless),
        cmocka_unit_test(current_node_may_be_removed_during_iteration),
        cmocka_unit_test(splice_moves_all_nodes_and_empties_the_source),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
