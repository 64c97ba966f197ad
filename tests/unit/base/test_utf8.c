/* test_utf8.c - compares the validation of long texts with a simple loop that decodes each character. */
#include "check.h"

#include <stdlib.h>
#include "base/hash.h"
#include "base/utf8.h"
#include "seed.h"

/* The first and the last byte of each range that RFC 3629 distinguishes. */
static const uint8_t edges[] = {0x00, 0x7f, 0x80, 0x8f, 0x90, 0x9f, 0xa0, 0xbf, 0xc0, 0xc1, 0xc2, 0xdf,
                                0xe0, 0xe1, 0xec, 0xed, 0xee, 0xef, 0xf0, 0xf1, 0xf3, 0xf4, 0xf5, 0xff};

static size_t count_each(const uint8_t *s, size_t len)
{
    size_t count = 0;
    for (size_t at = 0, n; at < len; at += n, count++) {
        n = utf8_len(s + at, len - at);
        if (n == 0)
            return SIZE_MAX;
    }
    return count;
}

static void every_kind_of_sequence_is_judged_at_the_edges_of_the_text_and_of_a_block(void **state)
{
    (void)state;
    const size_t n = sizeof edges, places[] = {0, 13, 14, 15, 29, 30, 31, 44};
    for (size_t p = 0; p < sizeof places / sizeof places[0]; p++) {
        uint8_t text[48];
        memset(text, 'a', sizeof text);
        for (size_t choice = 0; choice < n * n * n * n; choice++) {
            for (size_t i = 0, rest = choice; i < UTF8_MAX_BYTES; i++, rest /= n)
                text[places[p] + i] = edges[rest % n];
            assert_int_equal(utf8_count(text, sizeof text), count_each(text, sizeof text));
        }
    }
}

static void random_texts_are_counted_whole_cut_off_and_damaged(void **state)
{
    (void)state;
    static const char *const pieces[] = {"a", "plain words, and more", "ж", "€", "\xf0\x9f\x98\x80"};
    uint64_t seed = test_seed(1);
    for (int round = 0; round < 50000; round++) {
        size_t len = 1 + hash_random(&seed) % 200;
        uint8_t *text = malloc(len); /* exactly this size, so that ASan finds a read outside it */
        assert_non_null(text);
        for (size_t at = 0; at < len;) {
            const char *piece = pieces[hash_random(&seed) % (sizeof pieces / sizeof pieces[0])];
            while (*piece && at < len)
                text[at++] = (uint8_t)*piece++;
        }
        if (round % 2)
            text[hash_random(&seed) % len] = (uint8_t)hash_random(&seed);

        assert_int_equal(utf8_count(text, len), count_each(text, len));
        free(text);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_kind_of_sequence_is_judged_at_the_edges_of_the_text_and_of_a_block),
        cmocka_unit_test(random_texts_are_counted_whole_cut_off_and_damaged),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
