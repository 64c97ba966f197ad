/* test_tls_files.c - certificates, and their renewal. */
#include "tls_pair.h"

static void certificates_from_the_same_ca_connect(void **state)
{
    (void)state;
    struct certificates files;
    struct tls_context *c, *none;
    struct pair p;
    char why[160] = "";
    certificates_make(&files);
    assert_int_equal(use_files(&c, files.cert, files.key, files.ca, why), 0);
    shake(&p, c, c);
    assert_int_equal(p.results[CLIENT], 1);
    assert_int_equal(p.results[SERVER], 1);
    say(&p, CLIENT, 70000);
    pair_close(&p);
    assert_int_equal(use_files(&none, files.cert, files.other_key, files.ca, why), ERR_CONFIG);
    assert_non_null(strstr(why, "key"));
    tls_context_delete(c);
    certificates_remove(&files);
}

/* Sends data in both directions, because a TLS 1.3 client sees a refusal only when it reads. */
static bool links(struct tls_context *a, struct tls_context *b, char why[160])
{
    struct pair p;
    shake(&p, a, b);
    bool up = p.results[CLIENT] == 1 && p.results[SERVER] == 1;
    snprintf(why, 160, "%s",
             p.results[CLIENT] == 1 ? tls_reason(p.ends[SERVER]) : tls_reason(p.ends[CLIENT]));
    pair_close(&p);
    return up;
}

static void chain_includes_the_authority_and_follows_a_renewal(void **state)
{
    (void)state;
    struct certificates files;
    struct tls_context *c;
    const struct tls_certificate *chain;
    certificates_make(&files);
    certificates_renew(&files, 3600, NULL);
    assert_int_equal(use_files(&c, files.cert, files.key, files.ca, NULL), 0);
    assert_int_equal(tls_context_chain(c, &chain), 2);
    assert_in_range(chain[0].not_after - time(NULL), 3000, 3600);
    assert_string_equal(chain[0].file, files.cert);
    assert_string_equal(chain[1].name, "/CN=test ca");
    assert_string_equal(chain[1].file, files.ca);
    certificates_renew(&files, 7200, NULL);
    assert_int_equal(tls_context_chain(c, &chain), 2);
    assert_in_range(chain[0].not_after - time(NULL), 6600, 7200);
    tls_context_delete(c);
    certificates_remove(&files);
}

static void renewed_certificates_is_open_for_new_connections(void **state)
{
    (void)state;
    struct certificates files;
    struct tls_context *old, *young;
    struct pair before;
    char why[160];
    memset(&lines, 0, sizeof(lines));
    certificates_make(&files);
    certificates_renew(&files, 86400, NULL);
    assert_int_equal(use_files(&old, files.cert, files.key, files.ca, NULL), 0);
    assert_int_equal(lines.count[LOG_WARN], 1); /* the certificate expires within a day */
    shake(&before, old, old);
    clock_moved_by = 90000;
    assert_false(links(old, old, why));
    assert_non_null(strstr(why, "expired"));
    tls_context_check(old);
    assert_int_equal(lines.count[LOG_ERROR], 1);
    assert_non_null(strstr(lines.last, "expired"));

    certificates_renew(&files, 200 * 86400L, NULL);
    assert_int_equal(use_files(&young, files.cert, files.key, files.ca, NULL), 0);
    assert_true(links(young, old, why));
    assert_true(links(old, young, why));
    say(&before, CLIENT, 100);

    /* An incomplete renewal changes nothing, and is logged once. */
    FILE *half = fopen(files.cert, "w");
    fclose(half);
    assert_true(links(young, young, why));
    assert_true(links(young, young, why));
    assert_int_equal(lines.count[LOG_WARN], 2);
    certificates_renew(&files, 200 * 86400L, NULL);
    assert_true(links(young, old, why));
    assert_int_equal(lines.count[LOG_WARN], 2);
    assert_int_equal(lines.count[LOG_ERROR], 1);
    clock_moved_by = 0;
    pair_close(&before);
    tls_context_delete(old);
    tls_context_delete(young);
    certificates_remove(&files);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(certificates_from_the_same_ca_connect),
        cmocka_unit_test(chain_includes_the_authority_and_follows_a_renewal),
        cmocka_unit_test(renewed_certificates_is_open_for_new_connections),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
