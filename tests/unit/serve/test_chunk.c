/* test_chunk.c - equal output is stored once, until its last reference is released. */
#include "../base/check.h"

#include <string.h>
#include "fault_alloc.h"
#include "serve/chunk.h"

static struct chunk *share(struct chunk_table *table, const char *text)
{
    return chunk_share(table, (const uint8_t *)text, strlen(text));
}

static void equal_bytes_are_stored_and_counted_once(void **state)
{
    (void)state;
    struct chunk_table table;
    chunk_table_init(&table);

    struct chunk *first = share(&table, "hello"), *second = share(&table, "hello");
    struct chunk *other = share(&table, "world!");
    assert_ptr_equal(first, second);
    assert_int_equal(table.memory, 5 + 6 + 2 * CHUNK_OVERHEAD);

    chunk_unref(&table, first);
    chunk_unref(&table, other);
    assert_memory_equal(second->bytes, "hello", 5);
    assert_int_equal(table.memory, 5 + CHUNK_OVERHEAD);

    chunk_unref(&table, second);
    assert_int_equal(table.by_key.count, 0);
    chunk_table_fini(&table);
    assert_int_equal(fault_alloc_live(), 0);
}

static void colliding_bytes_get_their_own_chunk(void **state)
{
    (void)state;
    struct chunk_table table;
    chunk_table_init(&table);

    /* The listed chunk now has the key of "hello", but other bytes. */
    struct chunk *listed = share(&table, "hello");
    listed->copy[0] = 'j';

    struct chunk *colliding = share(&table, "hello");
    assert_memory_equal(colliding->bytes, "hello", 5);
    assert_int_equal(table.memory, 2 * (5 + CHUNK_OVERHEAD));

    chunk_unref(&table, colliding);
    assert_ptr_equal(map_get(&table.by_key, listed->key), listed);
    chunk_unref(&table, listed);
    chunk_table_fini(&table);
    assert_int_equal(fault_alloc_live(), 0);
}

/* Shares a message of 64 KiB that is zero up to its last byte. */
static struct chunk *share_ending(struct chunk_table *table, uint8_t last)
{
    static uint8_t bytes[1 << 16];
    bytes[sizeof bytes - 1] = last;

    struct msg *m = msg_new_copy(MSG_REPLY, bytes, sizeof bytes);
    struct chunk *chunk = chunk_share_within(table, &m, m->data, m->len);
    msg_free(m);
    return chunk;
}

static void replies_with_one_beginning_are_each_stored_once(void **state)
{
    (void)state;
    struct chunk_table table;
    struct chunk *chunks[6];
    chunk_table_init(&table);

    for (uint8_t i = 0; i < 6; i++)
        chunks[i] = share_ending(&table, i % 3);
    assert_int_equal(table.memory, 3 * ((1 << 16) + CHUNK_OVERHEAD));

    for (uint8_t i = 0; i < 6; i++) {
        assert_int_equal(chunks[i]->bytes[chunks[i]->len - 1], i % 3);
        chunk_unref(&table, chunks[i]);
    }
    chunk_table_fini(&table);
    assert_int_equal(fault_alloc_live(), 0);
}

#define THREADS 4
#define ROUNDS  20000

/* Returns NULL if every chunk had the right bytes, and was the same as the one that the thread still held. */
static void *share_repeatedly(void *table)
{
    bool is_right = true;
    for (int i = 0; i < ROUNDS; i++) {
        const char *text = i % 2 ? "odd" : "even";
        struct chunk *first = share(table, text), *second = share(table, text);
        is_right &= first == second && memcmp(first->bytes, text, strlen(text)) == 0;
        chunk_unref(table, first);
        chunk_unref(table, second);
    }
    return is_right ? NULL : table;
}

static void threads_share_and_release_the_same_chunks(void **state)
{
    (void)state;
    struct chunk_table table;
    pthread_t threads[THREADS];
    chunk_table_init(&table);

    for (int i = 0; i < THREADS; i++)
        assert_int_equal(pthread_create(&threads[i], NULL, share_repeatedly, &table), 0);
    for (int i = 0; i < THREADS; i++) {
        void *failure;
        pthread_join(threads[i], &failure);
        assert_null(failure);
    }

    chunk_table_fini(&table);
    assert_int_equal(fault_alloc_live(), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(equal_bytes_are_stored_and_counted_once),
        cmocka_unit_test(colliding_bytes_get_their_own_chunk),
        cmocka_unit_test(replies_with_one_beginning_are_each_stored_once),
        cmocka_unit_test(threads_share_and_release_the_same_chunks),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
