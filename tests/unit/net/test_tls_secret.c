/* test_tls_secret.c - pre-shared keys that are derived from secrets. */
#include "tls_pair.h"

static void matching_secrets_connect(void **state)
{
    (void)state;
    struct tls_context *c;
    struct pair p;
    assert_int_equal(tls_context_new_secret(&c, "secret", 6), 0);
    shake(&p, c, c);
    assert_int_equal(p.results[CLIENT], 1);
    assert_int_equal(p.results[SERVER], 1);
    say(&p, CLIENT, 1);
    say(&p, SERVER, 100000);
    pair_close(&p);
    tls_context_delete(c);
}

static void an_acceptor_with_two_secrets_accepts_only_those(void **state)
{
    (void)state;
    static const char *const secrets[] = {"old", "new", "bad"};
    struct tls_context *both, *single;
    struct pair p;
    assert_int_equal(tls_context_new_secret(&both, "old", 3), 0);
    assert_int_equal(tls_context_accept_secret(both, "new", 3), 0);
    for (int i = 0; i < 3; i++) {
        assert_int_equal(tls_context_new_secret(&single, secrets[i], 3), 0);
        shake(&p, single, both);
        assert_int_equal(p.results[SERVER], i < 2 ? 1 : ERR_AUTH);
        pair_close(&p);
        shake(&p, both, single); /* a dialler uses only its own secret */
        assert_int_equal(p.results[CLIENT], i == 0 ? 1 : ERR_AUTH);
        pair_close(&p);
        tls_context_delete(single);
    }
    tls_context_delete(both);
}

/* A machine's clock may also be corrected by decades, in either direction, long after the node has started. */
static void secret_does_not_expire(void **state)
{
    static const time_t jumps[] = {306, 100000, 40L * 365 * 86400, -306, -40L * 365 * 86400};
    (void)state;
    struct tls_context *old, *young;
    struct pair p;
    assert_int_equal(tls_context_new_secret(&old, "secret", 6), 0);
    for (size_t i = 0; i < sizeof(jumps) / sizeof(jumps[0]); i++) {
        clock_moved_by = jumps[i];
        assert_int_equal(tls_context_new_secret(&young, "secret", 6), 0);
        shake(&p, young, old);
        assert_int_equal(p.results[CLIENT], 1);
        assert_int_equal(p.results[SERVER], 1);
        pair_close(&p);
        shake(&p, old, young);
        assert_int_equal(p.results[CLIENT], 1);
        assert_int_equal(p.results[SERVER], 1);
        pair_close(&p);
        tls_context_delete(young);
    }
    clock_moved_by = 0;
    tls_context_delete(old);
}

static void different_secrets_fail_on_both_ends(void **state)
{
    (void)state;
    struct tls_context *a, *b;
    struct pair p;
    assert_int_equal(tls_context_new_secret(&a, "secret", 6), 0);
    assert_int_equal(tls_context_new_secret(&b, "secreT", 6), 0);
    assert_int_equal(tls_context_new_secret(&(struct tls_context *){NULL}, "", 0), ERR_CONFIG);
    shake(&p, a, b);
    assert_int_equal(p.results[CLIENT], ERR_AUTH);
    assert_int_equal(p.results[SERVER], ERR_AUTH);
    pair_close(&p);
    tls_context_delete(a);
    tls_context_delete(b);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(matching_secrets_connect),
        cmocka_unit_test(an_acceptor_with_two_secrets_accepts_only_those),
        cmocka_unit_test(secret_does_not_expire),
        cmocka_unit_test(different_secrets_fail_on_both_ends),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
