/* test_tls.c - one end of a connection. */
#include "tls_pair.h"

static void certificate_that_names_nodes_is_valid_only_for_those_nodes(void **state)
{
    static const struct {
        const char *names;
        bool a, b, a_elsewhere;
    } cases[] = {
        {NULL, true, true, true},
        {"DNS:h,URI:https://h/a", true, true, true},
        {"URI:dozor:a", true, false, true},
        {"URI:dozor:a@h:1", true, false, false},
        {"DNS:h,URI:dozor:a@h:1,URI:dozor:b@h:1", true, true, false},
        {"URI:DOZOR:a@h:1", true, false, false},
        {"URI:dozor:", false, false, false},
        {"URI:dozor:a@h:11", false, false, false},
        {"URI:dozor:a@h", false, false, false},
    };
    (void)state;
    struct certificates files;
    struct pair p;
    certificates_make(&files);
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct tls_context *c;
        certificates_renew(&files, CERTIFICATES_YEAR, cases[i].names);
        assert_int_equal(use_files(&c, files.cert, files.key, files.ca, NULL), 0);
        shake(&p, c, c);
        assert_int_equal(p.results[SERVER], 1);
        assert_int_equal(tls_is_for(p.ends[SERVER], "a@h:1"), cases[i].a);
        assert_int_equal(tls_is_for(p.ends[CLIENT], "b@h:1"), cases[i].b);
        assert_int_equal(tls_is_for(p.ends[CLIENT], "a@other:1"), cases[i].a_elsewhere);
        pair_close(&p);
        tls_context_delete(c);
    }
    certificates_remove(&files);
}

static void tampered_bytes_are_an_error_and_yield_no_data(void **state)
{
    (void)state;
    struct tls_context *c;
    struct pair p;
    struct buf got;
    assert_int_equal(tls_context_new_secret(&c, "secret", 6), 0);
    shake(&p, c, c);
    buf_init(&got);
    assert_int_equal(tls_write(p.ends[CLIENT], "hello", 5), 0);
    p.wire[CLIENT].data[p.wire[CLIENT].len - 1] ^= 1;
    carry(&p, CLIENT);
    assert_int_equal(tls_read(p.ends[SERVER], &got, 100), ERR_AUTH);
    assert_int_equal(got.len, 0);
    buf_fini(&got);
    pair_close(&p);
    tls_context_delete(c);
}

static void a_first_record_is_a_client_hello_of_bounded_length(void **state)
{
    (void)state;
    struct tls_context *c;
    struct tls *client;
    struct buf wire;
    assert_int_equal(tls_context_new_secret(&c, "secret", 6), 0);
    buf_init(&wire);
    assert_int_equal(tls_new(&client, c, false, &wire), 0);
    assert_int_equal(tls_handshake(client), 0);
    assert_true(wire.len < TLS_MAX_FIRST_RECORD);
    for (size_t i = 0; i < wire.len; i++)
        assert_int_equal(tls_first_record(wire.data, i), 0);
    assert_int_equal(tls_first_record(wire.data, wire.len), 1);
    for (size_t i = 0; i < 9; i++) {
        if (i == 2)
            continue; /* the record's minor version may have any value */
        wire.data[i] ^= 0x40;
        assert_int_not_equal(tls_first_record(wire.data, wire.len), 1);
        wire.data[i] ^= 0x40;
    }
    buf_fini(&wire);
    tls_delete(client);
    tls_context_delete(c);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(certificate_that_names_nodes_is_valid_only_for_those_nodes),
        cmocka_unit_test(tampered_bytes_are_an_error_and_yield_no_data),
        cmocka_unit_test(a_first_record_is_a_client_hello_of_bounded_length),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
