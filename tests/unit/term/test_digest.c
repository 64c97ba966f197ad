#include "term/digest.h"

#include "sample.h"

#define DIGEST(text) digest_of((const uint8_t *)(text), sizeof(text) - 1)

static void the_order_of_keys_does_not_matter(void **state)
{
    (void)state;
    assert_true(DIGEST("\x82\xa1x\x01\xa1y\x82\x01\xc3\x05\xc2") ==
                DIGEST("\x82\xa1y\x82\x05\xc2\x01\xc3\xa1x\x01"));
    assert_true(DIGEST("\x92\x07\x08") == DIGEST("\x82\x02\x08\x01\x07"));
}

static void different_values_have_different_digests(void **state)
{
    (void)state;
    const uint64_t digests[] = {
        DIGEST("\xc0"),
        DIGEST("\xc2"),
        DIGEST("\xc3"),
        DIGEST("\x00"),
        DIGEST("\x01"),
        DIGEST("\xa0"),
        DIGEST("\xa1\x01"),
        DIGEST("\x90"),
        DIGEST("\x91\x90"),
        DIGEST("\x92\x01\x02"),
        DIGEST("\x92\x02\x01"),
        DIGEST("\x82\xa1x\x01\xa1y\x02"),
        DIGEST("\x82\xa1x\x02\xa1y\x01"),
        DIGEST("\x81\xa1x\xa1y"),
        DIGEST("\x81\xa1y\xa1x"),
        DIGEST("\xcb\x3f\xe0\0\0\0\0\0\0"),
    };
    for (size_t i = 0; i < sizeof digests / sizeof digests[0]; i++)
        for (size_t k = 0; k < i; k++)
            assert_true(digests[i] != digests[k]);
}

#define SAVED_DIGEST(text)                                                                                   \
    digest_with((const uint8_t *)(text), sizeof(text) - 1, &(struct digest_options){.is_saved = true})

static void a_saved_value_has_one_zero_and_one_nan(void **state)
{
    (void)state;
    assert_true(SAVED_DIGEST("\x91\xcb\x80\0\0\0\0\0\0\0") == DIGEST("\x91\x00"));
    assert_true(SAVED_DIGEST("\xcb\xff\xf8\0\0\0\0\0\0") == SAVED_DIGEST("\xcb\x7f\xf8\0\0\0\0\0\0"));
    assert_true(SAVED_DIGEST("\xcb\x7f\xf8\0\0\0\0\0\0") != SAVED_DIGEST("\x00"));
}

static uint64_t digest_built(void (*build)(struct build *, const char *, size_t), const char *text)
{
    struct build b = BUILD_EMPTY;
    build(&b, text, strlen(text));
    uint64_t digest = digest_of(b.buf->data, b.buf->len);
    build_fini(&b);
    return digest;
}

static void a_pid_or_ref_of_an_unknown_host_keeps_its_digest(void **state)
{
    static const char pid[] = "<a@127.0.0.1:1/2.3.5>", ref[] = "<ref a@127.0.0.1:1/2.3.5.7>";
    (void)state;
    assert_int_equal(digest_built(build_string, pid), digest_built(build_pid, pid));
    assert_int_equal(digest_built(build_string, ref), digest_built(build_ref, ref));
}

static void an_option_gives_the_digest_of_a_pid_as_a_plain_string(void **state)
{
    static const char pid[] = "\xad<a@b:1/2.3.5>";
    const uint8_t *data = (const uint8_t *)pid;
    (void)state;

    uint64_t as_string = digest_with(data, sizeof pid - 1, &(struct digest_options){.is_as_encoded = true});
    uint64_t unknown = digest_with(data, sizeof pid - 1, &(struct digest_options){.known_hosts = "/22./3."});
    uint64_t known = digest_with(data, sizeof pid - 1, &(struct digest_options){.known_hosts = "/1./2."});
    assert_int_not_equal(as_string, DIGEST(pid));
    assert_int_equal(unknown, as_string);
    assert_int_equal(known, DIGEST(pid));
}

/* Stores contain digests, so a change of the algorithm would turn repeated calls into id_conflict. */
static void the_digest_of_a_value_never_changes(void **state)
{
    (void)state;
    assert_int_equal(DIGEST("\x82\xa3pay\x05\xa2to\x91\xc3"), UINT64_C(0xf32f89357bd851e3));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_saved_value_has_one_zero_and_one_nan),
        cmocka_unit_test(the_order_of_keys_does_not_matter),
        cmocka_unit_test(different_values_have_different_digests),
        cmocka_unit_test(a_pid_or_ref_of_an_unknown_host_keeps_its_digest),
        cmocka_unit_test(an_option_gives_the_digest_of_a_pid_as_a_plain_string),
        cmocka_unit_test(the_digest_of_a_value_never_changes),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
