/* test_tls_protocol.c - the peers that the settings refuse. */
#include "tls_pair.h"

/* A TLS 1.3 client finishes its handshake before the server has verified its certificate, and sees the refusal on its next read. */
static void a_certificate_of_another_ca_is_refused(void **state)
{
    (void)state;
    struct certificates one, other;
    struct tls_context *a, *b;
    struct pair p;
    struct buf got;
    certificates_make(&one);
    certificates_make(&other);
    assert_int_equal(use_files(&a, one.cert, one.key, one.ca, NULL), 0);
    assert_int_equal(use_files(&b, other.cert, other.key, one.ca, NULL), 0);
    buf_init(&got);
    shake(&p, a, b);
    assert_int_equal(p.results[CLIENT], ERR_AUTH);
    pair_close(&p);
    shake(&p, b, a);
    assert_int_equal(p.results[SERVER], ERR_AUTH);
    if (p.results[CLIENT] == 1)
        assert_int_equal(tls_read(p.ends[CLIENT], &got, 1), ERR_AUTH);
    pair_close(&p);
    buf_fini(&got);
    tls_context_delete(a);
    tls_context_delete(b);
    certificates_remove(&one);
    certificates_remove(&other);
}

static void certificate_is_not_accepted_in_place_of_a_secret(void **state)
{
    (void)state;
    struct certificates files;
    struct tls_context *secret, *cert;
    struct pair p;
    certificates_make(&files);
    assert_int_equal(tls_context_new_secret(&secret, "secret", 6), 0);
    assert_int_equal(use_files(&cert, files.cert, files.key, files.ca, NULL), 0);
    shake(&p, secret, cert);
    assert_int_equal(p.results[CLIENT], ERR_AUTH);
    pair_close(&p);
    shake(&p, cert, secret);
    assert_int_equal(p.results[SERVER], ERR_AUTH);
    pair_close(&p);
    tls_context_delete(secret);
    tls_context_delete(cert);
    certificates_remove(&files);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_certificate_of_another_ca_is_refused),
        cmocka_unit_test(certificate_is_not_accepted_in_place_of_a_secret),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
